// Consumers with group.protocol=consumer. tests/src/applications/consumers.rs creates the topics, describes the two
// programs, and checks their results.

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.TopicPartition;

public final class ProtocolCases {
    private static final int CROWD = 50;
    private static final int MATCHING_RECORDS = 2;

    private static KafkaConsumer<String, String> member(Node node, String group, Object... more) {
        Stream<Object> common = Stream.of("group.id", node.name(group), "group.protocol", "consumer",
            "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        return node.consumer(Stream.concat(common, Stream.of(more)).toArray());
    }

    private static final class Crowd {
        private final CyclicBarrier start = new CyclicBarrier(CROWD);
        private final List<ConcurrentSkipListSet<Long>> firstOffsets =
            Stream.generate(ConcurrentSkipListSet<Long>::new).limit(CROWD).toList();
        /** The partition of each consumer that has only one, and has read from it. */
        private final Map<Object, TopicPartition> settled = new ConcurrentHashMap<>();
        private volatile boolean isDone;

        Void consume(KafkaConsumer<String, String> consumer, String topic) throws Exception {
            Set<TopicPartition> begun = new HashSet<>();
            start.await();
            consumer.subscribe(List.of(topic));
            Node.await("a partition for each consumer", () -> {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    if (begun.add(new TopicPartition(topic, record.partition()))) {
                        firstOffsets.get(record.partition()).add(record.offset());
                    }
                }
                Set<TopicPartition> owned = consumer.assignment();
                boolean isSettled = owned.size() == 1 && begun.containsAll(owned);
                settled.compute(consumer, (key, before) -> isSettled ? owned.iterator().next() : null);
                if (Set.copyOf(settled.values()).size() == CROWD) {
                    isDone = true;
                }
                return isDone;
            });
            consumer.close();
            return null;
        }
    }

    public static Object crowd(Node node) throws Exception {
        Crowd crowd = new Crowd();
        List<Callable<Void>> members = new ArrayList<>();
        for (int number = 0; number < CROWD; number++) {
            KafkaConsumer<String, String> consumer = member(node, "crowd");
            members.add(() -> crowd.consume(consumer, node.name("crowd")));
        }
        ExecutorService threads = Executors.newCachedThreadPool();
        List<Future<Void>> ended = threads.invokeAll(members);
        threads.shutdown();
        for (Future<Void> member : ended) {
            member.get();
        }
        return crowd.firstOffsets;
    }

    public static Object pattern(Node node) {
        KafkaConsumer<String, String> consumer = member(node, "pattern", "group.instance.id", "static");
        consumer.subscribe(new SubscriptionPattern(node.name("match-[0-9]+")));
        var values = node.read(consumer, MATCHING_RECORDS).stream().map(ConsumerRecord::value).sorted().toList();
        consumer.commitSync();
        return values;
    }
}
