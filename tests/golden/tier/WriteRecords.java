import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.types.Field;
import org.apache.kafka.common.protocol.types.RawTaggedField;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.server.log.remote.metadata.storage.RemoteLogMetadataTopicPartitioner;
import org.apache.kafka.server.log.remote.metadata.storage.RemoteLogSegmentMetadataSnapshot;
import org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde;
import org.apache.kafka.server.log.remote.storage.RemoteLogMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentId;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata.CustomMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadataUpdate;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentState;
import org.apache.kafka.server.log.remote.storage.RemotePartitionDeleteMetadata;
import org.apache.kafka.server.log.remote.storage.RemotePartitionDeleteState;

/**
 * Lets Kafka write the values of __remote_log_metadata, and choose their partitions.
 *
 * <p>java -cp "$KAFKA_LIBS/*" WriteRecords.java > records.txt
 */
public class WriteRecords {
    public static void main(String[] arguments) {
        var topic = new Uuid(0xF123456789ABCDEFL, 0x8EDCBA9876543210L);
        var partition = new TopicIdPartition(topic, 3, "orders");
        var id = new RemoteLogSegmentId(partition, new Uuid(0, 77));
        var epochs = Map.of(2, 100L, 5, 150L);
        var started = RemoteLogSegmentState.COPY_SEGMENT_STARTED;
        var plain = new RemoteLogSegmentMetadata(id, 100, 199, 1000, 4, 2000, 4096, epochs, false);
        print("kafka", plain);
        for (int code = 0; code < 3; code++) {
            print("origin-" + code,
                new RemoteLogSegmentMetadata(id, 100, 199, 1000, 4, 2000, 4096, origin(code), started, epochs, true));
        }
        for (byte state = 1; state < 4; state++) {
            print("update-" + state,
                new RemoteLogSegmentMetadataUpdate(id, 3000, origin(0), RemoteLogSegmentState.forId(state), 6));
        }
        print("partition-deleted",
            new RemotePartitionDeleteMetadata(partition, RemotePartitionDeleteState.DELETE_PARTITION_FINISHED, 1, 6));
        print("snapshot", RemoteLogSegmentMetadataSnapshot.create(plain));
        var partitioner = new RemoteLogMetadataTopicPartitioner(50);
        var chosen = new byte[32];
        for (int index = 0; index < chosen.length; index++) {
            chosen[index] = (byte) partitioner.metadataPartition(new TopicIdPartition(topic, index, "orders"));
        }
        System.out.println("partitions " + HexFormat.of().formatHex(chosen));
    }

    /** The custom metadata of Pollux. Aiven's plugin reads it with this class, and knows other tags. */
    static Optional<CustomMetadata> origin(int code) {
        var schema = TaggedFields.of(0, new Field("remote_size", Type.VARLONG));
        var fields = new TreeMap<Integer, Object>(Map.of(20556, new RawTaggedField(20556, new byte[] {(byte) code})));
        var bytes = ByteBuffer.allocate(schema.sizeOf(fields));
        schema.write(bytes, fields);
        if (!schema.read(bytes.flip()).equals(fields)) {
            throw new IllegalStateException("Kafka does not read the unknown tag back");
        }
        return Optional.of(new CustomMetadata(bytes.array()));
    }

    static void print(String name, RemoteLogMetadata record) {
        System.out.println(name + " " + HexFormat.of().formatHex(new RemoteLogMetadataSerde().serialize(record)));
    }
}
