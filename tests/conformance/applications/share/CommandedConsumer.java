// Share consumers that take commands. tests/src/applications/share/program.rs describes the commands and the answers.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.errors.RecordDeserializationException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;

public final class CommandedConsumer {
    private static final int FETCH_WAIT_MS = 50;

    private final KafkaShareConsumer<String, String> consumer;
    private final String topic;
    private final Map<Long, ConsumerRecord<String, String>> held = new HashMap<>();
    private final Map<Long, Short> results = new HashMap<>();

    private CommandedConsumer(JsonNode command) {
        Map<String, Object> settings = new HashMap<>();
        command.get("settings").properties().forEach(one -> settings.put(one.getKey(), one.getValue().asText()));
        settings.put("fetch.max.wait.ms", FETCH_WAIT_MS);
        settings.put("metric.reporters", "");
        topic = command.get("topic").asText();
        consumer = new KafkaShareConsumer<>(settings, CommandedConsumer::readKey, new StringDeserializer());
        consumer.setAcknowledgementCommitCallback((partitions, error) -> partitions.values()
            .forEach(offsets -> offsets.forEach(offset -> results.put(offset, code(error)))));
        consumer.subscribe(List.of(topic));
    }

    private static String readKey(String topic, byte[] bytes) {
        String key = new String(bytes, StandardCharsets.UTF_8);
        if (key.equals("unreadable")) {
            throw new IllegalArgumentException("the key is unreadable");
        }
        return key;
    }

    private static short code(Exception error) {
        return error == null ? 0 : Errors.forException(error).code();
    }

    private List<Object> poll(Duration wait) {
        List<Object> records = new ArrayList<>();
        try {
            for (var record : consumer.poll(wait)) {
                held.put(record.offset(), record);
                records.add(List.of(record.offset(), record.deliveryCount().orElseThrow(), record.value()));
            }
        } catch (RecordDeserializationException unreadable) {
            String value = StandardCharsets.UTF_8.decode(unreadable.valueBuffer()).toString();
            records.add(List.of(unreadable.offset(), 0, value));
        }
        return records;
    }

    private Object obey(JsonNode command) {
        long offset = command.path("offset").asLong();
        byte type = (byte) command.path("type").asInt();
        switch (command.get("verb").asText()) {
            case "open" -> { }
            case "poll" -> {
                return poll(Duration.ofMillis(command.get("wait_ms").asLong()));
            }
            case "acknowledge" -> consumer.acknowledge(held.remove(offset), AcknowledgeType.forId(type));
            case "acknowledge-offset" -> consumer.acknowledge(topic, 0, offset, AcknowledgeType.forId(type));
            case "commit-sync" -> {
                var errors = consumer.commitSync().values().stream().flatMap(Optional::stream);
                return errors.map(CommandedConsumer::code).toList();
            }
            case "commit-async" -> consumer.commitAsync();
            case "results" -> {
                return results;
            }
            case "close" -> consumer.close();
            default -> throw new IllegalArgumentException("unknown command: " + command);
        }
        return null;
    }

    public static void main(String[] arguments) {
        ObjectMapper json = new ObjectMapper();
        Map<Integer, CommandedConsumer> consumers = new HashMap<>();
        try (BufferedReader in = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = in.readLine(); line != null; line = in.readLine()) {
                JsonNode command = json.readTree(line);
                int number = command.get("consumer").asInt();
                var one = consumers.computeIfAbsent(number, absent -> new CommandedConsumer(command));
                System.out.println(json.writeValueAsString(one.obey(command)));
            }
        } catch (Exception thrown) {
            thrown.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }
}
