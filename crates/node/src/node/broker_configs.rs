//! Settings of the broker that changed while it ran. The metadata log keeps them, and each ownership applies them.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_log::LogSettings;
use milepost_metadata::{BrokerConfigs, MetadataImage, MetadataRecord};
use milepost_model::{Now, Offset};
use milepost_wire::ErrorCode;

use super::Node;
use crate::access::ClusterPermit;
use crate::errors::Refusal;
use milepost_config::log_settings;
use milepost_config::{
    BrokerSettings, ConfigError, SHARED_SETTINGS, Source, Values, broker_setting, is_dynamic,
};

/// The key of the settings that all brokers have.
const ALL_BROKERS: &str = "";
/// The key of the shared settings with which a cluster began. No client can name it, so removing a change leads back to these values.
const CLUSTER: &str = "cluster";

/// The values that the server was started with. Later changes override them.
#[derive(Clone, Debug)]
pub(super) struct StartValues {
    broker: String,
    values: Values,
    is_in_cluster: bool,
}

impl StartValues {
    pub(super) fn new(settings: &BrokerSettings) -> Self {
        Self { broker: settings.node_id.to_string(), values: settings.values.clone(), is_in_cluster: false }
    }

    pub(super) fn join_cluster(&mut self) {
        self.is_in_cluster = true;
    }

    /// The values with all durable changes.
    pub(super) fn with_changes(&self, image: &MetadataImage) -> Values {
        self.of_broker(image, &self.broker)
    }

    fn of_broker(&self, image: &MetadataImage, broker: &str) -> Values {
        let (mut own, of_all) = (configs(image, broker), configs(image, ALL_BROKERS));
        if !self.is_in_cluster {
            return self.changed(&own, &of_all);
        }
        own.retain(|name, _| !SHARED_SETTINGS.contains(&name.as_str()));
        self.values.with_shared(&self.shared(image)).with_changes(&own, &of_all)
    }

    /// The values of the cluster. Those that it lacks come from this server, with the changes that it got before it was in a cluster.
    fn shared(&self, image: &MetadataImage) -> BTreeMap<String, String> {
        let mut shared = self.changed(&configs(image, &self.broker), &BTreeMap::new()).shared();
        shared.extend(configs(image, CLUSTER));
        shared
    }

    /// The record that completes the values of the cluster, if it lacks any. Warns of values of this server that have no effect.
    pub(super) fn share(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let used = self.with_changes(image).shared();
        for (name, own) in self.values.shared() {
            if own != used[&name] && self.values.get(broker_setting(&name)).1 > Source::Default {
                tracing::warn!(
                    "{name}={own} has no effect, because the cluster has {}; change it with kafka-configs --entity-default",
                    used[&name]
                );
            }
        }
        let set = BrokerConfigs { broker: CLUSTER.to_owned(), configs: self.shared(image) };
        (set.configs != configs(image, CLUSTER)).then(|| MetadataRecord::BrokerConfigs(Arc::new(set)))
    }

    fn changed(&self, own: &BTreeMap<String, String>, of_all: &BTreeMap<String, String>) -> Values {
        self.values.with_changes(own, of_all)
    }
}

fn configs(image: &MetadataImage, broker: &str) -> BTreeMap<String, String> {
    image.configs_of_broker(broker).map(|set| set.configs.clone()).unwrap_or_default()
}

impl Node {
    /// The values of a broker. Of another server of the cluster, this one knows only the changes.
    pub(crate) fn values_of_broker(&self, _: &ClusterPermit<'_>, broker: &str) -> Values {
        self.start_values.of_broker(self.image(), broker)
    }

    /// Checks whether a setting can change for this broker, or for all if `broker` is empty.
    ///
    /// # Errors
    /// The reason, for people.
    pub(crate) fn check_scope_of_change(&self, broker: &str, name: &str) -> Result<(), String> {
        match self.start_values.is_in_cluster {
            _ if !SHARED_SETTINGS.contains(&name) => Ok(()),
            true if broker != ALL_BROKERS => {
                Err(format!("{name} is the same on all servers of a cluster; use --entity-default"))
            }
            false if !is_dynamic(broker_setting(name)) => {
                Err(format!("Cannot update these configs dynamically: [{name}]"))
            }
            _ => Ok(()),
        }
    }

    /// The settings of this broker that changed while it ran, or those of all brokers if `broker` is empty.
    pub(crate) fn configs_of_broker(
        &self,
        _: &ClusterPermit<'_>,
        broker: &str,
    ) -> Option<&Arc<BrokerConfigs>> {
        self.image().configs_of_broker(broker)
    }

    /// Checks whether the settings would contradict each other after a change.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub(crate) fn check_broker_change(
        &self,
        broker: &str,
        configs: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        let other = if broker == ALL_BROKERS { self.start_values.broker.as_str() } else { ALL_BROKERS };
        let others = self.image().configs_of_broker(other).map(|set| set.configs.clone()).unwrap_or_default();
        let (own, of_all) = if broker == ALL_BROKERS { (&others, configs) } else { (configs, &others) };
        let changed = self.settings.with_values(self.start_values.changed(own, of_all))?;
        // `with_values` does not check this: durable changes must also apply after a start with a lower ceiling.
        changed.memory.check(&changed.values)
    }

    /// Refuses to change the settings while an earlier change is not durable.
    ///
    /// # Errors
    /// NOT_CONTROLLER.
    pub(crate) fn check_broker_not_changing(&self, broker: &str) -> Result<(), Refusal> {
        if self.ownership.as_ref().is_some_and(|owned| owned.metadata.is_broker_pending(broker)) {
            let why = "another change of the broker is in progress; try again";
            return Err(Refusal::with_message(ErrorCode::NotController, why));
        }
        Ok(())
    }

    /// Writes the settings of this broker or of all brokers. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn change_broker_configs(
        &mut self,
        broker: &str,
        configs: BTreeMap<String, String>,
        now: Now,
    ) -> Result<Offset, Refusal> {
        let set = BrokerConfigs { broker: broker.to_owned(), configs };
        self.propose(MetadataRecord::BrokerConfigs(Arc::new(set)), now)
    }

    /// Uses these values from now on, which contain all durable changes.
    pub(super) fn use_values(&mut self, values: Values) {
        if !self.start_values.is_in_cluster && !values.is_changed() && !self.settings.values.is_changed() {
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

    /// The settings of the logs. Those that were changed override the ones that the node was started with.
    pub(super) fn present_log_settings(&self) -> LogSettings {
        let new = log_settings(&self.settings);
        let is_changed = |name| self.settings.values.get(broker_setting(name)).1 >= Source::AllBrokers;
        let mut present = self.log_settings.clone();
        if self.start_values.is_in_cluster || is_changed("producer.id.expiration.ms") {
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

    /// Passes changed settings on to everything that has its own copy. Each log gets them in a later step.
    pub(super) fn apply_changed_settings(&mut self) {
        self.use_values(self.start_values.with_changes(self.image()));
        let log_settings = self.present_log_settings();
        let Some(owned) = &mut self.ownership else { return };
        owned.logs.update_settings(&log_settings);
        let mut of_groups = owned.coordinators.metadata().clone();
        of_groups.set_offsets_retention_ms(self.settings.groups.offsets_retention_ms);
        owned.coordinators.on_metadata_changed(of_groups);
        if let Some(transactions) = &mut owned.transactions {
            transactions.on_metadata_changed(Some(self.settings.transactions.clone()));
        }
        owned.topic_logs.open_all(owned.metadata.image());
    }
}
