import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.BiConsumer;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.storage.internals.log.LogConfig;

/**
 * Lets Kafka's own classes judge values of all settings of brokers and topics, without a broker.
 *
 * <p>Each line of the input has the name of a broker setting that gets unusual values of its type, or NAME=VALUE for one more value. All other
 * broker settings get one usual value. Each line of the output has, separated by tabs: broker or topic; default, valid or invalid; a name; a value.
 */
public final class JudgeSettings {
    private static final Map<String, String> BROKER = Map.of(
            "process.roles", "broker,controller",
            "node.id", "1",
            "listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093",
            "controller.listener.names", "CONTROLLER",
            "controller.quorum.bootstrap.servers", "127.0.0.1:9093");

    public static void main(String[] arguments) throws IOException {
        List<String> asked = new BufferedReader(new InputStreamReader(System.in)).lines().toList();
        for (ConfigDef.ConfigKey key : new TreeMap<>(KafkaConfig.configDef().configKeys()).values()) {
            judge("broker", key, asked.contains(key.name), JudgeSettings::broker);
        }
        for (String line : asked) {
            String[] pair = line.split("=", 2);
            if (pair.length == 2) {
                print("broker", pair[0], pair[1], JudgeSettings::broker);
            }
        }
        for (ConfigDef.ConfigKey key : new TreeMap<>(LogConfig.configDefCopy().configKeys()).values()) {
            if (!key.internalConfig) {
                judge("topic", key, true, (name, value) -> LogConfig.validate(new HashMap<>(Map.of(name, value))));
            }
        }
    }

    private static void broker(String name, String value) {
        Properties properties = new Properties();
        properties.putAll(BROKER);
        properties.put(name, value);
        KafkaConfig.fromProps(properties, false);
    }

    private static void judge(String scope, ConfigDef.ConfigKey key, boolean isThorough, BiConsumer<String, String> check) {
        String usual = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
        Set<String> values = new LinkedHashSet<>();
        if (usual != null) {
            System.out.println(String.join("\t", scope, "default", key.name, usual));
            values.add(usual + " ");
        }
        List<String> unusual = switch (key.type) {
            case BOOLEAN -> List.of("True", "FALSE ", "yes");
            case SHORT, INT -> List.of("3", "-2", "-1", "0", "2147483647");
            case LONG -> List.of("3", "-2", "-1", "0", "9223372036854775807");
            case DOUBLE -> List.of("0", "1", "1.5");
            case CLASS -> List.of("java.lang.Object");
            case LIST, STRING, PASSWORD -> usual == null ? List.of("") : List.of("", usual.toUpperCase(Locale.ROOT));
        };
        if (isThorough || usual == null) {
            values.addAll(isThorough ? unusual : unusual.subList(0, 1));
        }
        values.forEach(value -> print(scope, key.name, value, check));
    }

    private static void print(String scope, String name, String value, BiConsumer<String, String> check) {
        String verdict = "valid";
        try {
            check.accept(name, value);
        } catch (RuntimeException refusal) {
            verdict = "invalid";
        }
        System.out.println(String.join("\t", scope, verdict, name, value));
    }
}
