// A sink connector that writes the records of one partition to a file, as lines of offset and value. After a crash it
// continues behind the last complete line. It drops no record, so the file shows whatever the consumer got.

import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

public final class LineSink extends SinkConnector {
    private Map<String, String> settings;

    @Override
    public String version() {
        return "1";
    }

    @Override
    public ConfigDef config() {
        return new ConfigDef().define("file", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The file to write");
    }

    @Override
    public void start(Map<String, String> given) {
        settings = given;
    }

    @Override
    public Class<Writer> taskClass() {
        return Writer.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int tasksMax) {
        return List.of(settings);
    }

    @Override
    public void stop() {}

    public static final class Writer extends SinkTask {
        private Path path;

        @Override
        public String version() {
            return "1";
        }

        @Override
        public void start(Map<String, String> settings) {
            path = Path.of(settings.get("file"));
        }

        @Override
        public void open(Collection<TopicPartition> partitions) {
            try (RandomAccessFile file = new RandomAccessFile(path.toFile(), "rw")) {
                String text = Files.readString(path);
                String complete = text.substring(0, text.lastIndexOf('\n') + 1);
                file.setLength(complete.length());
                long next = complete.lines().mapToLong(line -> Long.parseLong(line.split(" ")[0]) + 1).max().orElse(0);
                partitions.forEach(partition -> context.offset(partition, next));
            } catch (IOException failure) {
                throw new ConnectException(failure);
            }
        }

        @Override
        public void put(Collection<SinkRecord> records) {
            StringBuilder lines = new StringBuilder();
            records.forEach(record -> lines.append(record.kafkaOffset()).append(' ').append(record.value()).append('\n'));
            try {
                Files.writeString(path, lines, CREATE, APPEND);
            } catch (IOException failure) {
                throw new ConnectException(failure);
            }
        }

        @Override
        public void stop() {}
    }
}
