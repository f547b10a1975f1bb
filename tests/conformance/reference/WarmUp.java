import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

/**
 * Uses a broker and the clients of Kafka once, so that the JVM can archive their classes.
 * The only argument is an empty folder.
 */
public final class WarmUp {
    private static final String TOPIC = "warm-up";
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    private WarmUp() {}

    public static void main(String[] words) throws Exception {
        String broker;
        String controller;
        InetAddress loopback = InetAddress.getByName("127.0.0.1");
        try (ServerSocket one = new ServerSocket(0, 1, loopback); ServerSocket two = new ServerSocket(0, 1, loopback)) {
            broker = "127.0.0.1:" + one.getLocalPort();
            controller = "127.0.0.1:" + two.getLocalPort();
        }
        KafkaRaftServer server = formatted(Path.of(words[0]), broker, controller);
        try {
            server.startup();
            produce(broker);
            consume(broker, "classic");
            consume(broker, "consumer");
            try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", broker))) {
                admin.describeTopics(List.of(TOPIC)).allTopicNames().get();
            }
        } finally {
            server.shutdown();
        }
    }

    private static KafkaRaftServer formatted(Path folder, String broker, String controller) throws Exception {
        List<String> settings = List.of(
            "process.roles=broker,controller",
            "node.id=1",
            "controller.listener.names=CONTROLLER",
            "controller.quorum.bootstrap.servers=" + controller,
            "listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller,
            "log.dirs=" + folder.resolve("data"),
            "group.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=1",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.min.isr=1",
            "transaction.state.log.num.partitions=1",
            "transaction.state.log.replication.factor=1");
        String file = Files.write(folder.resolve("server.properties"), settings).toString();
        StorageTool.execute(new String[] {"format", "--standalone", "-t", "warm-up", "-c", file}, System.out);
        return new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file)), Time.SYSTEM);
    }

    private static void produce(String broker) {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker, "transactional.id", TOPIC);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(TOPIC, "key", "value"));
            producer.commitTransaction();
        }
    }

    private static void consume(String broker, String protocol) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", broker,
            "group.id", protocol,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            consumer.poll(PATIENCE);
        }
    }
}
