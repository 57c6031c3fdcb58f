//! Reads settings from a TOML file, the environment and the command line. Later sources override earlier ones.
//!
//! Placeholders are resolved at the end, because any source may declare their providers. Changes that clients send never come here.

use std::collections::BTreeMap;
use std::path::Path;

use milepost_settings::{PROVIDERS, Providers, has_placeholder, is_provider_setting};

use super::error::{ConfigError, HIDDEN};
use super::kind::Kind;
use super::listener_settings::{LISTENER_SETTINGS, PREFIX, scoped_name};
use super::lookup::broker_setting;
use super::memory;
use super::reported::{Given, ReportedSetting, reported_setting};
use super::setting::Setting;
use super::settings::BROKER_SETTINGS;
use super::typed::BrokerSettings;
use super::unserved::{UNSERVED_SETTINGS, Unserved, unserved};
use super::value::{Source, Values};

/// The prefix of environment variables that set a setting.
const ENVIRONMENT_PREFIX: &str = "MILEPOST_";
/// The prefix in Kafka's container images.
const KAFKA_PREFIX: &str = "KAFKA_";

/// Gathers values from all sources.
#[derive(Debug, Default)]
pub struct Loader {
    values: Values,
    /// Values that follow from other settings, in the order of those settings' names.
    indirect: BTreeMap<(&'static str, Source), (&'static Setting, String)>,
    /// The settings of single providers, and their sources.
    of_providers: BTreeMap<String, (String, Source)>,
    /// Reported settings whose values have placeholders, with the value and the place.
    unresolved: BTreeMap<(&'static str, Source), (&'static ReportedSetting, String, String)>,
    /// Settings that were given and have no effect, for people.
    notices: Vec<String>,
}

impl Loader {
    /// Reads a TOML file: keys as Kafka spells them (`group.max.size = 100`), or nested tables of them.
    ///
    /// # Errors
    /// [`ConfigError`] when it cannot be read, is no TOML, or says something unknown.
    pub fn file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let fail = |why: String| ConfigError::File { path: path.display().to_string(), why };
        let text = crate::input::read_text(path, crate::input::FILE_BYTES_MAX)
            .map_err(|error| fail(error.to_string()))?;
        let table: toml::Table = text.parse().map_err(|error: toml::de::Error| {
            // The error as a whole quotes the line, which can contain a password.
            let line = text[..error.span().map_or(0, |span| span.start)].lines().count().max(1);
            fail(format!("line {line}: {}", error.message()))
        })?;
        let mut pairs = Vec::new();
        flatten(String::new(), &toml::Value::Table(table), &mut pairs);
        for (name, value) in pairs {
            self.set(&name, value, Source::File, &format!("in {}", path.display()))?;
        }
        Ok(())
    }

    /// Takes the settings in the file of a Kafka broker (`server.properties`). As in Kafka, unknown ones have no effect.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or one that requires something that this server does not support.
    pub fn properties(
        &mut self,
        path: &Path,
        pairs: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let place = format!("in {}", path.display());
        for (name, value) in pairs {
            match self.set(&name, value, Source::File, &place) {
                Err(unknown @ ConfigError::Unknown { .. }) => {
                    self.notices.push(format!("ignoring {unknown}"));
                }
                result => result?,
            }
        }
        Ok(())
    }

    /// Takes `MILEPOST_GROUP_MAX_SIZE=100` and the like from the environment given.
    ///
    /// # Errors
    /// [`ConfigError`] when a variable with our prefix names no setting.
    pub fn environment(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        for (variable, value) in variables {
            let Some(rest) = variable.strip_prefix(ENVIRONMENT_PREFIX) else { continue };
            let name = rest.to_ascii_lowercase().replace('_', ".");
            self.set(
                &name,
                value,
                Source::Environment,
                &format!("from the environment variable {variable}"),
            )?;
        }
        Ok(())
    }

    /// Takes the variables that Kafka's container images read: `KAFKA_GROUP_MAX_SIZE=100` and the like. All variables that name no
    /// setting are ignored, with one notice: the images have others, such as `KAFKA_HEAP_OPTS`.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or one that requires something that this server does not support.
    pub fn kafka_environment(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let mut ignored = Vec::new();
        for (variable, value) in variables {
            let Some(rest) = variable.strip_prefix(KAFKA_PREFIX) else { continue };
            let place = format!("from the environment variable {variable}");
            match self.set(&kafka_name(rest), value, Source::Environment, &place) {
                Err(ConfigError::Unknown { .. }) => ignored.push(variable),
                result => result?,
            }
        }
        if !ignored.is_empty() {
            ignored.sort();
            self.notices.push(format!("ignoring variables that name no setting: {}", ignored.join(", ")));
        }
        Ok(())
    }

    /// Takes one `key=value` of the command line.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn flag(&mut self, said: &str) -> Result<(), ConfigError> {
        let (name, value) =
            said.split_once('=').ok_or_else(|| ConfigError::NotAPair { said: said.to_owned() })?;
        self.set(name.trim(), value.trim().to_owned(), Source::Flag, "on the command line")
    }

    /// Reads how much memory the machine or the container has. Without this call, the server has no ceiling unless one is set.
    pub fn machine(&mut self) {
        // Which of the files exist depends on the system.
        self.values.machine_bytes = memory::machine_bytes(|path| std::fs::read_to_string(path).ok());
    }

    /// The settings in force.
    ///
    /// # Errors
    /// [`ConfigError`] where values contradict each other, or a placeholder has no valid value.
    pub fn finish(mut self) -> Result<BrokerSettings, ConfigError> {
        let of_single = self.of_providers.iter().map(|(name, (value, _))| (name.as_str(), value.as_str()));
        let names = (PROVIDERS, self.values.get(broker_setting(PROVIDERS)).0);
        let mut providers = Providers::new(of_single.chain([names]));
        let settings = self.resolve(&mut providers).and_then(|()| {
            self.values.providers = providers.clone();
            self.into_settings()
        });
        settings.map_err(|error| match error {
            ConfigError::Value { name, value, why } => {
                ConfigError::Value { name, value: providers.hide(&value), why: providers.hide(&why) }
            }
            other => other,
        })
    }

    /// Resolves and checks the values that have placeholders.
    fn resolve(&mut self, providers: &mut Providers) -> Result<(), ConfigError> {
        let mut resolve = |name: &str, text: &str| {
            providers.resolve(text).map_err(|why| ConfigError::Placeholder { name: name.to_owned(), why })
        };
        self.values.resolve(|bare_name, scope, text| {
            let name = scoped_name(scope, bare_name);
            let value = resolve(&name, text)?;
            let setting = find(scope, bare_name).expect("only known settings have values");
            check(&name, setting, &value).map(|()| value)
        })?;
        for ((name, source), (reported, text, place)) in std::mem::take(&mut self.unresolved) {
            self.set_reported(reported, &resolve(name, &text)?, source, &place)?;
        }
        Ok(())
    }

    fn into_settings(mut self) -> Result<BrokerSettings, ConfigError> {
        // In reverse order, log.retention.minutes comes before log.retention.hours, and Kafka prefers it.
        for ((_, source), (setting, value)) in self.indirect.into_iter().rev() {
            self.values.set_indirectly(setting, value, source);
        }
        let mut settings = BrokerSettings::from_values(self.values)?;
        self.notices.append(&mut settings.notices);
        settings.notices = self.notices;
        Ok(settings)
    }

    fn set(&mut self, name: &str, value: String, source: Source, place: &str) -> Result<(), ConfigError> {
        if is_provider_setting(name) {
            if self.of_providers.get(name).is_none_or(|(_, other)| *other <= source) {
                self.of_providers.insert(name.to_owned(), (value, source));
            }
            return Ok(());
        }
        let (scope, bare_name) = split_scope(name);
        if let Some(entry) = unserved(bare_name) {
            let (name, place) = (name.to_owned(), place.to_owned());
            return match entry.treatment {
                Unserved::Refused => Err(ConfigError::Refused { name, place, why: entry.why }),
                Unserved::WithoutEffect => {
                    self.notices.push(format!("{name} ({place}) has no effect: {}", entry.why));
                    Ok(())
                }
            };
        }
        if let Some(reported) = reported_setting(name) {
            if has_placeholder(&value) {
                self.unresolved.insert((reported.name, source), (reported, value, place.to_owned()));
                return Ok(());
            }
            self.unresolved.remove(&(reported.name, source));
            return self.set_reported(reported, &value, source, place);
        }
        let setting = find(scope, bare_name).ok_or_else(|| ConfigError::Unknown {
            name: name.to_owned(),
            place: place.to_owned(),
            nearest: nearest(name),
        })?;
        if !has_placeholder(&value) {
            check(name, setting, &value)?;
        }
        self.values.set(setting, scope, value, source);
        Ok(())
    }

    fn set_reported(
        &mut self,
        reported: &'static ReportedSetting,
        value: &str,
        source: Source,
        place: &str,
    ) -> Result<(), ConfigError> {
        let name = reported.name;
        let refuse = |why| ConfigError::Value { name: name.to_owned(), value: value.to_owned(), why };
        match reported.given(value).map_err(refuse)? {
            Given::Sets(other, value) => {
                let setting = broker_setting(other);
                check(name, setting, &value)?;
                self.indirect.insert((name, source), (setting, value));
            }
            Given::WithoutEffect(why) => self.notices.push(format!("{name} ({place}) has no effect: {why}")),
        }
        Ok(())
    }
}

/// The name of a setting after `KAFKA_`. There, two underscores stand for one, and three for a dash.
fn kafka_name(variable: &str) -> String {
    let name = variable.to_ascii_lowercase();
    name.replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_")
}

/// Checks the value of a setting. `name` is the one that was given.
fn check(name: &str, setting: &Setting, value: &str) -> Result<(), ConfigError> {
    let shown = if setting.kind == Kind::Password { HIDDEN } else { value };
    let refuse = |why| ConfigError::Value { name: name.to_owned(), value: shown.to_owned(), why };
    setting.kind.check(value).map_err(refuse)
}

/// The listener and mechanism of `listener.name.external.plain.sasl.jaas.config`, and the name of the setting. The first is empty for
/// other names.
fn split_scope(name: &str) -> (&str, &str) {
    let Some(rest) = name.strip_prefix(PREFIX) else { return ("", name) };
    let names = LISTENER_SETTINGS.iter().map(|setting| setting.name);
    let names = names.chain(UNSERVED_SETTINGS.iter().map(|entry| entry.name));
    let scopes = names.filter_map(|name| rest.strip_suffix(name)?.strip_suffix('.'));
    // The shortest scope has the longest name of a setting behind it.
    match scopes.min_by_key(|scope| scope.len()).filter(|scope| !scope.is_empty()) {
        Some(scope) => (scope, &rest[scope.len() + 1..]),
        None => ("", name),
    }
}

fn find(scope: &str, name: &str) -> Option<&'static Setting> {
    let for_all = BROKER_SETTINGS.iter().filter(|_| scope.is_empty());
    for_all.chain(LISTENER_SETTINGS).find(|setting| setting.name == name)
}

/// The known name that reads most like `name`, if any comes near.
fn nearest(name: &str) -> Option<&'static str> {
    const SIMILAR_ENOUGH: f64 = 0.75;
    BROKER_SETTINGS
        .iter()
        .chain(LISTENER_SETTINGS)
        .map(|setting| (strsim::jaro_winkler(name, setting.name), setting.name))
        .filter(|(score, _)| *score >= SIMILAR_ENOUGH)
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .map(|(_, name)| name)
}

fn flatten(prefix: String, value: &toml::Value, pairs: &mut Vec<(String, String)>) {
    match value {
        toml::Value::Table(table) => {
            for (key, inner) in table {
                let name = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
                flatten(name, inner, pairs);
            }
        }
        toml::Value::String(text) => pairs.push((prefix, text.clone())),
        toml::Value::Array(items) => {
            let words: Vec<String> = items
                .iter()
                .map(|item| item.as_str().map_or_else(|| item.to_string(), str::to_owned))
                .collect();
            pairs.push((prefix, words.join(",")));
        }
        other => pairs.push((prefix, other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_flag_wins_over_the_environment_and_that_over_the_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        writeln!(file, "group.max.size = 7\nnum.partitions = 3\n\"node.id\" = 9").unwrap();
        let mut loader = Loader::default();
        loader.flag("num.partitions=5").unwrap();
        loader.environment([("MILEPOST_NUM_PARTITIONS".to_owned(), "4".to_owned())].into_iter()).unwrap();
        loader.file(file.path()).unwrap();
        let settings = loader.finish().unwrap();
        assert_eq!(settings.num_partitions, 5);
        assert_eq!(settings.node_id, 9);
        assert_eq!(settings.values.get(broker_setting("group.max.size")), ("7", Source::File));
    }

    #[test]
    fn an_unknown_key_names_the_nearest_known_one() {
        let error = Loader::default().flag("num.partition=3").unwrap_err().to_string();
        assert!(error.contains("did you mean \"num.partitions\"?"), "{error}");
        assert!(Loader::default().flag("novalue").is_err());
    }

    #[test]
    fn what_is_not_served_is_refused_with_the_reason_or_said_to_have_no_effect() {
        for name in
            ["group.share.max.size", "group.streams.session.timeout.ms", "offsets.commit.required.acks"]
        {
            let error = Loader::default().flag(&format!("{name}=1")).unwrap_err().to_string();
            assert!(error.contains(&format!("cannot set {name} ")), "{error}");
        }
        let mut loader = Loader::default();
        loader.flag("group.coordinator.threads=4").unwrap();
        let notices = loader.finish().unwrap().notices;
        assert_eq!(notices.len(), 1);
        assert!(notices[0].starts_with("group.coordinator.threads (on the command line) has no effect: "));
    }

    #[test]
    fn settings_that_ask_for_more_than_one_node_gives_are_refused() {
        for said in [
            "offsets.topic.replication.factor=3",
            "group.coordinator.append.linger.ms=5",
            "offsets.topic.compression.codec=5",
            "group.coordinator.rebalance.protocols=classic,streams",
            "group.coordinator.rebalance.protocols=share",
        ] {
            assert!(Loader::default().flag(said).is_err(), "{said}");
        }
        let mut loader = Loader::default();
        loader.flag("group.coordinator.rebalance.protocols=consumer").unwrap();
        assert!(loader.finish().unwrap_err().to_string().contains("classic"));
    }

    #[test]
    fn a_value_outside_its_bounds_is_refused_with_the_bound_it_breaks() {
        let error = Loader::default().flag("num.partitions=0").unwrap_err().to_string();
        assert!(error.contains("at least 1"), "{error}");
        let mut loader = Loader::default();
        loader.flag("group.min.session.timeout.ms=5000").unwrap();
        loader.flag("group.max.session.timeout.ms=4000").unwrap();
        assert!(loader.finish().is_err());
    }

    /// What the file `config/server.properties` of Kafka 4.4 sets.
    const SERVER_PROPERTIES: &[(&str, &str)] = &[
        ("process.roles", "broker,controller"),
        ("node.id", "7"),
        ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("advertised.listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL"),
        ("num.network.threads", "3"),
        ("num.io.threads", "8"),
        ("socket.send.buffer.bytes", "102400"),
        ("socket.receive.buffer.bytes", "102400"),
        ("socket.request.max.bytes", "104857600"),
        ("log.dirs", "/tmp/kraft-combined-logs"),
        ("num.partitions", "3"),
        ("num.recovery.threads.per.data.dir", "1"),
        ("offsets.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("log.retention.hours", "48"),
        ("log.segment.bytes", "1073741824"),
        ("log.retention.check.interval.ms", "300000"),
    ];

    #[test]
    fn the_settings_of_a_kafka_broker_start_this_server_too() {
        let mut loader = Loader::default();
        for (name, value) in SERVER_PROPERTIES {
            loader.flag(&format!("{name}={value}")).unwrap();
        }
        let settings = loader.finish().unwrap();
        assert_eq!((settings.node_id, settings.num_partitions, settings.listeners.len()), (7, 3, 1));
        assert_eq!(settings.values.get(broker_setting("log.retention.ms")).0, "172800000");
        let has_notice = |name: &str| settings.notices.iter().any(|notice| notice.starts_with(name));
        for name in
            ["log.dirs", "num.io.threads", "inter.broker.listener.name", "not listening on CONTROLLER"]
        {
            assert!(has_notice(name), "{name}: {:?}", settings.notices);
        }
    }

    #[test]
    fn in_the_file_of_a_kafka_broker_unknown_settings_are_ignored_and_others_checked() {
        let load = |name: &str, value: &str| {
            let mut loader = Loader::default();
            let pairs = [(name.to_owned(), value.to_owned())];
            loader.properties(Path::new("server.properties"), pairs).and_then(|()| loader.finish())
        };
        let notices = load("metric.reporters", "com.example.Reporter").unwrap().notices;
        assert_eq!(notices.len(), 1);
        assert!(
            notices[0].starts_with("ignoring unknown setting \"metric.reporters\" (in server.properties)")
        );
        for (name, value) in [
            ("num.partitions", "many"),
            ("log.retention.hours", "long"),
            ("min.insync.replicas", "2"),
            ("authorizer.class.name", "com.example.Authorizer"),
        ] {
            assert!(load(name, value).is_err(), "{name}={value}");
        }
    }

    #[test]
    fn the_variables_of_kafkas_images_are_settings_and_others_are_ignored_with_one_notice() {
        let load = |variables: &[(&str, &str)]| {
            let mut loader = Loader::default();
            let pairs = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            loader.kafka_environment(pairs).and_then(|()| loader.finish())
        };
        let settings = load(&[
            ("KAFKA_NUM_PARTITIONS", "3"),
            ("KAFKA_HEAP_OPTS", "-Xmx1G"),
            ("KAFKA_CLUSTERS_0_NAME", "local"),
            ("HOME", "/"),
        ])
        .unwrap();
        assert_eq!(settings.num_partitions, 3);
        assert_eq!(
            settings.notices,
            ["ignoring variables that name no setting: KAFKA_CLUSTERS_0_NAME, KAFKA_HEAP_OPTS"]
        );
        assert!(load(&[("KAFKA_NUM_PARTITIONS", "many")]).is_err());
        assert!(load(&[("KAFKA_SSL_ENGINE_FACTORY_CLASS", "a.B")]).is_err());
        assert_eq!(kafka_name("LISTENER_NAME_A___B__C_SSL"), "listener.name.a-b_c.ssl");
    }

    #[test]
    fn the_finer_unit_of_a_time_wins_as_in_kafka() {
        for (said, expected_ms) in [
            (&["log.retention.hours=1", "log.retention.minutes=2"][..], "120000"),
            (&["log.retention.ms=3", "log.retention.minutes=2"], "3"),
            (&["log.retention.hours=-1"], "-1"),
        ] {
            let mut loader = Loader::default();
            said.iter().for_each(|said| loader.flag(said).unwrap());
            let settings = loader.finish().unwrap();
            assert_eq!(settings.values.get(broker_setting("log.retention.ms")).0, expected_ms, "{said:?}");
        }
    }
}
