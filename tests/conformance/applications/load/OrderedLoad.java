// Writes numbered records with acks=all, and meanwhile reads them and commits the offsets. When the input of the process
// ends, it reads the whole topic again. It ends with the code 1 if a send fails, if a record is missing, doubled or out of
// order, or if a committed offset goes back.
// Arguments: the bootstrap addresses, the topic, its partitions, the records per second, the output topic
// of `TransactionalCopy`, and the kinds of groups for `GroupWatch`.

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntToLongFunction;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public final class OrderedLoad {
    /** The most records of a partition that wait for their answer. So a stalled partition does not hold up the others. */
    private static final int WAITING_MAX = 500;
    /** A broker recognises only so many batches of a producer when they come again. */
    private static final int REMEMBERED_BATCHES = 5;
    static final int PATIENCE_MS = 180_000;
    private static final int REQUEST_TIMEOUT_MS = 5000;
    static final Duration STEP = Duration.ofMillis(100);

    private final String bootstrap;
    final String topic;
    final List<TopicPartition> partitions;
    private final AtomicLongArray acknowledged;
    private final AtomicLong longestWaitMs = new AtomicLong();
    private volatile boolean isEnding;
    private volatile boolean hasSentAll;

    private OrderedLoad(String bootstrap, String topic, int count) {
        this.bootstrap = bootstrap;
        this.topic = topic;
        partitions = IntStream.range(0, count).mapToObj(index -> new TopicPartition(topic, index)).toList();
        acknowledged = new AtomicLongArray(count);
    }

    static void fail(String reason) {
        System.err.println("FAILED: " + reason);
        Runtime.getRuntime().halt(1);
    }

    /** Most values are small. A few are large enough for a broker to write them apart from its journal. */
    private static byte[] value(int partition, long number) {
        Random random = new Random(number * 1009 + partition);
        byte[] value = new byte[Long.BYTES + random.nextInt(number % 500 == 499 ? 40_000 : 100)];
        random.nextBytes(value);
        return ByteBuffer.wrap(value).putLong(number).array();
    }

    /** The only producer of a partition numbers its records from 0. So each record is there once and in order if its offset is its number. */
    private static void check(ConsumerRecord<byte[], byte[]> record, long offset) {
        if (record.offset() != offset || !Arrays.equals(record.value(), value(record.partition(), offset))) {
            fail("partition %d has record %d at offset %d, where record %d belongs"
                .formatted(record.partition(), ByteBuffer.wrap(record.value()).getLong(), record.offset(), offset));
        }
    }

    /** A write that began at this `System.nanoTime` has its answer. */
    void noteWait(long began) {
        longestWaitMs.accumulateAndGet((System.nanoTime() - began) / 1_000_000, Math::max);
    }

    Map<String, Object> settings() {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", REQUEST_TIMEOUT_MS));
        // A secured run gives its settings as system properties.
        System.getProperties().stringPropertyNames().stream().filter(name -> name.startsWith("client."))
            .forEach(name -> all.put(name.substring("client.".length()), System.getProperty(name)));
        return all;
    }

    KafkaProducer<byte[], byte[]> producer(int requestsInFlight, Map<String, ?> further) {
        Map<String, Object> settings = settings();
        settings.putAll(further);
        settings.putAll(Map.of("acks", "all", "delivery.timeout.ms", PATIENCE_MS, "max.block.ms", PATIENCE_MS));
        settings.put("max.in.flight.requests.per.connection", requestsInFlight);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /**
     * Kafka's client limits the requests of each connection, and not those of a partition. While the old leader owes it an
     * answer, it goes on at the new one. It then repeats a batch that no broker recognises any more, until its delivery times
     * out. So even partitions have one batch in flight. Odd ones have several, but no more records than a broker remembers batches.
     */
    private void produce(int rate) {
        long[] sent = new long[partitions.size()];
        var waiting = partitions.stream().map(one -> new ArrayDeque<Future<?>>()).toList();
        try (var serial = producer(1, Map.of()); var pipelined = producer(REMEMBERED_BATCHES, Map.of())) {
            long start = System.nanoTime();
            for (long turn = 0; !isEnding; turn++) {
                LockSupport.parkNanos(start + turn * 1_000_000_000L / rate - System.nanoTime());
                int partition = (int) (turn % sent.length);
                boolean isSerial = partition % 2 == 0;
                var answers = waiting.get(partition);
                while (!answers.isEmpty() && answers.peek().isDone()) {
                    answers.remove();
                }
                if (answers.size() >= (isSerial ? WAITING_MAX : REMEMBERED_BATCHES)) {
                    continue;
                }
                long number = sent[partition]++;
                var record = new ProducerRecord<byte[], byte[]>(topic, partition, null, value(partition, number));
                long began = System.nanoTime();
                answers.add((isSerial ? serial : pipelined).send(record, (stored, error) -> {
                    if (error != null || stored.offset() != number) {
                        fail("record " + number + " was answered with " + stored + " and " + error);
                    }
                    noteWait(began);
                    acknowledged.incrementAndGet(partition);
                }));
            }
        }
        hasSentAll = true;
    }

    /** Returns whether the load goes on, or some partition has more records than `count` says of it. */
    boolean hasMoreThan(IntToLongFunction count) {
        return !hasSentAll || IntStream.range(0, partitions.size()).anyMatch(at -> count.applyAsLong(at) < acknowledged.get(at));
    }

    /** A consumer at the beginning of all partitions of `source`. */
    KafkaConsumer<byte[], byte[]> consumer(String source, String group) {
        Map<String, Object> settings = settings();
        settings.putAll(Map.of("group.id", group, "enable.auto.commit", false, "default.api.timeout.ms", PATIENCE_MS));
        // A log that has lost records which were read is then an error.
        settings.put("auto.offset.reset", "none");
        settings.put("max.poll.records", 100_000);
        settings.put("isolation.level", group.equals(topic) ? "read_uncommitted" : "read_committed");
        if (!group.equals(source)) {
            // The copier polls once in a transaction. With the short timeout, a slow one would end each new connection.
            settings.remove("request.timeout.ms");
        }
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(partitions.stream().map(one -> new TopicPartition(source, one.partition())).toList());
        consumer.assignment().forEach(partition -> consumer.seek(partition, 0));
        return consumer;
    }

    /** Reads all acknowledged records, and returns their number. */
    private long consume(boolean commits) {
        long[] next = new long[partitions.size()];
        Map<TopicPartition, OffsetAndMetadata> committed = new HashMap<>();
        try (var consumer = consumer(topic, topic)) {
            while (hasMoreThan(partition -> next[partition])) {
                consumer.poll(STEP).forEach(record -> check(record, next[record.partition()]++));
                if (commits) {
                    consumer.committed(committed.keySet()).forEach((partition, found) -> {
                        if (found == null || found.offset() < committed.get(partition).offset()) {
                            fail(partition + " has the offset " + found + " after a commit of " + committed.get(partition));
                        }
                    });
                    partitions.forEach(one -> committed.put(one, new OffsetAndMetadata(next[one.partition()])));
                    consumer.commitSync(committed);
                    LockSupport.parkNanos(STEP.toNanos());
                }
            }
            consumer.endOffsets(partitions).forEach((partition, end) -> {
                if (end != acknowledged.get(partition.partition())) {
                    fail(partition + " ends at " + end + ", and the acknowledged records are " + acknowledged);
                }
            });
        }
        return Arrays.stream(next).sum();
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, thrown) -> {
            thrown.printStackTrace();
            fail(thrown.toString());
        });
        boolean hasGroups = arguments.length > 5;
        if (hasGroups) {
            // Dozens of connections compete for the CPU. Each timeout would add a handshake and a login.
            System.setProperty("client.request.timeout.ms", "30000");
            System.setProperty("client.socket.connection.setup.timeout.ms", "30000");
        }
        OrderedLoad load = new OrderedLoad(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
        new Thread(() -> load.produce(Integer.parseInt(arguments[3]))).start();
        TransactionalCopy copy = new TransactionalCopy(load, arguments[4]);
        var readers = new ArrayList<>(List.of(new Thread(() -> load.consume(true)), new Thread(copy::copy), new Thread(copy::check)));
        var progress = new ArrayList<>(List.of(load.acknowledged, copy.copied));
        var admin = hasGroups ? GroupWatch.newAdmin(load.settings()) : null;
        Arrays.stream(arguments).skip(5).map(kind -> new GroupWatch(load, admin, kind)).forEach(watch -> {
            readers.add(watch);
            progress.add(watch.committed);
        });
        readers.forEach(Thread::start);
        // A `w` asks for the longest wait of a write since the last `w`, and an `f` for the failed transactions since the last `f`.
        // Other bytes ask for the progress of all partitions.
        for (int question; (question = System.in.read()) >= 0; ) {
            if (question == 'w' || question == 'f') {
                System.out.println((question == 'w' ? load.longestWaitMs : copy.failed).getAndSet(0));
                continue;
            }
            System.out.println(progress.stream().flatMap(counts -> IntStream.range(0, counts.length()).mapToObj(counts::get)).toList());
        }
        load.isEnding = true;
        for (Thread reader : readers) {
            reader.join();
        }
        copy.check();
        System.out.println(load.consume(false) + " records are there once and in order, and no send has failed; " + copy);
    }
}
