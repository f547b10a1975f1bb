// An instance of Kafka Streams with one task for each partition. The tasks have a store, so that the group has an
// internal topic and standby tasks.

import java.time.Duration;
import java.util.Collection;
import java.util.Map;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.Stores;

final class StreamsMember extends Member {
    private final KafkaStreams streams;
    private final Ledger ledger;

    /** Streams opens a processor when its task becomes active, and closes it before it confirms the revocation. */
    private final class Task extends ContextualProcessor<String, String, Void, Void> {
        private int partition;

        @Override
        public void init(ProcessorContext<Void, Void> context) {
            super.init(context);
            partition = context.taskId().partition();
            ledger.assigned(name(), partition);
        }

        @Override
        public void process(Record<String, String> record) {
            ledger.read(name(), partition, context().recordMetadata().orElseThrow().offset());
        }

        @Override
        public void close() {
            awaitRelease();
            ledger.revoked(name(), partition);
        }
    }

    StreamsMember(String name, Map<String, Object> settings, Ledger ledger, Findings findings) {
        super(name);
        this.ledger = ledger;
        var inMemory = Stores.inMemoryKeyValueStore("store");
        var store = Stores.keyValueStoreBuilder(inMemory, Serdes.String(), Serdes.String());
        Topology topology = new Topology()
            .addSource("source", new StringDeserializer(), new StringDeserializer(), Load.TOPIC)
            .addProcessor("task", Task::new, "source")
            .addStateStore(store, "task");
        streams = new KafkaStreams(topology, new StreamsConfig(settings));
        streams.setUncaughtExceptionHandler(thrown -> {
            findings.add(name, thrown);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }

    @Override
    Collection<? extends Metric> metrics() {
        return streams.metrics().values();
    }

    @Override
    void beginLeave() {
        streams.close(Duration.ZERO);
    }

    @Override
    boolean hasLeft() {
        return streams.state() == KafkaStreams.State.NOT_RUNNING;
    }
}
