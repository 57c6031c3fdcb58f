//! Tells a mistake in the name of a setting from a name that is meant for another program.
//!
//! Files and variables of Kafka have the settings of vendors, plugins and older versions, which the server
//! ignores. It must not ignore `log.retention.days=90`, because it would then delete records after a week. An
//! unknown name counts as a mistake if it differs from a known one in one of these ways:
//!
//! | difference | example | known name |
//! | --- | --- | --- |
//! | one or two letters | `offset.retention.minutes` | `offsets.retention.minutes` |
//! | the unit | `log.retention.days` | `log.retention.ms` |
//! | the end of one word | `ssl.client.authentication` | `ssl.client.auth` |
//! | a missing word | `authorizer.class` | `authorizer.class.name` |
//! | one more word, but not before the first | `log.retention.time.ms` | `log.retention.ms` |
//!
//! A unit that Kafka never uses may come on top of any other difference, as in `retention.days`.
//! A word before the first is the prefix of a vendor, as in `confluent.ssl.keystore.location`.

use super::listener_settings::{LISTENER_SETTINGS, PREFIX};
use super::reported::REPORTED_SETTINGS;
use super::settings::BROKER_SETTINGS;
use super::unserved::{UNSERVED_SETTINGS, Unserved};

/// The last words of known names that are units.
const UNITS: [&str; 5] = ["bytes", "hours", "minutes", "ms", "seconds"];
/// Units that no setting of Kafka has, each with one that stands in for it.
const FOREIGN_UNITS: [(&str, &[&str]); 2] = [
    ("ms", &["days", "weeks", "months", "years", "hrs", "mins", "secs", "millis"]),
    ("bytes", &["kb", "mb", "gb"]),
];
/// Two words with this many equal first letters count as forms of one.
const STEM_BYTES: usize = 3;
/// In a name below this length, two other letters make another word.
const SHORT_NAME_BYTES: usize = 12;
/// Names that are near known ones, and that configurations of Kafka have on purpose.
const INTENDED: [&str; 5] =
    ["broker.id.command", "cluster.id", "fetch.message.max.bytes", "fetch.min.bytes", "node.id.command"];

/// The known name that an unknown one was probably meant to be.
pub(super) fn intended_name(unknown: &str) -> Option<&'static str> {
    let name = with_kafkas_unit(unknown.to_lowercase().replace(['_', '-'], "."));
    if INTENDED.contains(&name.as_str()) {
        return None;
    }

    let listener_names = || LISTENER_SETTINGS.iter().map(|setting| setting.name).chain(refused_names());
    if let Some((first_word, scoped)) = name.split_once(".name.")
        && is_spelled_alike(&format!("{first_word}.name."), PREFIX)
    {
        // The names of the listener and the mechanism can have any number of words.
        let mut endings = scoped.match_indices('.').map(|(dot, _)| &scoped[dot + 1..]);
        return endings.find_map(|ending| closest(ending, listener_names()));
    }

    let broker_names = BROKER_SETTINGS.iter().map(|setting| setting.name);
    let reported_names = REPORTED_SETTINGS.iter().map(|setting| setting.name);
    closest(&name, broker_names.chain(reported_names).chain(listener_names()))
}

fn with_kafkas_unit(name: String) -> String {
    let Some((stem, unit)) = name.rsplit_once('.') else { return name };
    match FOREIGN_UNITS.iter().find(|(_, foreign)| foreign.contains(&unit)) {
        Some((known, _)) => format!("{stem}.{known}"),
        None => name,
    }
}

fn refused_names() -> impl Iterator<Item = &'static str> {
    UNSERVED_SETTINGS.iter().filter(|entry| entry.treatment == Unserved::Refused).map(|entry| entry.name)
}

fn closest(name: &str, known_names: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    known_names.filter(|known| is_near(name, known)).min_by_key(|known| strsim::osa_distance(name, known))
}

fn is_near(name: &str, known: &str) -> bool {
    let words: Vec<&str> = name.split('.').collect();
    let known_words: Vec<&str> = known.split('.').collect();
    let has_vendor = words.first() != known_words.first();

    is_spelled_alike(name, known)
        || has_other_unit(name, known)
        || has_other_ending(&words, &known_words)
        || lacks_one_word(&words, &known_words)
        || (!has_vendor && lacks_one_word(&known_words, &words))
}

fn is_spelled_alike(name: &str, known: &str) -> bool {
    let edits_max = if known.len() < SHORT_NAME_BYTES { 1 } else { 2 };
    name.len().abs_diff(known.len()) <= edits_max && strsim::osa_distance(name, known) <= edits_max
}

fn has_other_unit(name: &str, known: &str) -> bool {
    let Some((stem, _)) = name.rsplit_once('.') else { return false };
    let Some((known_stem, unit)) = known.rsplit_once('.') else { return false };
    UNITS.contains(&unit) && is_spelled_alike(stem, known_stem)
}

/// Whether the names differ only in the end of one word. A single word says too little.
fn has_other_ending(words: &[&str], known_words: &[&str]) -> bool {
    if words.len() < 2 || words.len() != known_words.len() {
        return false;
    }
    let different: Vec<_> = words.iter().zip(known_words).filter(|(word, known)| word != known).collect();
    let [(word, known)] = different[..] else { return false };
    known.get(..STEM_BYTES).is_some_and(|stem| word.starts_with(stem))
}

/// Whether `shorter` is `longer` without one of its words. A single word says too little.
fn lacks_one_word(shorter: &[&str], longer: &[&str]) -> bool {
    if shorter.len() < 2 || shorter.len() + 1 != longer.len() {
        return false;
    }
    let common = shorter.iter().zip(longer).take_while(|(word, other)| word == other).count();
    shorter[common..] == longer[common + 1..]
}

#[cfg(test)]
mod tests {
    use super::intended_name;

    #[test]
    fn a_mistake_leads_to_the_name_that_was_meant() {
        for (given, meant) in [
            ("log.retention.days", "log.retention.ms"),
            ("log.retension.hours", "log.retention.hours"),
            ("log.retention.time.ms", "log.retention.ms"),
            ("LOG_RETENTION_MS", "log.retention.ms"),
            ("retention.ms", "log.retention.ms"),
            ("offset.retention.days", "offsets.retention.minutes"),
            ("authorizer.class", "authorizer.class.name"),
            ("authoriser.class.name", "authorizer.class.name"),
            ("retention.days", "log.retention.ms"),
            ("log.retention.in.days", "log.retention.ms"),
            ("log.retain.hours", "log.retention.hours"),
            ("log.cleanup.policies", "log.cleanup.policy"),
            ("log.directory", "log.dir"),
            ("ssl.client.authentication", "ssl.client.auth"),
            ("authorization.class.name", "authorizer.class.name"),
            ("sasl.oauthbearer.expected.aud", "sasl.oauthbearer.expected.audience"),
            ("listeners.name.ssl.ssl.client.auth", "ssl.client.auth"),
            ("super.user", "super.users"),
            ("listener", "listeners"),
            ("create.topic.policy.class", "create.topic.policy.class.name"),
            ("listener.name.inner-1.ssl.client.auht", "ssl.client.auth"),
        ] {
            assert_eq!(intended_name(given), Some(meant), "{given}");
        }
    }

    #[test]
    fn the_names_of_older_brokers_vendors_and_images_are_no_mistakes() {
        let names = "advertised.host.name advertised.port auto.include.jmx.reporter broker.id.generation.enable \
            control.plane.listener.name group.coordinator.new.enable host.name log.message.downconversion.enable \
            log.message.format.version log.message.timestamp.difference.max.ms password.encoder.secret port \
            quota.consumer.default reserved.broker.max.id listener.name.a.max.connections \
            confluent.ssl.keystore.location confluent.license.topic.replication.factor confluent.balancer.enable \
            confluent.support.metrics.enable cruise.control.metrics.topic strimzi.authorization.client.id \
            node.id.command cluster.id kraft.cluster.id enable.kraft create.topics heap.opts home version jmx.port jmx.hostname \
            log4j.loggers log4j.root.loglevel log4j.opts jvm.performance.opts data.dirs client.users \
            client.passwords client.listener.name controller.user controller.password certificate.password \
            tls.type ssl.keystore.filename ssl.keystore.credentials ssl.key.credentials ssl.truststore.filename \
            ssl.truststore.credentials max.request.size max.partition.fetch.bytes fetch.message.max.bytes";
        for name in names.split_whitespace() {
            assert_eq!(intended_name(name), None, "{name}");
        }
    }
}
