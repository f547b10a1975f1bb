// Runs transactions with Kafka's Java producer. ../load_client.rs describes the input and the output.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.LongStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public final class Load {
    private final String bootstrap;
    private final String topic;
    private final int partitions;
    private final int producers;
    private final int records;
    private final byte[] value;
    private final long leadNanos;
    private final long windowNanos;
    private final CyclicBarrier barrier;
    private volatile long windowStart;

    private record Result(long transactions, long[] commitNanos) {}

    private Load(String[] words) {
        bootstrap = words[0];
        topic = words[1];
        partitions = Integer.parseInt(words[2]);
        producers = Integer.parseInt(words[3]);
        records = Integer.parseInt(words[4]);
        value = new byte[Integer.parseInt(words[5])];
        leadNanos = TimeUnit.MILLISECONDS.toNanos(Long.parseLong(words[6]));
        windowNanos = TimeUnit.MILLISECONDS.toNanos(Long.parseLong(words[7]));
        barrier = new CyclicBarrier(producers, () -> windowStart = System.nanoTime() + leadNanos);
    }

    /** Returns the time at which the commit was called. */
    private long transact(KafkaProducer<byte[], byte[]> producer, int number) {
        producer.beginTransaction();
        for (int record = 0; record < records; record++) {
            producer.send(new ProducerRecord<>(topic, (number + record) % partitions, null, value));
        }
        long called = System.nanoTime();
        producer.commitTransaction();
        return called;
    }

    private Result produce(int number) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("transactional.id", "java-" + number);
        settings.put("linger.ms", 0);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            transact(producer, number);
            barrier.await();
            LongStream.Builder commitNanos = LongStream.builder();
            for (long transactions = 2, start = windowStart; ; transactions++) {
                long called = transact(producer, number);
                long returned = System.nanoTime();
                if (returned - start >= 0) {
                    if (returned - start >= windowNanos) {
                        return new Result(transactions, commitNanos.build().toArray());
                    }
                    commitNanos.add(returned - called);
                }
            }
        } catch (Exception failure) {
            // The other producers would wait at the barrier.
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
            throw new IllegalStateException(failure);
        }
    }

    private String run(ExecutorService threads) throws Exception {
        List<Future<Result>> results = new ArrayList<>();
        for (int number = 0; number < producers; number++) {
            int own = number;
            results.add(threads.submit(() -> produce(own)));
        }
        long transactions = 0;
        StringBuilder times = new StringBuilder();
        for (Future<Result> result : results) {
            transactions += result.get().transactions();
            for (long nanos : result.get().commitNanos()) {
                times.append(' ').append(nanos);
            }
        }
        return transactions + times.toString();
    }

    public static void main(String[] arguments) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            System.out.println(new Load(line.split(" ")).run(threads));
        }
        threads.shutdown();
    }
}
