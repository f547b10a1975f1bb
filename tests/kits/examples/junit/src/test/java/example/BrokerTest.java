package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import pollux.junit.Pollux;
import pollux.junit.PolluxBuilder;
import pollux.junit.WithPollux;

/** Uses the extension as a user's project does. */
@WithPollux(settings = {"num.partitions=5", "group.initial.rebalance.delay.ms=1"})
class BrokerTest {
    private static Pollux ofClass;

    @BeforeAll
    static void remember(Pollux pollux) {
        ofClass = pollux;
    }

    @Test
    void aRecordComesBack(Pollux pollux) throws Exception {
        Map<String, Object> options = Map.of(
                "bootstrap.servers", pollux.bootstrapServers(), "group.id", "g", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
            assertEquals(5, producer.partitionsFor("greetings").size());
            consumer.subscribe(List.of("greetings"));
            assertEquals("hello", consumer.poll(Duration.ofMinutes(1)).iterator().next().value());
        }
    }

    @Test
    @WithPollux(nodes = 3)
    void aMethodGetsItsOwnCluster(Pollux pollux) {
        assertEquals(3, pollux.bootstrapServers().split(",").length);
    }

    @Nested
    class Inner {
        @Test
        void sharesTheBrokerOfTheClass(Pollux pollux) {
            assertSame(ofClass, pollux);
        }
    }

    @Test
    void aFailedStartSaysWhy() {
        fails(Pollux.builder().set("durabilty", "cache"), "did you mean durability?");
        fails(Pollux.builder().executable(Path.of("/no/such/pollux")), "set POLLUX_BIN");
        fails(Pollux.builder().executable(Path.of("echo")), "instead of its address");
        fails(Pollux.builder().executable(Path.of("false")), "log is empty, which a full java.io.tmpdir can cause");
        fails(Pollux.builder().nodes(0).timeout(Duration.ofSeconds(Long.MAX_VALUE)), "--nodes");
        // This node waits for ever to read its configuration from its own output.
        fails(Pollux.builder().argument("--config=/dev/stdout").timeout(Duration.ofMillis(50)), "not ready after 50");
    }

    @AfterAll
    static void onlyTheBrokerOfTheClassStillRuns() {
        var commands = ProcessHandle.current().children().map(child -> child.info().commandLine().orElse(""));
        assertEquals(1, commands.filter(command -> command.contains("--ephemeral")).count());
    }

    private static void fails(PolluxBuilder builder, String reason) {
        String message = assertThrows(IllegalStateException.class, builder::start).getMessage();
        assertTrue(message.contains(reason), message);
    }
}
