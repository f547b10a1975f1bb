// One producer runs transactions one after the other: TransactionLoop BOOTSTRAP TOPIC [COUNT]. Without a count it goes
// on until standard input ends. Each transaction has one record and one offset, and every tenth is aborted. Then a
// consumer checks that the topic has each committed record once and in order. Any error of a client ends the program.
// The file needs no other class of this folder, so `java` can run it as a source file.

import java.io.IOException;
import java.io.OutputStream;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongPredicate;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

public final class TransactionLoop {
    private static final Duration PATIENCE = Duration.ofSeconds(120);

    private final String bootstrap;
    /** The name of the topic is also the transactional id and the name of the group. */
    private final TopicPartition partition;

    private TransactionLoop(String bootstrap, String topic) {
        this.bootstrap = bootstrap;
        partition = new TopicPartition(topic, 0);
    }

    private Map<String, Object> settings(Map<String, Object> own) {
        Map<String, Object> all = new HashMap<>(own);
        all.put("bootstrap.servers", bootstrap);
        // A secured run gives its settings as system properties.
        System.getProperties().stringPropertyNames().stream().filter(name -> name.startsWith("client."))
            .forEach(name -> all.put(name.substring("client.".length()), System.getProperty(name)));
        return all;
    }

    private static boolean isCommitted(long number) {
        return number % 10 != 5;
    }

    /** Returns the number of transactions. */
    private long write(ConsumerGroupMetadata group, LongPredicate goesOn) throws Exception {
        var settings = settings(Map.of("transactional.id", partition.topic(), "linger.ms", 0, "retry.backoff.ms", 1,
            "transaction.timeout.ms", (int) PATIENCE.toMillis(), "max.block.ms", PATIENCE.toMillis()));
        try (var producer = new KafkaProducer<>(settings, new LongSerializer(), new LongSerializer())) {
            producer.initTransactions();
            long number = 0;
            for (; goesOn.test(number); number++) {
                producer.beginTransaction();
                var sent = producer.send(new ProducerRecord<>(partition.topic(), 0, number, number));
                producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(number)), group);
                sent.get();
                if (isCommitted(number)) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
                if (number == 0) {
                    System.out.println("the first transaction is committed");
                }
            }
            return number;
        }
    }

    private void check(KafkaConsumer<Long, Long> consumer, long count) {
        long last = isCommitted(count - 1) ? count - 1 : count - 2;
        consumer.assign(List.of(partition));
        consumer.seekToBeginning(List.of(partition));
        long until = System.nanoTime() + PATIENCE.toNanos();
        // Each transaction takes an offset for its record and one for its marker. A coordinator that was killed may write
        // the marker again.
        for (long next = 0; next <= last || consumer.position(partition) < 2 * count;) {
            if (System.nanoTime() > until) {
                throw new IllegalStateException("the consumer waits in vain for record " + next);
            }
            for (var record : consumer.poll(Duration.ofMillis(20))) {
                if (record.value() != next || record.offset() < 2 * next) {
                    throw new IllegalStateException("record " + next + " is due, but the consumer got " + record);
                }
                next += isCommitted(next + 1) ? 1 : 2;
            }
        }
        long offset = consumer.committed(Set.of(partition)).get(partition).offset();
        if (offset != last) {
            throw new IllegalStateException("the group has offset " + offset + " instead of " + last);
        }
    }

    private void run(LongPredicate goesOn) throws Exception {
        var settings = settings(Map.of("group.id", partition.topic(), "isolation.level", "read_committed",
            "enable.auto.commit", false, "fetch.max.wait.ms", 10));
        try (var consumer = new KafkaConsumer<>(settings, new LongDeserializer(), new LongDeserializer());
            Admin admin = Admin.create(settings(Map.of()))) {
            long count = write(consumer.groupMetadata(), goesOn);
            check(consumer, count);
            var producers = admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers();
            var epochs = producers.stream().map(state -> state.producerEpoch()).sorted().toList();
            System.out.println(count + " transactions, all read once and in order; last epochs of the producer ids: " + epochs);
        }
    }

    private static void waitForTheEndOfInput() {
        try {
            System.in.transferTo(OutputStream.nullOutputStream());
        } catch (IOException broken) {
            // A broken input has ended as well.
        }
    }

    public static void main(String[] arguments) throws Exception {
        TransactionLoop loop = new TransactionLoop(arguments[0], arguments[1]);
        if (arguments.length > 2) {
            long count = Long.parseLong(arguments[2]);
            loop.run(number -> number < count);
        } else {
            var ended = CompletableFuture.runAsync(TransactionLoop::waitForTheEndOfInput);
            loop.run(number -> number == 0 || !ended.isDone());
        }
    }
}
