import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import milepost.MilepostServer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The one test for all consumers of `Consumers.java`. It knows nothing of their mistakes, and causes no fault. The arguments are the name
 * of a consumer and the number of partitions.
 */
final class Billing {
    private static final int ORDERS = 60;
    private static final long WORK_NANOS = 50_000_000;

    private static void billOrders(MilepostServer kafka, String name) {
        Map<String, Object> address = Map.of("bootstrap.servers", kafka.getBootstrapServers());
        try (var producer = new KafkaProducer<>(address, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < ORDERS; number++) {
                producer.send(new ProducerRecord<>("orders", String.valueOf(number), "order " + number));
            }
        }
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", kafka.getBootstrapServers(),
                "max.poll.interval.ms", 2000,
                "session.timeout.ms", 2000,
                "heartbeat.interval.ms", 100,
                "fetch.max.wait.ms", 50);
        new Consumers(settings, order -> {
            LockSupport.parkNanos(WORK_NANOS);
            kafka.processed("billing", order.topic(), order.partition(), order.offset());
        }, () -> kafka.verdict().finished()).run(name);
    }

    public static void main(String[] arguments) {
        var sweep = new MilepostServer(Map.of("num.partitions", arguments[1]));
        var report = sweep.eachFault(kafka -> billOrders(kafka, arguments[0]));
        System.out.println(report.text());
        System.exit(report.passed() ? 0 : 5);
    }
}
