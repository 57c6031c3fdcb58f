//! The settings of the broker that the metadata log keeps. Each ownership applies them.
//!
//! A *change* comes from a client, such as `kafka-configs`, and overrides everything else. The *stored*
//! values of the shared settings come from the settings with which servers were started (ADR 42). Say that a
//! server ran with a retention of 90 days. If the next one is started without that setting, 90 days stay. If
//! it is started with 30 days, a single server stores those, but a cluster keeps its 90.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_config::{
    BrokerSettings, ConfigError, OFFSETS_RETENTION, SHARED_SETTINGS, Source, Values, broker_setting,
    is_dynamic, keeps_as_much, log_settings,
};
use milepost_log::LogSettings;
use milepost_login::NewUser;
use milepost_metadata::{
    BrokerConfigs, GIVEN_SETTINGS_LEVEL, MetadataImage, MetadataRecord, STORED_SETTINGS_KEY,
};

/// The key of the settings that all brokers have.
const ALL_BROKERS: &str = "";

/// The values that the server was started with. Later changes override them.
#[derive(Clone, Debug)]
pub(crate) struct StartValues {
    broker: String,
    values: Values,
    is_in_cluster: bool,
}

impl StartValues {
    fn new(settings: &BrokerSettings) -> Self {
        Self { broker: settings.node_id.to_string(), values: settings.values.clone(), is_in_cluster: false }
    }

    /// The values with all durable changes.
    pub(crate) fn with_changes(&self, image: &MetadataImage) -> Values {
        self.values_for_broker(image, &self.broker)
    }

    fn values_for_broker(&self, image: &MetadataImage, broker: &str) -> Values {
        let mut own = changes_for_broker(image, broker);
        let for_all_brokers = configs(image, ALL_BROKERS);
        if self.is_in_cluster {
            own.retain(|name, _| !SHARED_SETTINGS.contains(&name.as_str()));
        }
        self.values
            .with_shared(&self.shared(image, image.format_level()))
            .with_changes(&own, &for_all_brokers)
    }

    /// The shared settings that were given to this server. In a cluster, that includes the changes that it
    /// got while it was a single server.
    fn given(&self, image: &MetadataImage) -> BTreeMap<String, String> {
        if !self.is_in_cluster {
            return self.values.shared();
        }
        self.changed(&changes_for_broker(image, &self.broker), &BTreeMap::new()).shared()
    }

    /// The shared settings that somebody has set: the stored ones, and the given ones that replace them.
    /// `level` is the format level that the data has, or is about to get.
    fn shared(&self, image: &MetadataImage, level: i16) -> BTreeMap<String, String> {
        let given = self.given(image);
        let mut shared = configs(image, STORED_SETTINGS_KEY);
        shared.retain(|name, _| SHARED_SETTINGS.contains(&name.as_str()));
        if image.format_level() < GIVEN_SETTINGS_LEVEL {
            // These levels store the defaults too. Nobody has set those, unless this server has them as well.
            let is_default = |name: &str, value: &str| broker_setting(name).default == value;
            // An owner of 0.1.7 may still take over, and would expire at once what this one has kept.
            let stays =
                |name: &str| name == OFFSETS_RETENTION && self.is_in_cluster && level < GIVEN_SETTINGS_LEVEL;
            shared.retain(|name, value| {
                !is_default(name, value) || given.get(name) == Some(value) || stays(name)
            });
        }

        let is_new_cluster = image.takeovers().is_empty();
        for (name, value) in given {
            let stored = shared.get(&name).map(String::as_str);
            let is_first_value = is_new_cluster && stored.is_none();
            if !self.is_in_cluster || is_first_value || keeps_as_much(&name, &value, stored) {
                shared.insert(name, value);
            }
        }
        shared
    }

    /// The record that stores the shared settings at this format level, unless the data has them.
    fn shared_record(&self, image: &MetadataImage, level: i16) -> Option<MetadataRecord> {
        let mut shared = self.shared(image, level);
        if level < GIVEN_SETTINGS_LEVEL {
            // An owner of an older version would fill each gap with its own value.
            for name in SHARED_SETTINGS {
                shared.entry((*name).to_owned()).or_insert_with(|| broker_setting(name).default.to_owned());
            }
        }
        if shared == configs(image, STORED_SETTINGS_KEY) {
            return None;
        }
        let set = BrokerConfigs { broker: STORED_SETTINGS_KEY.to_owned(), configs: shared };
        Some(MetadataRecord::BrokerConfigs(Arc::new(set)))
    }

    /// Logs the shared settings that have another value than this server was started with.
    fn log_shared(&self, image: &MetadataImage) {
        let used = self.with_changes(image);
        for setting in SHARED_SETTINGS.iter().map(|name| broker_setting(name)) {
            let name = setting.name;
            let (own, own_source) = self.values.get(setting);
            let (value, source) = used.get(setting);
            if own_source == Source::Default && source > Source::Default {
                tracing::info!("using {name}={value}, which is stored with the data");
            } else if own_source > Source::Default
                && (own.trim() != value.trim() || source == Source::Default)
            {
                let own = own.trim();
                let kept = if source == Source::Default { "no such setting" } else { value };
                tracing::warn!(
                    "{name}={own} has no effect, because the data has {kept}; change it with kafka-configs"
                );
            }
        }
    }

    fn changed(&self, own: &BTreeMap<String, String>, for_all_brokers: &BTreeMap<String, String>) -> Values {
        self.values.with_changes(own, for_all_brokers)
    }
}

/// The changes for one broker. Those of shared settings belong to the data, so they also count if they were
/// made while the server had another `node.id`.
fn changes_for_broker(image: &MetadataImage, broker: &str) -> BTreeMap<String, String> {
    let mut changes = BTreeMap::new();
    for set in image.configs_of_single_brokers() {
        changes.extend(set.configs.clone());
    }
    changes.retain(|name, _| broker != ALL_BROKERS && SHARED_SETTINGS.contains(&name.as_str()));
    changes.extend(configs(image, broker));
    changes
}

fn configs(image: &MetadataImage, broker: &str) -> BTreeMap<String, String> {
    image.configs_of_broker(broker).map(|set| set.configs.clone()).unwrap_or_default()
}

/// The settings of a running node.
pub(crate) struct LiveSettings {
    /// With all changes that are durable.
    settings: BrokerSettings,
    start_values: StartValues,
    /// As the node was started with.
    log_settings: LogSettings,
}

impl LiveSettings {
    pub(crate) fn new(settings: BrokerSettings, log_settings: LogSettings) -> Self {
        Self { start_values: StartValues::new(&settings), settings, log_settings }
    }

    pub(crate) fn join_cluster(&mut self) {
        self.start_values.is_in_cluster = true;
    }

    pub(crate) fn present(&self) -> &BrokerSettings {
        &self.settings
    }

    pub(crate) fn start_values(&self) -> &StartValues {
        &self.start_values
    }

    pub(crate) fn start_log_settings(&self) -> &LogSettings {
        &self.log_settings
    }

    /// The users that the server was started with. Only its first ownership creates them.
    pub(crate) fn take_first_users(&mut self) -> Vec<NewUser> {
        std::mem::take(&mut self.settings.first_users)
    }

    /// The record that stores the shared settings in data of this format level, unless the data has them.
    pub(crate) fn shared_record(&self, image: &MetadataImage, level: i16) -> Option<MetadataRecord> {
        self.start_values.shared_record(image, level)
    }

    /// Logs the stored values that apply in place of this server's own.
    pub(crate) fn log_stored(&self, image: &MetadataImage) {
        self.start_values.log_shared(image);
    }

    pub(super) fn values_of_broker(&self, image: &MetadataImage, broker: &str) -> Values {
        self.start_values.values_for_broker(image, broker)
    }

    /// Checks whether a setting can change for this broker, or for all if `broker` is empty.
    ///
    /// # Errors
    /// The reason, for people.
    pub(super) fn check_scope_of_change(&self, broker: &str, name: &str) -> Result<(), String> {
        if !SHARED_SETTINGS.contains(&name) {
            return Ok(());
        }

        let is_in_cluster = self.start_values.is_in_cluster;
        if is_in_cluster && broker != ALL_BROKERS {
            return Err(format!("{name} is the same on all servers of a cluster; use --entity-default"));
        }
        if !is_in_cluster && !is_dynamic(broker_setting(name)) {
            return Err(format!("Cannot update these configs dynamically: [{name}]"));
        }
        Ok(())
    }

    /// Checks whether the settings would contradict each other after a change.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub(super) fn check_broker_change(
        &self,
        image: &MetadataImage,
        broker: &str,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        let other = if broker == ALL_BROKERS { self.start_values.broker.as_str() } else { ALL_BROKERS };
        let others = image.configs_of_broker(other).map(|set| set.configs.clone()).unwrap_or_default();
        let (own, for_all_brokers) =
            if broker == ALL_BROKERS { (&others, configs) } else { (configs, &others) };
        let changed = self.settings.with_values(self.start_values.changed(own, for_all_brokers))?;
        // `with_values` does not check this: durable changes must also apply after a start with a lower
        // ceiling.
        changed.memory.check(&changed.values)
    }

    /// Uses all durable changes from now on.
    pub(crate) fn follow(&mut self, image: &MetadataImage) {
        let values = self.start_values.with_changes(image);
        let is_as_before = !values.is_changed()
            && !self.settings.values.is_changed()
            && values.shared() == self.settings.values.shared();
        if !self.start_values.is_in_cluster && is_as_before {
            return;
        }
        match self.settings.with_values(values.clone()) {
            Ok(settings) => self.settings = settings,
            Err(error) => {
                // Another version of the server may have accepted it.
                tracing::error!("a changed setting contradicts the others and has no effect: {error}");
                self.settings.values = values;
            }
        }
    }

    /// The settings of the logs. Those that are stored or were changed override the ones that the node was
    /// started with.
    pub(crate) fn present_log_settings(&self) -> LogSettings {
        let new = log_settings(&self.settings);
        let is_changed = |name| self.settings.values.get(broker_setting(name)).1 >= Source::AllBrokers;
        let mut present = self.log_settings.clone();
        let expiration_source = self.settings.values.get(broker_setting("producer.id.expiration.ms")).1;
        if self.start_values.is_in_cluster || expiration_source > Source::Default {
            present.producer_id_expiration_ms = new.producer_id_expiration_ms;
        }
        if is_changed("log.cleaner.backoff.ms") {
            present.cleaner_backoff_ms = new.cleaner_backoff_ms;
        }
        if is_changed("log.cleaner.dedupe.buffer.size") {
            present.max_cleaned_keys = new.max_cleaned_keys;
        }
        present
    }
}
