import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer and a group consumer with default settings. harness/steady.py describes the arguments and the output. */
public final class Steady {
    private static final long PAUSE_MS = 50;

    private Steady() {}

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = new HashMap<>();
        for (String setting : List.of(arguments).subList(0, arguments.length - 2)) {
            String[] parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        settings.put("bootstrap.servers", arguments[arguments.length - 2]);
        String topic = arguments[arguments.length - 1];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        new Thread(() -> consume(settings, topic)).start();
        produce(settings, topic);
    }

    private static void produce(Map<String, Object> settings, String topic) throws InterruptedException {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            while (true) {
                String value = Long.toString(System.currentTimeMillis());
                producer.send(
                        new ProducerRecord<>(topic, value),
                        (written, error) -> System.out.println(error == null ? "produced " + value : "failed " + error));
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    private static void consume(Map<String, Object> common, String topic) {
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    System.out.println("revoked " + partitions);
                }
            });
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("consumed " + record.value()));
            }
        }
    }
}
