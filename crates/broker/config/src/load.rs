//! Reads settings from a TOML file, the environment and the command line. Later sources override earlier
//! ones.
//!
//! Placeholders are resolved at the end, because any source may declare their providers. Changes that clients
//! send never come here. Each step takes all valid values before it returns its errors, so that one message
//! can name everything that must change.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use milepost_properties::{PROVIDERS, Providers, has_placeholder, input, is_provider_setting};

use super::adapted::{Adapted, adapt, check_copies};
use super::connections::{OVERRIDES, with_addresses};
use super::environment::{OWN_PREFIX, is_service_link, jaas_file, kafka_name};
use super::error::{ConfigError, HIDDEN};
use super::jaas_file::JAAS_FILE;
use super::kind::Kind;
use super::listener_settings::{LISTENER_SETTINGS, PREFIX, scoped_name};
use super::listener_values::words;
use super::listeners::{LISTENERS, derived, known_names};
use super::lookup::broker_setting;
use super::memory;
use super::misspelling::intended_name;
use super::reported::{Given, ReportedSetting, reported_setting};
use super::setting::Setting;
use super::settings::BROKER_SETTINGS;
use super::typed::BrokerSettings;
use super::unserved::{UNSERVED_SETTINGS, unserved};
use super::value::{Source, Values, plain_scope};

/// Gathers values from all sources.
#[derive(Debug, Default)]
pub struct Loader {
    values: Values,
    /// Values that follow from other settings, in the order of those settings' names.
    indirect: BTreeMap<(&'static str, Source), (&'static Setting, String)>,
    /// The values of `log.dir` and `log.dirs`. The last entry counts, because Kafka prefers `log.dirs`.
    data_folders: BTreeMap<(&'static str, Source), String>,
    /// The settings of single providers, and their sources.
    provider_settings: BTreeMap<String, (String, Source)>,
    /// Reported settings whose values have placeholders, with the value and the place.
    unresolved: BTreeMap<(&'static str, Source), (&'static ReportedSetting, String, String)>,
    /// Settings that were given and have no effect, for people.
    notices: Vec<String>,
    is_in_cluster: bool,
    /// Whether the defaults of Kafka's images apply.
    is_in_image: bool,
    /// Whether names of hosts are looked up.
    looks_up_hosts: bool,
}

impl Loader {
    /// A loader for a server of a cluster, which accepts any number of replicas: its store keeps the copies.
    #[must_use]
    pub fn for_cluster() -> Self {
        Self { is_in_cluster: true, ..Self::default() }
    }

    /// Reads a TOML file: keys as Kafka spells them (`group.max.size = 100`), or nested tables of them.
    ///
    /// # Errors
    /// [`ConfigError`] when it cannot be read, is no TOML, or says something unknown.
    pub fn file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let fail = |why: String| ConfigError::File { path: path.display().to_string(), why };
        let text = input::read_text(path, input::FILE_BYTES_MAX).map_err(|error| fail(error.to_string()))?;
        let table: toml::Table = text.parse().map_err(|error: toml::de::Error| {
            // The error as a whole quotes the line, which can contain a password.
            let line = text[..error.span().map_or(0, |span| span.start)].lines().count().max(1);
            fail(format!("line {line} is not TOML: {}", error.message()))
        })?;
        let mut pairs = Vec::new();
        flatten(String::new(), &toml::Value::Table(table), &mut pairs);
        let place = format!("in {}", path.display());
        let results = pairs.into_iter().map(|(name, value)| self.set(&name, value, Source::File, &place));
        ConfigError::all(results.filter_map(Result::err))
    }

    /// Takes the settings in the file of a Kafka broker (`server.properties`). As in Kafka, unknown ones have
    /// no effect, unless they are near a known one.
    ///
    /// # Errors
    /// [`ConfigError`] for a misspelled name, an invalid value, or one that requires something that this
    /// server does not support.
    pub fn properties(
        &mut self,
        path: &Path,
        pairs: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let place = format!("in {}", path.display());
        let mut errors = Vec::new();
        let mut strays = 0;
        for (name, value) in pairs {
            // A key or a password that was wrapped onto lines of its own must not reach the log.
            let is_stray = !name.contains('.') || value.is_empty();
            match self.set(&name, value, Source::File, &place) {
                Err(unknown @ ConfigError::Unknown { .. }) if intended_name(&name).is_none() => {
                    if is_stray {
                        strays += 1;
                    } else {
                        self.notices.push(format!("ignoring {unknown}"));
                    }
                }
                result => errors.extend(result.err()),
            }
        }
        if strays > 0 {
            self.notices.push(format!(
                "ignoring lines that set nothing ({strays} {place}); a value continues only after a backslash"
            ));
        }
        ConfigError::all(errors)
    }

    /// Takes `MILEPOST_GROUP_MAX_SIZE=100` and the like from the environment given.
    ///
    /// # Errors
    /// [`ConfigError`] when a variable with our prefix names no setting, unless Kubernetes sets it for a
    /// service.
    pub fn environment(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        let mut errors = Vec::new();
        for (variable, value) in variables {
            let Some(rest) = variable.strip_prefix(OWN_PREFIX) else { continue };
            let name = rest.to_ascii_lowercase().replace('_', ".");
            let is_link = is_service_link(&variable, &value);
            let place = format!("from the environment variable {variable}");
            match self.set(&name, value, Source::Environment, &place) {
                Err(ConfigError::Unknown { .. }) if is_link => {}
                result => errors.extend(result.err()),
            }
        }
        ConfigError::all(errors)
    }

    /// Takes the variables that Kafka's container images read: `KAFKA_GROUP_MAX_SIZE=100`,
    /// `KAFKA_CFG_GROUP_MAX_SIZE=100` and the like. Variables that are not near the name of a setting are
    /// ignored, with one notice: the images have others, such as `KAFKA_HEAP_OPTS`.
    ///
    /// # Errors
    /// As [`Loader::properties`].
    pub fn kafka_environment(
        &mut self,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<(), ConfigError> {
        self.is_in_image = true;
        let mut variables: Vec<_> = variables.filter(|(name, value)| !is_service_link(name, value)).collect();
        // KAFKA_CFG_LISTENERS comes last, and so overrides the KAFKA_LISTENERS that the image has.
        variables.sort_by_cached_key(|(name, _)| (name.starts_with("KAFKA_CFG_"), name.clone()));
        let mut ignored = Vec::new();
        let mut errors = Vec::new();
        for (variable, value) in variables {
            let Some(name) = kafka_name(&variable) else { continue };
            let (name, value) = match jaas_file(&variable, &value) {
                Some(path) => (JAAS_FILE.to_owned(), path.to_owned()),
                None => (name, value),
            };
            let place = format!("from the environment variable {variable}");
            match self.set(&name, value, Source::Environment, &place) {
                Err(ConfigError::Unknown { .. }) if intended_name(&name).is_none() => ignored.push(variable),
                result => errors.extend(result.err()),
            }
        }
        if !ignored.is_empty() {
            self.notices.push(format!("ignoring variables that name no setting: {}", ignored.join(", ")));
        }
        ConfigError::all(errors)
    }

    /// Takes one `key=value` of the command line.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn flag(&mut self, said: &str) -> Result<(), ConfigError> {
        // What follows the name may be a password.
        let name = || {
            said.split(|letter: char| !letter.is_alphanumeric() && !"._-".contains(letter))
                .next()
                .unwrap_or_default()
        };
        let (name, value) =
            said.split_once('=').ok_or_else(|| ConfigError::NotAPair { said: name().to_owned() })?;
        self.set(name.trim(), value.trim().to_owned(), Source::Flag, "on the command line")
    }

    /// Takes `--listen`, which replaces the listeners of all other sources, and with them their protocols.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn listen(&mut self, address: &str) -> Result<(), ConfigError> {
        let before = self.values.get(broker_setting(LISTENERS)).0;
        let is_named = |listener: &str| {
            listener.contains("://") && !listener.trim().to_ascii_uppercase().starts_with("PLAINTEXT:")
        };
        if before.split(',').any(is_named) && !address.contains("://") {
            self.notices.push(format!("--listen replaces {LISTENERS}={before} by a listener without TLS or authentication; leave it out to keep them"));
        }
        self.flag(&format!("{LISTENERS}={address}"))
    }

    /// Notes the machine's memory, if it is known, and reads the limit of a container. Without this call, the
    /// server has no ceiling unless one is set, and looks up no names of hosts.
    pub fn machine(&mut self, physical_bytes: Option<usize>) {
        self.looks_up_hosts = true;
        // Which of the files exist depends on the system.
        self.values.machine_bytes =
            memory::machine_bytes(physical_bytes, |path| std::fs::read_to_string(path).ok());
    }

    /// The settings in force.
    ///
    /// # Errors
    /// [`ConfigError`] where values contradict each other, or a placeholder has no valid value.
    pub fn finish(self) -> Result<BrokerSettings, ConfigError> {
        self.finish_after([])
    }

    /// As [`Loader::finish`], after earlier steps that may have failed.
    ///
    /// # Errors
    /// The errors of the steps and those that finishing finds, combined into one error.
    pub fn finish_after(
        mut self,
        steps: impl IntoIterator<Item = Result<(), ConfigError>>,
    ) -> Result<BrokerSettings, ConfigError> {
        let provider_settings =
            self.provider_settings.iter().map(|(name, (value, _))| (name.as_str(), value.as_str()));
        let names = (PROVIDERS, self.values.get(broker_setting(PROVIDERS)).0);
        let mut providers = Providers::new(provider_settings.chain([names]));
        let mut errors: Vec<_> =
            steps.into_iter().filter_map(Result::err).flat_map(ConfigError::into_parts).collect();
        errors.extend(self.resolve(&mut providers));
        errors.extend(self.complete().err());
        self.values.providers = providers.clone();
        let hidden = |error| match error {
            ConfigError::Value { name, value, why } => {
                ConfigError::Value { name, value: providers.hide(&value), why: providers.hide(&why) }
            }
            other => other,
        };
        let mut settings = match BrokerSettings::from_values(self.values) {
            Ok(settings) => ConfigError::all(errors.into_iter().map(hidden)).map(|()| settings)?,
            Err(later) => {
                // A setting whose value was refused has its default now, and errors about that would mislead.
                let name = |error: &ConfigError| error.setting().map(plain_scope);
                let refused: Vec<String> = errors.iter().filter_map(name).collect();
                let is_new = |error: &ConfigError| name(error).is_none_or(|name| !refused.contains(&name));
                errors.extend(later.into_parts().into_iter().filter(is_new));
                return Err(ConfigError::joined(errors.into_iter().map(hidden)));
            }
        };
        self.notices.append(&mut settings.notices);
        settings.notices = self.notices.iter().map(|notice| providers.hide(notice)).collect();
        Ok(settings)
    }

    /// Resolves and checks the values that have placeholders.
    fn resolve(&mut self, providers: &mut Providers) -> Vec<ConfigError> {
        let mut resolve = |name: &str, text: &str| {
            providers.resolve(text).map_err(|why| ConfigError::Placeholder { name: name.to_owned(), why })
        };
        let mut values = std::mem::take(&mut self.values);
        let mut errors = Vec::new();
        let listeners = known_names(&values);
        values.resolve(|bare_name, scope, text| {
            let name = scoped_name(scope, bare_name, &listeners);
            let setting = find(scope, bare_name).expect("only known settings have values");
            match resolve(&name, text).and_then(|value| self.usable(&name, setting, &value)) {
                Ok(value) => value,
                Err(error) => {
                    errors.push(error);
                    None
                }
            }
        });
        self.values = values;
        for ((name, source), (reported, text, place)) in std::mem::take(&mut self.unresolved) {
            let result =
                resolve(name, &text).and_then(|value| self.set_reported(reported, &value, source, &place));
            if let Err(error) = result {
                errors.push(error);
            }
        }
        errors
    }

    /// Sets the values that follow from others.
    fn complete(&mut self) -> Result<(), ConfigError> {
        // In reverse order, log.retention.minutes comes before log.retention.hours, and Kafka prefers it.
        for ((name, source), (setting, value)) in std::mem::take(&mut self.indirect).into_iter().rev() {
            self.check_units(name, source, setting, &value)?;
            self.values.set_indirectly(setting, value, source);
        }
        if let Some((_, folders)) = self.data_folders.pop_last() {
            self.values.data_folders = words(&folders).map(PathBuf::from).collect();
        }
        if self.is_in_image
            && let Some(listeners) = derived(&self.values)
        {
            self.notices
                .push(format!("using {LISTENERS}={listeners}, which follows from advertised.listeners"));
            self.values.set(broker_setting(LISTENERS), "", listeners, Source::Environment);
        }
        let (overrides, source) = self.values.get(broker_setting(OVERRIDES));
        if self.looks_up_hosts && !overrides.is_empty() {
            let overrides = with_addresses(overrides)?;
            self.values.set(broker_setting(OVERRIDES), "", overrides, source);
        }
        Ok(())
    }

    /// Refuses a time in a coarse unit beside another in a finer unit from a weaker source. Kafka would take
    /// the finer unit, and the order of sources says the opposite, so either choice could delete records.
    fn check_units(
        &self,
        name: &str,
        source: Source,
        setting: &Setting,
        value: &str,
    ) -> Result<(), ConfigError> {
        let (finer, finer_source) = self.values.get(setting);
        let is_overridden = Source::Default < finer_source && finer_source < source;
        if !is_overridden || !setting.name.ends_with(".ms") || finer.trim() == value {
            return Ok(());
        }
        Err(ConfigError::Value {
            name: setting.name.to_owned(),
            value: finer.to_owned(),
            why: format!("{name} gives another time; remove one of the two"),
        })
    }

    /// The value that the server uses for this one; `None` for its default. `name` is the one that was given.
    fn usable(&mut self, name: &str, setting: &Setting, given: &str) -> Result<Option<String>, ConfigError> {
        let shown = if setting.kind == Kind::Password { HIDDEN } else { given };
        let refuse = |why| ConfigError::Value { name: name.to_owned(), value: shown.to_owned(), why };
        let Adapted { value, why } = adapt(setting, given, self.is_in_cluster).map_err(refuse)?;
        if let Some(why) = why {
            let used = value.as_deref().unwrap_or(setting.default);
            self.notices.push(format!("using {name}={used} instead of {:?}: {why}", shown.trim()));
        }
        Ok(value)
    }

    fn set(&mut self, name: &str, value: String, source: Source, place: &str) -> Result<(), ConfigError> {
        if is_provider_setting(name) {
            if self.provider_settings.get(name).is_none_or(|(_, other)| *other <= source) {
                self.provider_settings.insert(name.to_owned(), (value, source));
            }
            return Ok(());
        }
        if let Some(reported) = reported_setting(name) {
            if has_placeholder(&value) {
                self.unresolved.insert((reported.name, source), (reported, value, place.to_owned()));
                return Ok(());
            }
            self.unresolved.remove(&(reported.name, source));
            return self.set_reported(reported, &value, source, place);
        }
        let (scope, bare_name) = split_scope(name);
        if let Some(entry) = unserved(bare_name) {
            let name = name.to_owned();
            let place = place.to_owned();
            if entry.refuses(&value) {
                return Err(ConfigError::Refused { name, place, why: entry.why });
            }
            self.notices.push(format!("{name} ({place}) has no effect: {}", entry.why));
            return Ok(());
        }
        let setting = find(scope, bare_name).ok_or_else(|| ConfigError::Unknown {
            name: name.to_owned(),
            place: place.to_owned(),
            nearest: intended_name(name).or_else(|| nearest(bare_name)),
        })?;
        let value = if has_placeholder(&value) { Some(value) } else { self.usable(name, setting, &value)? };
        match value {
            Some(value) => self.values.set(setting, scope, value, source),
            None => self.values.unset(setting, scope, source),
        }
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
        check_copies(name, value, self.is_in_cluster).map_err(refuse)?;
        match reported.given(value).map_err(refuse)? {
            Given::Sets(other, value) => {
                let setting = broker_setting(other);
                let value = self.usable(other, setting, &value).map_err(|error| match error {
                    ConfigError::Value { why, .. } => refuse(why),
                    error => error,
                })?;
                self.indirect.extend(value.map(|value| ((name, source), (setting, value))));
            }
            Given::DataFolders => _ = self.data_folders.insert((name, source), value.to_owned()),
            Given::WithoutEffect(why) => self.notices.push(format!("{name} ({place}) has no effect: {why}")),
        }
        Ok(())
    }
}

/// The listener and mechanism of `listener.name.external.plain.sasl.jaas.config`, and the name of the
/// setting. The first is empty for other names.
fn split_scope(name: &str) -> (&str, &str) {
    let Some(rest) = name.strip_prefix(PREFIX) else { return ("", name) };
    let names = LISTENER_SETTINGS.iter().map(|setting| setting.name);
    let names = names.chain(UNSERVED_SETTINGS.iter().map(|entry| entry.name));
    let scopes = names.filter_map(|name| match name.strip_suffix('.') {
        // Of the names that stand for several, only those of logins can differ between listeners.
        Some(_) if name.starts_with("sasl.") => Some(rest.split_once(&format!(".{name}"))?.0),
        _ => rest.strip_suffix(name)?.strip_suffix('.'),
    });
    // The shortest scope has the longest name of a setting behind it.
    match scopes.min_by_key(|scope| scope.len()).filter(|scope| !scope.is_empty()) {
        Some(scope) => (scope, &rest[scope.len() + 1..]),
        None => ("", name),
    }
}

fn find(scope: &str, name: &str) -> Option<&'static Setting> {
    // With a scope, a name can only mean a setting that a listener may have.
    let broker_settings: &[Setting] = if scope.is_empty() { BROKER_SETTINGS } else { &[] };
    broker_settings.iter().chain(LISTENER_SETTINGS).find(|setting| setting.name == name)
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
