import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.consumer.ConsumerIterator;
import kafka.javaapi.consumer.ConsumerConnector;
import kafka.server.KafkaServerStartable;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * ZooKeeper and Kafka 1.1.1, which lives below /kafka, with their clients. The arguments are a folder and the two ports.
 *
 * <p>It answers each line of standard input with one line; see {@link #run}.
 */
@SuppressWarnings("deprecation")
public final class Old {
    private final String zookeeper;
    private final String broker;
    private ConsumerConnector joined;

    private Old(String zookeeper, String broker) {
        this.zookeeper = zookeeper;
        this.broker = broker;
    }

    public static void main(String[] arguments) {
        try {
            Path folder = Path.of(arguments[0]);
            Old old = new Old("127.0.0.1:" + arguments[1] + "/kafka", "127.0.0.1:" + arguments[2]);
            startZooKeeper(folder, Integer.parseInt(arguments[1]));
            KafkaServerStartable.fromProps(properties(
                    "zookeeper.connect=" + old.zookeeper, "zookeeper.session.timeout.ms=170000", "zookeeper.connection.timeout.ms=170000",
                    "listeners=PLAINTEXT://" + old.broker, "log.dirs=" + folder.resolve("kafka"), "log.cleaner.enable=false",
                    "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")).startup();
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                System.out.println(String.join(" ", old.run(line.split(" "))));
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }

    private static void startZooKeeper(Path folder, int port) throws Exception {
        String login = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ops=\"sasl-secret\"; };";
        System.setProperty("java.security.auth.login.config", Files.writeString(folder.resolve("jaas.conf"), login).toString());
        System.setProperty("zookeeper.authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
        // In its default mode, this version offers no DIGEST-MD5.
        System.setProperty("zookeeper.fips-mode", "false");
        System.setProperty("zookeeper.sasl.client", "false");
        System.setProperty("zookeeper.forceSync", "no");
        ZooKeeperServer server = new ZooKeeperServer(folder.resolve("zookeeper").toFile(), folder.resolve("zookeeper").toFile(), 10_000);
        ServerCnxnFactory.createFactory(new java.net.InetSocketAddress("127.0.0.1", port), 100).startup(server);
    }

    private List<String> run(String[] words) throws Exception {
        List<String> records = new ArrayList<>();
        switch (words[0]) {
            // TOPIC FIRST LAST
            case "produce" -> {
                try (var producer = new KafkaProducer<>(properties("bootstrap.servers=" + broker), new StringSerializer(), new StringSerializer())) {
                    for (int number = Integer.parseInt(words[2]); number <= Integer.parseInt(words[3]); number++) {
                        producer.send(new ProducerRecord<>(words[1], Integer.toString(number))).get();
                    }
                }
            }
            // TOPIC OFFSET
            case "delete" -> {
                try (AdminClient admin = AdminClient.create(properties("bootstrap.servers=" + broker))) {
                    admin.deleteRecords(Map.of(new TopicPartition(words[1], 0), RecordsToDelete.beforeOffset(Long.parseLong(words[2])))).all().get();
                }
            }
            // TOPIC GROUP COUNT: the Scala consumer reads, commits, and stays until "leave".
            case "join" -> {
                joined = kafka.consumer.Consumer.createJavaConsumerConnector(new kafka.consumer.ConsumerConfig(properties(
                        "zookeeper.connect=" + zookeeper, "zookeeper.session.timeout.ms=170000", "group.id=" + words[2], "consumer.id=old",
                        "auto.offset.reset=smallest", "auto.commit.enable=false")));
                ConsumerIterator<byte[], byte[]> stream = joined.createMessageStreams(Map.of(words[1], 1)).get(words[1]).get(0).iterator();
                while (records.size() < Integer.parseInt(words[3])) {
                    records.add(new String(stream.next().message(), StandardCharsets.UTF_8));
                }
                joined.commitOffsets();
            }
            case "leave" -> joined.shutdown();
            // TOPIC GROUP COUNT: the Java consumer, which keeps its offsets in Kafka.
            case "read" -> {
                Properties settings = properties("bootstrap.servers=" + broker, "group.id=" + words[2], "max.poll.records=1");
                try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                    consumer.subscribe(List.of(words[1]));
                    while (records.size() < Integer.parseInt(words[3])) {
                        consumer.poll(100).forEach(record -> records.add(record.value()));
                    }
                }
            }
            // PATH SCHEME ID: only this id may use the node.
            case "protect" -> {
                ZooKeeper client = new ZooKeeper(zookeeper, 170_000, event -> { });
                client.setACL(words[1], new ArrayList<>(Collections.singleton(new ACL(ZooDefs.Perms.ALL, new Id(words[2], words[3])))), -1);
                client.close();
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return records;
    }

    private static Properties properties(String... pairs) {
        Properties properties = new Properties();
        for (String pair : pairs) {
            properties.setProperty(pair.substring(0, pair.indexOf('=')), pair.substring(pair.indexOf('=') + 1));
        }
        return properties;
    }
}
