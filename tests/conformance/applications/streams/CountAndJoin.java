// One instance of a Kafka Streams application with exactly_once_v2. It counts the words of one topic, and joins two others.
// Arguments: the bootstrap address, the prefix of all names, a folder for state, and the group protocol.

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

public final class CountAndJoin {
    /** Longer than any run. So the result of the join does not depend on the order in which records arrive. */
    private static final Duration WINDOW = Duration.ofHours(6);

    /** Each start has a new transactional id. The test reads it from the output. */
    private static final class Clients extends DefaultKafkaClientSupplier {
        @Override
        public Producer<byte[], byte[]> getProducer(Map<String, Object> config) {
            System.out.println("transactional.id=" + config.get("transactional.id"));
            return super.getProducer(config);
        }
    }

    private static Topology topology(String prefix) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(prefix + "lines")
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to(prefix + "counts");
        KStream<String, String> orders = builder.stream(prefix + "orders");
        KStream<String, String> payments = builder.stream(prefix + "payments");
        JoinWindows windows = JoinWindows.ofTimeDifferenceAndGrace(WINDOW, WINDOW);
        orders.join(payments, (order, payment) -> order + "+" + payment, windows).to(prefix + "pairs");
        return builder.build();
    }

    public static void main(String[] arguments) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("application.id", arguments[1] + "streams");
        settings.put("state.dir", arguments[2]);
        settings.put("group.protocol", arguments[3]);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Every task that moves reads its whole changelog, which has aborted transactions in it.
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        // Without a cache, every change of a count is in the output.
        settings.put("statestore.cache.max.bytes", 0);
        // With the streams protocol, the broker has these settings.
        if (arguments[3].equals("classic")) {
            // A new instance gets its share of the tasks at once.
            settings.put("acceptable.recovery.lag", Long.MAX_VALUE);
            settings.put("session.timeout.ms", 6000);
            settings.put("heartbeat.interval.ms", 500);
        }
        // The broker ends the transaction of a killed instance after this time, like its session.
        settings.put("transaction.timeout.ms", 6000);
        // Streams deletes what it has read from its repartition topic.
        settings.put("repartition.purge.interval.ms", 1000);
        KafkaStreams streams = new KafkaStreams(topology(arguments[1]), settings, new Clients());
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }
}
