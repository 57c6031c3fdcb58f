import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;

/**
 * Consumers whose handler is a request to the story (stories/test_live_claims.py).
 *
 * <p>Arguments: KIND BOOTSTRAP GROUP CLIENT_ID HANDLER_URL BATCH. The kinds are "spring" and "transactions"; Connect runs the sink.
 */
public class Busy {
    public static void main(String[] arguments) throws InterruptedException {
        String bootstrap = arguments[1], group = arguments[2], id = arguments[3], handler = arguments[4] + "/" + id;
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap, "group.id", group, "client.id", id, "max.poll.records", arguments[5],
            "auto.offset.reset", "earliest", "enable.auto.commit", false, "heartbeat.interval.ms", 500,
            "isolation.level", "read_committed",
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class);
        if (arguments[0].equals("spring")) {
            var properties = new ContainerProperties(group);
            properties.setMessageListener((MessageListener<String, String>) record -> handle(handler, record.value()));
            new KafkaMessageListenerContainer<>(new DefaultKafkaConsumerFactory<String, String>(settings), properties).start();
        } else {
            transform(settings, bootstrap, group, handler);
        }
    }

    static void handle(String handler, Object value) {
        try {
            URI.create(handler + "/" + Long.parseLong(value.toString())).toURL().openStream().close();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Copies each batch to the topic GROUP-out in one transaction. After a failure it goes back to the committed offsets. */
    static void transform(Map<String, Object> settings, String bootstrap, String group, String handler) throws InterruptedException {
        Map<String, Object> writing = Map.of(
            "bootstrap.servers", bootstrap, "transactional.id", group + "-loop", "transaction.timeout.ms", 300_000);
        try (var consumer = new KafkaConsumer<String, String>(settings);
             var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of(group));
            while (true) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                try {
                    for (var record : records) {
                        handle(handler, record.value());
                        producer.send(new ProducerRecord<>(group + "-out", record.value()));
                    }
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                } catch (NumberFormatException | CommitFailedException error) {
                    System.err.println(error);
                    producer.abortTransaction();
                    var committed = consumer.committed(consumer.assignment());
                    committed.forEach((one, offset) -> consumer.seek(one, offset == null ? 0 : offset.offset()));
                    Thread.sleep(200);
                }
            }
        }
    }

    public static class Sink extends SinkConnector {
        private Map<String, String> settings;

        @Override public void start(Map<String, String> given) { settings = given; }
        @Override public Class<? extends Task> taskClass() { return Work.class; }
        @Override public List<Map<String, String>> taskConfigs(int count) { return List.of(settings); }
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }

    public static class Work extends SinkTask {
        private String handler;

        @Override public void start(Map<String, String> settings) { handler = settings.get("handler"); }
        @Override public void put(Collection<SinkRecord> records) { records.forEach(record -> handle(handler, record.value())); }
        @Override public String version() { return "1"; }
        @Override public void stop() {}
    }
}
