// Copies the number of each record of the load into a second topic. The offsets of the input are part of each transaction,
// and some transactions abort. A reader with read_committed must find each number once and in order.

import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

final class TransactionalCopy {
    /** One of so many transactions aborts on purpose. */
    private static final int ABORT_INTERVAL = 5;

    private enum Outcome { COMMITTED, MUST_ABORT, PRODUCER_ENDED }

    private final OrderedLoad load;
    private final DeposedKafka deposedKafka;
    /** Also the name of the group, and the transactional id. */
    private final String output;
    /** The records of each partition whose copies are committed. */
    final AtomicLongArray copied;
    /** The transactions that an error has ended. */
    final AtomicLong failed = new AtomicLong();
    private long commits;
    private long aborts;
    private long endedProducers;

    TransactionalCopy(OrderedLoad load, String output) {
        this.load = load;
        this.output = output;
        deposedKafka = new DeposedKafka(load, output);
        copied = new AtomicLongArray(load.partitions.size());
    }

    /** Returns when the load has ended, and all of it is copied. */
    void copy() {
        try (var consumer = load.consumer(load.topic, output)) {
            while (!copyWithNewProducer(consumer)) {
                endedProducers++;
            }
            returnToCommittedOffsets(consumer);
        }
    }

    /** Returns false if a deposed broker of Apache Kafka has ended the producer. */
    private boolean copyWithNewProducer(KafkaConsumer<byte[], byte[]> consumer) {
        var transactional = Map.of("transactional.id", output, "transaction.timeout.ms", OrderedLoad.PATIENCE_MS);
        try (var producer = load.producer(1, transactional)) {
            // This aborts the transaction of an ended producer.
            producer.initTransactions();
            returnToCommittedOffsets(consumer);
            while (load.hasMoreThan(copied::get)) {
                var records = consumer.poll(OrderedLoad.STEP);
                if (records.isEmpty()) {
                    continue;
                }
                long began = System.nanoTime();
                producer.beginTransaction();
                switch (tryToCommit(records, consumer, producer)) {
                    case COMMITTED -> {
                        load.noteWait(began);
                        commits++;
                        records.forEach(record -> copied.incrementAndGet(record.partition()));
                    }
                    case MUST_ABORT -> {
                        aborts++;
                        producer.abortTransaction();
                        load.noteWait(began);
                        returnToCommittedOffsets(consumer);
                    }
                    case PRODUCER_ENDED -> {
                        return false;
                    }
                }
                LockSupport.parkNanos(OrderedLoad.STEP.toNanos());
            }
            return true;
        }
    }

    private Outcome tryToCommit(
        ConsumerRecords<byte[], byte[]> records, KafkaConsumer<byte[], byte[]> consumer, KafkaProducer<byte[], byte[]> producer
    ) {
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        try {
            for (var record : records) {
                byte[] number = ByteBuffer.allocate(Long.BYTES).put(record.value(), 0, Long.BYTES).array();
                producer.send(new ProducerRecord<>(output, record.partition(), null, number));
                offsets.put(load.partitions.get(record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            producer.flush();
            if ((commits + aborts) % ABORT_INTERVAL == 1) {
                return Outcome.MUST_ABORT;
            }
            producer.commitTransaction();
            return Outcome.COMMITTED;
        } catch (KafkaException failure) {
            failure.printStackTrace();
            failed.incrementAndGet();
            // If the producer cannot go on for another reason, the abort throws too, which ends the run.
            return deposedKafka.hasCaused(failure, producer) ? Outcome.PRODUCER_ENDED : Outcome.MUST_ABORT;
        }
    }

    private void returnToCommittedOffsets(KafkaConsumer<byte[], byte[]> consumer) {
        consumer.committed(consumer.assignment()).forEach((partition, found) -> {
            long offset = found == null ? 0 : found.offset();
            if (offset != copied.get(partition.partition())) {
                OrderedLoad.fail(partition + " has the offset " + offset + ", and the transactions have committed " + copied);
            }
            consumer.seek(partition, offset);
        });
    }

    /** Reads the copies from the beginning, until the load has ended and no copy is left. */
    void check() {
        long[] next = new long[copied.length()];
        try (var consumer = load.consumer(output, output)) {
            while (load.hasMoreThan(partition -> next[partition]) || !isAtEnd(consumer)) {
                for (var record : consumer.poll(OrderedLoad.STEP)) {
                    long number = ByteBuffer.wrap(record.value()).getLong();
                    long expected = next[record.partition()]++;
                    if (number != expected) {
                        OrderedLoad.fail("%s-%d has copy %d at offset %d, where copy %d belongs"
                            .formatted(output, record.partition(), number, record.offset(), expected));
                    }
                }
            }
        }
    }

    private static boolean isAtEnd(KafkaConsumer<byte[], byte[]> consumer) {
        var ends = consumer.endOffsets(consumer.assignment());
        return ends.keySet().stream().allMatch(partition -> consumer.position(partition) >= ends.get(partition));
    }

    @Override
    public String toString() {
        String ended = endedProducers == 0 ? "" : "; a deposed broker of Kafka has ended " + endedProducers + " producers";
        return commits + " transactions have copied each of them once and in order, and " + aborts + " have aborted" + ended;
    }
}
