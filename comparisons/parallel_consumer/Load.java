import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelConsumerOptions.ProcessingOrder;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The example `consumer_load` with Confluent's parallel consumer. Its argument is `group.id=NAME`. */
public class Load {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"),
            "group.id", arguments[0].split("=")[1],
            "enable.auto.commit", "false",
            "auto.offset.reset", "earliest");
        var options = ParallelConsumerOptions.<String, String>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()))
            .ordering(System.getenv("ORDER").equals("key") ? ProcessingOrder.KEY : ProcessingOrder.UNORDERED)
            .maxConcurrency(Integer.parseInt(System.getenv("CONCURRENCY")))
            .build();
        var processor = ParallelStreamProcessor.createEosStreamProcessor(options);
        processor.subscribe(List.of("orders"));
        processor.poll(context -> {
            try {
                Thread.sleep(10);
            } catch (InterruptedException interrupted) {
                throw new IllegalStateException(interrupted);
            }
            System.out.print(context.getSingleConsumerRecord().partition() + " " + context.offset() + "\n");
        });
    }
}
