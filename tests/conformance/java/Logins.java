// Writes and reads with Kafka's client over secured listeners. tests/src/secured/libraries.rs describes input and output.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.ProducerRecord;

public final class Logins {
    record Job(String topic, List<String> values, Map<String, String> settings) {}

    private static List<String> roundTrips(Job job) throws Exception {
        Object[] settings = job.settings.entrySet().stream().flatMap(one -> Stream.of(one.getKey(), one.getValue())).toArray();
        try (Node node = new Node(job.settings.get("bootstrap.servers"), "")) {
            var producer = node.producer(settings);
            var consumer = node.consumer(settings);
            consumer.assign(Node.partitions(job.topic, 1));
            consumer.seekToBeginning(consumer.assignment());
            List<String> read = new ArrayList<>();
            for (String value : job.values) {
                producer.send(new ProducerRecord<>(job.topic, value)).get();
                // This also makes the pause, because it looks for further records.
                node.read(consumer, 1).forEach(record -> read.add(record.value()));
            }
            return read;
        }
    }

    public static void main(String[] arguments) throws Exception {
        ObjectMapper json = new ObjectMapper();
        var tasks = Stream.of(json.readValue(System.in, Job[].class)).map(job -> new FutureTask<>(() -> roundTrips(job))).toList();
        tasks.forEach(task -> new Thread(task).start());
        List<List<String>> read = new ArrayList<>();
        for (var task : tasks) {
            read.add(task.get());
        }
        System.out.println(json.writeValueAsString(read));
    }
}
