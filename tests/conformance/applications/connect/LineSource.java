// A source connector that sends the lines of a growing file to a topic. Its offset is a position in the file.

import java.io.IOException;
import java.io.RandomAccessFile;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

public final class LineSource extends SourceConnector {
    private Map<String, String> settings;

    @Override
    public String version() {
        return "1";
    }

    @Override
    public ConfigDef config() {
        return new ConfigDef()
            .define("file", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The file to read")
            .define("topic", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The topic to write");
    }

    @Override
    public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> proposed) {
        return ExactlyOnceSupport.SUPPORTED;
    }

    @Override
    public void start(Map<String, String> given) {
        settings = given;
    }

    @Override
    public Class<Reader> taskClass() {
        return Reader.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int tasksMax) {
        return List.of(settings);
    }

    @Override
    public void stop() {}

    public static final class Reader extends SourceTask {
        private static final int LINES_PER_POLL = 50;
        /** The pause at the end of the file. */
        private static final long PAUSE_MS = 10;

        private Map<String, String> partition;
        private String topic;
        private RandomAccessFile file;
        private long position;

        @Override
        public String version() {
            return "1";
        }

        @Override
        public void start(Map<String, String> settings) {
            partition = Map.of("file", settings.get("file"));
            topic = settings.get("topic");
            Map<String, Object> offset = context.offsetStorageReader().offset(partition);
            position = offset == null ? 0 : (Long) offset.get("position");
            try {
                file = new RandomAccessFile(settings.get("file"), "r");
            } catch (IOException failure) {
                throw new ConnectException(failure);
            }
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            List<SourceRecord> records = new ArrayList<>();
            for (String line; records.size() < LINES_PER_POLL && (line = nextLine()) != null; ) {
                records.add(new SourceRecord(partition, Map.of("position", position), topic, Schema.STRING_SCHEMA, line));
            }
            if (records.isEmpty()) {
                TimeUnit.MILLISECONDS.sleep(PAUSE_MS);
            }
            return records;
        }

        /** Returns null unless the file has another line with its line break. */
        private String nextLine() {
            try {
                file.seek(position);
                String line = file.readLine();
                if (line == null || file.getFilePointer() == position + line.length()) {
                    return null;
                }
                position = file.getFilePointer();
                return line;
            } catch (IOException failure) {
                throw new ConnectException(failure);
            }
        }

        @Override
        public void stop() {
            Utils.closeQuietly(file, "the source file");
        }
    }
}
