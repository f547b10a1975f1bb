// A Java consumer of either protocol, in a thread of its own.

import java.time.Duration;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

final class ConsumerMember extends Member implements ConsumerRebalanceListener {
    private static final Duration POLL = Duration.ofMillis(50);

    private final KafkaConsumer<String, String> consumer;
    private final Ledger ledger;
    private final Thread thread;
    /** The partition that has waited longest comes first. */
    private final Map<TopicPartition, OffsetAndMetadata> uncommitted = new LinkedHashMap<>();
    private volatile boolean isLeaving;

    ConsumerMember(String name, Map<String, Object> settings, Ledger ledger) {
        super(name);
        this.ledger = ledger;
        consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        thread = new Thread(this::consume, name);
        thread.start();
    }

    private void consume() {
        consumer.subscribe(List.of(Load.TOPIC), this);
        while (!isLeaving) {
            for (var record : consumer.poll(POLL)) {
                ledger.read(name(), record.partition(), record.offset());
                ledger.ownedInEpoch(name(), record.partition(), consumer.groupMetadata().generationId());
                var partition = new TopicPartition(Load.TOPIC, record.partition());
                uncommitted.put(partition, new OffsetAndMetadata(record.offset() + 1));
            }
            if (!uncommitted.isEmpty()) {
                checkAndCommitOne();
            }
        }
        consumer.close();
    }

    /** The client repeats a commit after a kill. With all partitions in it, that would overwrite each lost offset. */
    private void checkAndCommitOne() {
        long[] before = ledger.committedOffsets();
        var fetched = consumer.committed(uncommitted.keySet());
        uncommitted.keySet().forEach(one -> ledger.fetched(one.partition(), fetched.get(one), before));
        try {
            commit(List.of(uncommitted.keySet().iterator().next()));
        } catch (RebalanceInProgressException refused) {
            // A cooperative classic member reads during a rebalance, and commits after it.
        }
    }

    private void commit(Collection<TopicPartition> partitions) {
        var offsets = partitions.stream().filter(uncommitted::containsKey)
            .collect(Collectors.toMap(partition -> partition, uncommitted::get));
        consumer.commitSync(offsets);
        offsets.forEach((partition, offset) -> ledger.committed(partition.partition(), offset.offset()));
        uncommitted.keySet().removeAll(partitions);
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        for (TopicPartition partition : partitions) {
            ledger.assigned(name(), partition.partition());
            ledger.ownedInEpoch(name(), partition.partition(), consumer.groupMetadata().generationId());
        }
        // A classic consumer keeps one OffsetFetch. The checks would replace the one that asks for these positions.
        partitions.forEach(consumer::position);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        awaitRelease();
        commit(partitions);
        partitions.forEach(partition -> ledger.revoked(name(), partition.partition()));
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        throw new IllegalStateException(name() + " was fenced, and has lost " + partitions);
    }

    @Override
    Collection<? extends Metric> metrics() {
        return consumer.metrics().values();
    }

    @Override
    void beginLeave() {
        isLeaving = true;
    }

    @Override
    boolean hasLeft() {
        return !thread.isAlive();
    }
}
