// The only member of a group that reads the load. Its kind is `classic`, `consumer`, `streams` or `share`.

import java.util.BitSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

final class GroupReader extends Thread {
    private static final int COMMIT_INTERVAL_MS = 300;
    private static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();

    final String kind;
    final String group;
    private final OrderedLoad load;
    /** The offsets that the member has got from each partition. */
    private final List<BitSet> delivered;
    private volatile boolean isLeaving;

    GroupReader(OrderedLoad load, String kind, String group) {
        this.load = load;
        this.kind = kind;
        this.group = group;
        delivered = load.partitions.stream().map(partition -> new BitSet()).toList();
    }

    synchronized long firstMissing(int partition) {
        return delivered.get(partition).nextClearBit(0);
    }

    private synchronized void onRecord(int partition, long offset) {
        // Only a share group may get records out of order.
        if (offset > firstMissing(partition) && !kind.equals("share")) {
            OrderedLoad.fail("%s skips from %d to %d in partition %d".formatted(group, firstMissing(partition), offset, partition));
        }
        delivered.get(partition).set((int) offset);
    }

    void leave() {
        isLeaving = true;
    }

    /** What the cluster has stored for each partition, or 0. */
    long[] storedOffsets(Admin admin) throws ExecutionException, InterruptedException {
        if (kind.equals("share")) {
            var found = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group);
            return load.partitions.stream().map(found::get).mapToLong(one -> one == null ? 0 : one.startOffset()).toArray();
        }
        var found = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        return load.partitions.stream().map(found::get).mapToLong(one -> one == null ? 0 : one.offset()).toArray();
    }

    @Override
    public void run() {
        var settings = load.settings();
        // Few large fetches spare the CPU.
        settings.putAll(Map.of("fetch.min.bytes", 100_000, "fetch.max.wait.ms", COMMIT_INTERVAL_MS));
        switch (kind) {
            case "share" -> share(settings);
            case "streams" -> stream(settings);
            default -> consume(settings);
        }
    }

    private void repeatUntilLeaving(Runnable step) {
        while (!isLeaving) {
            step.run();
            LockSupport.parkNanos(OrderedLoad.STEP.toNanos());
        }
    }

    private void consume(Map<String, Object> settings) {
        settings.putAll(Map.of("group.id", group, "group.protocol", kind, "auto.offset.reset", "earliest"));
        settings.putAll(Map.of("auto.commit.interval.ms", COMMIT_INTERVAL_MS, "max.poll.records", 100_000));
        try (var consumer = new KafkaConsumer<>(settings, BYTES, BYTES)) {
            consumer.subscribe(List.of(load.topic));
            repeatUntilLeaving(() -> consumer.poll(OrderedLoad.STEP).forEach(one -> onRecord(one.partition(), one.offset())));
        }
    }

    private void share(Map<String, Object> settings) {
        settings.putAll(Map.of("group.id", group, "max.poll.records", 100_000));
        try (var consumer = new KafkaShareConsumer<>(settings, BYTES, BYTES)) {
            consumer.subscribe(List.of(load.topic));
            repeatUntilLeaving(() -> consumer.poll(OrderedLoad.STEP).forEach(one -> onRecord(one.partition(), one.offset())));
            consumer.commitSync();
        }
    }

    private final class Task extends ContextualProcessor<byte[], byte[], Void, Void> {
        @Override
        public void process(Record<byte[], byte[]> record) {
            var source = context().recordMetadata().orElseThrow();
            onRecord(source.partition(), source.offset());
        }
    }

    private void stream(Map<String, Object> settings) {
        settings.putAll(Map.of("application.id", group, "group.protocol", kind, "commit.interval.ms", COMMIT_INTERVAL_MS));
        var topology = new Topology().addSource("source", BYTES, BYTES, load.topic).addProcessor("task", Task::new, "source");
        try (var streams = new KafkaStreams(topology, new StreamsConfig(settings))) {
            streams.setUncaughtExceptionHandler(thrown -> {
                getDefaultUncaughtExceptionHandler().uncaughtException(this, thrown);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            repeatUntilLeaving(() -> { });
        }
    }
}
