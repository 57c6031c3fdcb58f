//! Finds settings that were probably meant for the connection, but have no effect on it.

use std::ops::RangeInclusive;

use super::Properties;
use super::client::BROKERS;
use crate::{Code, Remark};

/// Applications call their brokers by one of these words, alone or followed by one of [`ADDRESS_WORDS`].
const CLUSTER_WORDS: [&str; 3] = ["bootstrap", "broker", "kafka"];
const ADDRESS_WORDS: [&str; 11] = [
    "addr",
    "address",
    "addresses",
    "controller",
    "endpoint",
    "host",
    "list",
    "seed",
    "server",
    "uri",
    "url",
];
/// Words by which a name or the scheme of a URL shows a broker that is not Kafka's.
const OTHER_SYSTEMS: [&str; 13] = [
    "activemq", "amqp", "artemis", "celery", "http", "jms", "mqtt", "nats", "pulsar", "rabbit", "redis",
    "sqs", "stomp",
];
/// Words in the names of services that run beside Kafka.
const NEIGHBOURS: [&str; 7] = ["jmx", "metrics", "prometheus", "proxy", "registry", "zk", "zookeeper"];
/// The usual ports of Kafka's listeners.
const KAFKA_PORTS: RangeInclusive<u16> = 9092..=9098;
/// The names of each setting about security; the first is the usual one.
const SECURITY_KEYS: [&[&str]; 3] =
    [&["security.protocol"], &["sasl.jaas.config", "sasl.username"], &["sasl.mechanism", "sasl.mechanisms"]];
/// The most wrong letters in a mistyped name.
const TYPOS_MAX: usize = 2;

/// Returns the name under which the settings have their brokers, if milepost does not read it.
pub(crate) fn unread_brokers_key(settings: &Properties) -> Option<&str> {
    if BROKERS.iter().any(|name| settings.contains_key(*name)) {
        return None;
    }
    let found = settings.iter().filter(|(name, value)| {
        let has_brokers = (means_brokers(name) && may_be_address(value)) || has_kafka_address(name, value);
        has_brokers && !is_log_level(name) && !is_other_system(name, value)
    });
    // In YAML, a heading such as `kafka:` has no value, and the name below it says more. The dash before
    // the item of a list says least.
    let (name, _) = found.min_by_key(|(name, value)| (*name == "-", value.is_empty()))?;
    Some(name)
}

/// Whether the value is a host with a port, and the port or any part of the name suggests Kafka.
fn has_kafka_address(name: &str, value: &str) -> bool {
    let first = value.split(',').next().unwrap_or_default();
    let address = first.trim_end_matches(['"', '\'', ']', '}', ' ']);
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    let Ok(port) = port.parse::<u16>() else { return false };

    // The number in `${TIMEOUT:3000}` is a default.
    let is_default = host.starts_with("${") && !host.contains([':', '}']);
    let is_url = host.contains("http://") || host.contains("https://");
    let name = letters(name);
    if is_default || is_url || NEIGHBOURS.iter().any(|word| name.contains(word)) {
        return false;
    }
    KAFKA_PORTS.contains(&port)
        || name.ends_with("listeners")
        || CLUSTER_WORDS.iter().any(|word| name.contains(word))
}

/// Whether a name is like `spring.kafka.bootstrap-servers`, `KAFKA_BROKERS` or `kafka.bootstrapAddress`.
fn means_brokers(name: &str) -> bool {
    let name = letters(name);
    // An application's own key may go on with the name of a cluster.
    if name.contains("bootstrapserver") || is_near(&name, BROKERS[0]) {
        return true;
    }
    let before_address = ADDRESS_WORDS.iter().find_map(|word| strip_last_word(&name, word)).unwrap_or(&name);
    CLUSTER_WORDS.iter().any(|word| strip_last_word(before_address, word).is_some())
}

/// Removes a word or its plural from the end of a name.
fn strip_last_word<'a>(name: &'a str, word: &str) -> Option<&'a str> {
    name.strip_suffix(word).or_else(|| name.strip_suffix('s')?.strip_suffix(word))
}

/// Whether a name is that of a logger, whose value may be a placeholder.
fn is_log_level(name: &str) -> bool {
    let name = letters(name);
    let has_prefix = ["logginglevel", "logjlogger"].iter().any(|prefix| name.starts_with(prefix));
    has_prefix || name.ends_with("orgapachekafka") || name.ends_with("orgspringframeworkkafka")
}

/// Whether a setting has the broker of another system, as in `BROKER_URL=redis://cache`.
fn is_other_system(name: &str, value: &str) -> bool {
    let scheme = letters(value.split_once("://").map_or("", |(scheme, _)| scheme));
    let text = format!("{name} {scheme}").to_ascii_lowercase();
    if text.contains("kafka") || text.contains("bootstrap") {
        return false;
    }
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
    let names_other = words.any(|word| OTHER_SYSTEMS.iter().any(|system| word.starts_with(system)));
    names_other || scheme.ends_with("tcp") || OTHER_SYSTEMS.iter().any(|system| scheme.ends_with(system))
}

/// Rules out counts, switches and log levels, as in `logging.level.org.apache.kafka=WARN`.
fn may_be_address(value: &str) -> bool {
    const NO_HOSTS: [&str; 9] = ["true", "false", "off", "fatal", "error", "warn", "info", "debug", "trace"];
    let first = value.split(',').next().unwrap_or_default();
    first.parse::<i64>().is_err() && !NO_HOSTS.iter().any(|word| first.eq_ignore_ascii_case(word))
}

/// Returns a warning for each setting about security that is missing while one with a similar name is there.
pub(crate) fn unread_security(settings: &Properties) -> Vec<Remark> {
    let mut warnings = Vec::new();
    for names in SECURITY_KEYS {
        if names.iter().any(|name| settings.contains_key(*name)) {
            continue;
        }
        if let Some(found) = settings.keys().find(|found| is_near(found, names[0])) {
            let message = format!("milepost ignores the setting {found}");
            warnings.push(Remark::manual(Code::NearSetting, message, format!("name it {}", names[0])));
        }
    }
    warnings
}

/// Whether the name `found` was probably meant to be `key`. It may have typos, and frameworks add a prefix
/// and join the words in other ways, as in `KAFKA_SECURITY_PROTOCOL`.
fn is_near(found: &str, key: &str) -> bool {
    let found = letters(found);
    let key = letters(key);
    found.ends_with(&key) || strsim::levenshtein(&found, &key) <= TYPOS_MAX
}

fn letters(name: &str) -> String {
    name.replace(|letter: char| !letter.is_ascii_alphabetic(), "").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::super::properties::parse;
    use super::*;

    fn unread_key(text: &str) -> Option<String> {
        unread_brokers_key(&parse(text).unwrap()).map(str::to_owned)
    }

    #[test]
    fn the_keys_of_frameworks_for_brokers_are_found() {
        for name in [
            "spring.kafka.bootstrap-servers",
            "spring.kafka.bootstrap-servers[0]",
            "spring.kafka.properties.bootstrap.servers",
            "spring.cloud.stream.kafka.binder.brokers",
            "%prod.kafka.bootstrap.servers",
            "consumer.override.bootstrap.servers",
            "kafka.bootstrap.servers.eu",
            "kafka.bootstrapAddress",
            "kafka.hosts",
            "KAFKA_BOOTSTRAP_SERVERS",
            "KAFKA_BROKER",
            "KAFKA_URL",
            "metadata.brokers.list",
            "bootsrap.servers",
            "Bootstrap.Servers",
        ] {
            assert_eq!(unread_key(&format!("acks=all\n{name}=b:9092")).as_deref(), Some(name));
        }
        for (text, name) in [
            ("spring:\n  kafka:\n    bootstrap-servers:\n      - b:9092", "bootstrap-servers"),
            ("kafka:\n  bootstrap:\n    servers: b:9092", "servers"),
            ("kafka:\n  seed_brokers: [b]", "seed_brokers"),
            ("export KAFKA_BROKERS=b:1\nexport TOPIC=t\nclient.id=x", "export KAFKA_BROKERS"),
            ("KAFKA_BROKERS_SASL=\"b:1,c:1\"", "KAFKA_BROKERS_SASL"),
            ("kafka.nodes=${NODES:b:1}", "kafka.nodes"),
            ("listeners=PLAINTEXT://b:1", "listeners"),
            ("events.target=b:9092", "events.target"),
            ("BROKERS=SASL_SSL://b:9092", "BROKERS"),
            ("KAFKA_URL=tcp://b:9092", "KAFKA_URL"),
            ("CELERY_BROKER_URL=confluentkafka://b:9092", "CELERY_BROKER_URL"),
            ("{\n  \"bootstrap.servers\": \"b:9092\"\n}", "\"bootstrap.servers\""),
        ] {
            assert_eq!(unread_key(text).as_deref(), Some(name));
        }
    }

    #[test]
    fn other_settings_are_not_taken_for_brokers() {
        for text in [
            "bootstrap.servers=a:1\nproducer.bootstrap.servers=b:1",
            "metadata.broker.list=a:1\nkafka.brokers=b:1",
            "broker.address.family=v4\nbroker.version.fallback=0.10\ntest.mock.num.brokers=3",
            "security.inter.broker.protocol=SSL\ninter.broker.listener.name=A",
            "schema.registry.url=http://r:8081\nsasl.oauthbearer.token.endpoint.url=https://t",
            "logging.level.org.apache.kafka=WARN\nlog4j.logger.kafka=INFO, stdout",
            "logging.level.kafka=${LEVEL:WARN}\nlog4j.logger.kafka=ALL\norg.apache.kafka: 'WARN'",
            "spring.activemq.broker-url=ssl://a:61617\nmqtt.broker=m:1883\nbroker-url: tcp://a:61616",
            "kafka.zookeeper.connect=z:2181\nkafka.rest=http://r:8082\ndb=d:5432\nkafka.wait=${WAIT:3000}",
            "CELERY_BROKER_URL=redis://r\nBROKER_URL=amqps://r\napp.broker=${URL:redis://r}",
        ] {
            assert_eq!(unread_key(text), None, "{text}");
        }
    }

    #[test]
    fn a_similar_name_counts_only_without_the_right_one() {
        let count = |text: &str| unread_security(&parse(text).unwrap()).len();
        assert_eq!(count("security_protocol=SSL"), 1);
        assert_eq!(count("security.protocol=SSL\nproducer.security.protocol=SSL\nsasl.mechanisms=PLAIN"), 0);
    }
}
