// Compacted topics, as a producer and a consumer see them. Segments roll by the timestamps of their records, so no case
// waits for a roll. Each case waits until the cleaner has nothing left to do, and returns the records that remain.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

public final class CompactCases {
    private static final long MINUTE = 60_000;
    private static final long HOUR = 60 * MINUTE;

    /** A topic with one partition, its producer and its consumer. Times count from the creation of the topic. */
    private static final class Log {
        private final Node node;
        private final TopicPartition partition;
        private final KafkaProducer<String, String> producer;
        private final KafkaConsumer<String, String> consumer;
        private final long created = System.currentTimeMillis();

        /** Unless the settings say otherwise, a segment holds a second, and any dirty segment is cleaned. */
        Log(Node node, String name, String codec, String... settings) throws Exception {
            List<String> all = new ArrayList<>(
                List.of("cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0"));
            all.addAll(List.of(settings));
            this.node = node;
            partition = new TopicPartition(node.topic(name, 1, all.toArray(String[]::new)), 0);
            producer = node.producer("compression.type", codec);
            consumer = node.consumer("fetch.max.wait.ms", "10", "auto.offset.reset", "earliest");
            consumer.assign(List.of(partition));
        }

        /** Sends records as pairs of key and value, a millisecond apart, and waits until they are acknowledged. */
        void send(long time, String... pairs) {
            for (int i = 0; i < pairs.length; i += 2) {
                var record = new ProducerRecord<>(partition.topic(), 0, created + time + i / 2, pairs[i], pairs[i + 1]);
                record.headers().add("number", new byte[] {(byte) (i / 2)});
                producer.send(record);
            }
            producer.flush();
        }

        void set(String name, String value) throws Exception {
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, partition.topic());
            var change = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
            Node.get(node.admin().incrementalAlterConfigs(Map.of(topic, List.of(change))).all());
        }

        /** Reads from the start until the position of the consumer is the end offset. */
        List<String> read() throws Exception {
            List<String> records = new ArrayList<>();
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            consumer.seekToBeginning(List.of(partition));
            Node.await("the position " + end, () -> {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(100))) {
                    records.add(record.key() + "=" + record.value() + " at offset " + record.offset() + ", time "
                        + (record.timestamp() - created) + ", header " + record.headers().lastHeader("number").value()[0]);
                }
                return consumer.position(partition) == end;
            });
            return records;
        }

        /** Waits until the records fulfil a condition, and returns them. A pass may end during a read. */
        List<String> readWhen(String what, Predicate<List<String>> condition) throws Exception {
            Node.await(what, () -> condition.test(read()));
            return read();
        }

        List<String> readWhenLeft(int count) throws Exception {
            return readWhen(count + " records to be left", records -> records.size() <= count);
        }

        long offset(OffsetSpec spec) throws Exception {
            return Node.get(node.admin().listOffsets(Map.of(partition, spec)).partitionResult(partition)).offset();
        }

        long offsetAt(long time) throws Exception {
            return offset(OffsetSpec.forTimestamp(created + time));
        }
    }

    public static Object newestValuesRemain(Node node) throws Exception {
        Log log = new Log(node, "newest", "zstd");
        // Round n writes every n-th key twice.
        for (int round = 1; round <= 5; round++) {
            List<String> pairs = new ArrayList<>();
            for (int key = 0; key < 60; key += round) {
                pairs.addAll(List.of("key" + key % 30, "round" + round));
            }
            log.send((round - 10) * MINUTE, pairs.toArray(String[]::new));
        }
        // The record in the active segment supersedes nothing yet.
        log.send(-MINUTE, "key0", "active");
        return Node.map(
            "records", log.readWhenLeft(31),
            "earliest", log.offset(OffsetSpec.earliest()),
            "by time", List.of(log.offsetAt(-HOUR), log.offsetAt(-7 * MINUTE), log.offsetAt(-2 * MINUTE)),
            "largest time", log.offset(OffsetSpec.maxTimestamp()));
    }

    public static Object tombstonesStayForTheirRetention(Node node) throws Exception {
        List<Object> found = new ArrayList<>();
        for (long retention : new long[] {HOUR, 200}) {
            Log log = new Log(node, "tombstones-" + retention, "none", "delete.retention.ms", Long.toString(retention));
            log.send(-10 * HOUR, "gone", "v", "stays", "v", "gone", null);
            // An expired tombstone is no reason for a pass, so each round makes the log dirty and waits for a pass.
            long[] rounds = {0};
            List<String> records = new ArrayList<>();
            Node.await("passes", () -> {
                log.send(-9 * HOUR + rounds[0]++ * 2000, "filler", "v");
                records.clear();
                records.addAll(log.readWhenLeft(4));
                records.removeIf(record -> record.startsWith("filler"));
                return retention == HOUR ? rounds[0] == 4 : records.size() == 1;
            });
            found.add(records);
        }
        return found;
    }

    public static Object retentionAndCompactionTogether(Node node) throws Exception {
        Log log = new Log(node, "both", "none", "cleanup.policy", "compact,delete", "retention.ms", Long.toString(HOUR));
        log.send(-2 * HOUR, "old", "1", "old", "2", "older", "1");
        log.send(-10 * MINUTE, "new", "1");
        // Later on, a pass could join the old segment with a new one.
        Node.await("retention", () -> log.offset(OffsetSpec.earliest()) > 0);
        log.send(-9 * MINUTE, "new", "2");
        log.send(-8 * MINUTE, "newest", "1");
        return Node.map("records", log.readWhenLeft(2), "earliest", log.offset(OffsetSpec.earliest()));
    }

    public static Object minimumLagKeepsYoungRecords(Node node) throws Exception {
        Log log = new Log(node, "min-lag", "lz4", "min.compaction.lag.ms", Long.toString(HOUR));
        for (long time : new long[] {-3 * HOUR, -2 * HOUR, -10 * MINUTE, -9 * MINUTE, -8 * MINUTE}) {
            log.send(time, "key", "v");
        }
        List<String> withLag = log.readWhenLeft(4);
        log.set("min.compaction.lag.ms", "0");
        return Node.map("with the lag", withLag, "without it", log.readWhenLeft(2));
    }

    /** Neither the age of a segment nor the dirty ratio would lead to a pass. */
    public static Object maximumLagRollsAndCleans(Node node) throws Exception {
        Log log = new Log(node, "max-lag", "gzip", "max.compaction.lag.ms", Long.toString(HOUR),
            "segment.ms", Long.toString(24 * HOUR), "min.cleanable.dirty.ratio", "1");
        log.send(-90 * MINUTE, "key", "1");
        log.send(-80 * MINUTE, "key", "2");
        log.send(-10 * MINUTE, "key", "3");
        return log.readWhenLeft(2);
    }

    public static Object recordsWithoutKeysAreRemoved(Node node) throws Exception {
        Log log = new Log(node, "keyless", "snappy", "cleanup.policy", "delete");
        log.send(-2 * MINUTE, null, "1", "key", "2", null, "3");
        log.send(-MINUTE, null, "active");
        List<String> before = log.read();
        log.set("cleanup.policy", "compact");
        return Node.map("before", before, "after", log.readWhenLeft(2));
    }
}
