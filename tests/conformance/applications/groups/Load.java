// Writes records to all partitions of the topic that the groups read.

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

final class Load extends Thread {
    static final String TOPIC = "shared";
    /** Two, three and four members get equal shares. */
    static final int PARTITIONS = 12;
    private static final Duration INTERVAL = Duration.ofMillis(200);
    /** The records of each partition in one interval. */
    private static final int PORTION = 10;

    private final Map<String, Object> settings;
    private final Findings findings;
    private volatile boolean isEnding;
    private long sent;

    Load(Map<String, Object> common, Findings findings) {
        this.findings = findings;
        settings = new HashMap<>(common);
        // OrderedLoad.java says why more requests can stall the producer when a leader changes.
        settings.put("max.in.flight.requests.per.connection", 1);
    }

    @Override
    public void run() {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (!isEnding) {
                for (int number = 0; number < PORTION * PARTITIONS; number++) {
                    producer.send(new ProducerRecord<>(TOPIC, number % PARTITIONS, "key", "value"), (stored, error) -> {
                        if (error != null) {
                            findings.add("the producer", error);
                        }
                    });
                }
                sent += PORTION;
                LockSupport.parkNanos(INTERVAL.toNanos());
            }
        }
    }

    /** Returns the end offset of each partition. */
    long finish() throws Exception {
        isEnding = true;
        findings.await("the end of the producer", () -> !isAlive());
        return sent;
    }
}
