// Transactions, as producers, consumers and the admin client see them.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.AbortTransactionSpec;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

public final class TransactionCases {
    /** A transactional producer. */
    private static final class Writer {
        private final Node node;
        private final String id;
        private final KafkaProducer<String, String> producer;

        Writer(Node node, String plain, int timeoutMs) {
            this.node = node;
            id = node.name(plain);
            producer = node.producer(
                "transactional.id", id, "transaction.timeout.ms", timeoutMs, "linger.ms", 0, "retry.backoff.ms", 10);
            producer.initTransactions();
        }

        Writer(Node node, String plain) {
            this(node, plain, 900_000);
        }

        /** Begins a transaction and writes each value, which is also its key. */
        Writer begin(TopicPartition partition, String... values) throws Exception {
            producer.beginTransaction();
            for (String value : values) {
                send(partition, value);
            }
            return this;
        }

        Object send(TopicPartition partition, String value) throws Exception {
            return producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), value, value)).get();
        }

        /** Ends the transaction and waits for its markers, so that the next record has a known offset. */
        Object end(boolean commit) throws Exception {
            if (commit) {
                producer.commitTransaction();
            } else {
                producer.abortTransaction();
            }
            Node.await("the markers", () -> !describe().state().toString().startsWith("Prepare"));
            return this;
        }

        Object stage(TopicPartition partition, long offset, ConsumerGroupMetadata group) {
            producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(offset, "staged")), group);
            return this;
        }

        TransactionDescription describe() throws Exception {
            return Node.get(node.admin().describeTransactions(List.of(id)).description(id));
        }

        List<Object> shown() throws Exception {
            TransactionDescription told = describe();
            return List.of(told.state().toString(), told.producerEpoch(), told.transactionTimeoutMs(), told.coordinatorId(),
                told.transactionStartTimeMs().isPresent(), told.topicPartitions().stream().map(String::valueOf).sorted().toList());
        }
    }

    private static TopicPartition partition(Node node, String plain, String... settings) throws Exception {
        return new TopicPartition(node.topic(plain, 1, settings), 0);
    }

    /** Reads from the start until the position is the end offset of this isolation level. */
    private static List<String> read(Node node, TopicPartition partition, String isolation) throws Exception {
        List<String> seen = new ArrayList<>();
        try (var consumer = node.consumer("isolation.level", isolation, "fetch.max.wait.ms", "10")) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            Node.await("position " + end, () -> {
                consumer.poll(Duration.ofMillis(20)).forEach(record -> seen.add(record.offset() + " " + record.value()));
                return consumer.position(partition) == end;
            });
            seen.add("end " + end);
        }
        return seen;
    }

    private static List<String> committed(Node node, TopicPartition partition) throws Exception {
        return read(node, partition, "read_committed");
    }

    public static Object commitAndAbort(Node node) throws Exception {
        TopicPartition first = partition(node, "first");
        TopicPartition second = partition(node, "second");
        var group = node.consumer("group.id", node.name("java-group"));
        Writer writer = new Writer(node, "writer");
        for (int round = 0; round < 4; round++) {
            writer.begin(first, "a" + round, "b" + round).send(second, "c" + round);
            writer.stage(first, round, group.groupMetadata());
            writer.end(round % 2 == 0);
        }
        writer.begin(first).end(true);
        return Node.map("first", committed(node, first), "second", committed(node, second),
            "uncommitted", read(node, first, "read_uncommitted"), "state", writer.shown(),
            "offset", group.committed(Set.of(first)).get(first).offset());
    }

    public static Object anOpenTransactionHoldsBackLaterRecords(Node node) throws Exception {
        TopicPartition partition = partition(node, "held");
        Writer quick = new Writer(node, "quick");
        quick.begin(partition, "before").end(true);
        Writer slow = new Writer(node, "slow").begin(partition, "slow");
        quick.begin(partition, "quick").end(true);
        node.producer().send(new ProducerRecord<>(partition.topic(), "plain")).get();
        var held = committed(node, partition);
        slow.end(false);
        return Node.map("held", held, "after the abort", committed(node, partition));
    }

    public static Object aSuccessorFences(Node node) throws Exception {
        TopicPartition partition = partition(node, "fenced");
        var group = node.consumer("group.id", node.name("group")).groupMetadata();
        Writer sender = new Writer(node, "same").begin(partition, "sender");
        Writer committer = new Writer(node, "same").begin(partition, "committer");
        Writer stager = new Writer(node, "same").begin(partition, "stager");
        Writer last = new Writer(node, "same").begin(partition, "last");
        var found = Node.map("send", Node.outcome(() -> sender.send(partition, "zombie")),
            "commit", Node.outcome(() -> committer.end(true)), "abort", Node.outcome(() -> committer.end(false)),
            "offsets", Node.outcome(() -> stager.stage(partition, 1, group)));
        last.end(true);
        found.put("read", committed(node, partition));
        return found;
    }

    public static Object aProducerGoesOnAfterItsTimeout(Node node) throws Exception {
        TopicPartition partition = partition(node, "late");
        Writer late = new Writer(node, "late", 2000).begin(partition, "late");
        Node.await("the timeout", () -> late.describe().state() == TransactionState.COMPLETE_ABORT);
        var found = Node.map("send", Node.outcome(() -> late.send(partition, "too late")),
            "abort", Node.outcome(() -> late.end(false)));
        found.put("the next transaction", Node.outcome(() -> late.begin(partition, "again").end(true)));
        found.put("read", committed(node, partition));
        found.put("too long a timeout", Node.outcome(() -> new Writer(node, "patient", 900_001)));
        return found;
    }

    /** A consumer and a producer copy records. A member that has lost its partition cannot commit offsets. */
    public static Object offsetsOfAGroup(Node node) throws Exception {
        TopicPartition input = partition(node, "input");
        TopicPartition output = partition(node, "output");
        Writer writer = new Writer(node, "copier");
        writer.begin(input, "a", "b").end(true);
        Object[] settings = {"group.id", node.name("copiers"), "enable.auto.commit", "false",
            "auto.offset.reset", "earliest", "isolation.level", "read_committed", "fetch.max.wait.ms", "10"};
        KafkaConsumer<String, String> member = node.consumer(settings);
        member.subscribe(List.of(input.topic()));
        writer.begin(output, node.read(member, 2).stream().map(record -> record.value()).toArray(String[]::new));
        ConsumerGroupMetadata membership = member.groupMetadata();
        writer.stage(input, 2, membership);
        var found = Node.map("pending", Node.outcome(() -> member.committed(Set.of(input), Duration.ofMillis(300))));
        writer.end(true);
        found.put("committed", String.valueOf(member.committed(Set.of(input)).get(input)));
        member.close();
        writer.begin(output, "of a zombie");
        found.put("a zombie", Node.outcome(() -> writer.stage(input, 9, membership)));
        writer.end(false);
        found.put("afterwards", node.consumer(settings).committed(Set.of(input)).get(input).offset());
        found.put("output", committed(node, output));
        return found;
    }

    private static Map<String, String> listed(Node node, ListTransactionsOptions options) throws Exception {
        Map<String, String> states = new TreeMap<>();
        Node.get(node.admin().listTransactions(options).all()).stream()
            .filter(listing -> listing.transactionalId().startsWith(node.name("")))
            .forEach(listing -> states.put(listing.transactionalId(), listing.state().toString()));
        return states;
    }

    public static Object administration(Node node) throws Exception {
        TopicPartition partition = partition(node, "administered");
        Admin admin = node.admin();
        Writer idle = new Writer(node, "idle");
        Writer fenced = new Writer(node, "fenced").begin(partition, "fenced");
        // The first producer of this id only makes sure that there is an older epoch.
        new Writer(node, "aborted");
        Writer aborted = new Writer(node, "aborted").begin(partition, "aborted");
        TransactionDescription open = aborted.describe();
        var found = Node.map("all", listed(node, new ListTransactionsOptions()),
            "ongoing", listed(node, new ListTransactionsOptions().filterStates(List.of(TransactionState.ONGOING))),
            "by producer id", listed(node, new ListTransactionsOptions().filterProducerIds(List.of(open.producerId()))),
            "by pattern", listed(node, new ListTransactionsOptions().filterOnTransactionalIdPattern(".*ed")),
            "bad pattern", Node.outcome(() -> listed(node, new ListTransactionsOptions().filterOnTransactionalIdPattern("("))),
            "described", List.of(idle.shown(), fenced.shown()),
            "unknown", Node.outcome(() -> Node.get(admin.describeTransactions(List.of(node.name("nobody"))).all())));
        found.put("epoch after fenceProducers", Node.get(admin.fenceProducers(List.of(fenced.id)).epochId(fenced.id)));
        found.put("commit of the fenced producer", Node.outcome(() -> fenced.end(true)));
        for (int epoch : new int[] {open.producerEpoch() - 1, open.producerEpoch()}) {
            var transaction = new AbortTransactionSpec(partition, open.producerId(), (short) epoch, 0);
            found.put("abortTransaction in epoch " + epoch, Node.outcome(() -> Node.get(admin.abortTransaction(transaction).all())));
        }
        found.put("read", committed(node, partition));
        return found;
    }

    /** The cleaner removes aborted records and then markers. The last batch of the log is a marker. */
    public static Object thePositionReachesTheEndAfterCompaction(Node node) throws Exception {
        TopicPartition partition = partition(node, "compacted", "cleanup.policy", "compact", "segment.ms", "1",
            "min.cleanable.dirty.ratio", "0", "delete.retention.ms", "0");
        Writer writer = new Writer(node, "compacted");
        writer.begin(partition, "a", "b").end(true);
        writer.begin(partition, "a", "c").end(false);
        writer.begin(partition, "b").end(true);
        writer.begin(partition, "d").end(false);
        // A segment rolls when a batch is newer than its first one.
        long later = System.currentTimeMillis() + 60_000;
        writer.producer.beginTransaction();
        writer.producer.send(new ProducerRecord<>(partition.topic(), 0, later, "e", "e")).get();
        writer.end(false);
        var remaining = List.of("0 a", "6 b", "10 e", "end 12");
        Node.await("the cleaner", () -> read(node, partition, "read_uncommitted").equals(remaining));
        return committed(node, partition);
    }
}
