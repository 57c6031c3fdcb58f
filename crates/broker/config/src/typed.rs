//! The broker's settings as typed values.

use milepost_access::{Authorizer, WithoutAcl};
use milepost_batch::Codec;
use milepost_groups::{Assignor, MigrationPolicy};
use milepost_login::NewUser;
use milepost_login::scram::SALT_BYTES;

use super::audit::AuditSettings;
use super::connections::{ConnectionLimits, limit};
use super::error::ConfigError;
use super::history::HistorySettings;
use super::listeners::{Listener, Listeners};
use super::lookup::broker_setting;
use super::memory::MemoryLimits;
use super::monitoring::MonitoringSettings;
use super::settings::STANDARD_AUTHORIZER;
use super::value::{Source, StoreMemory, Values};
use crate::planted_bug::Planted;
use crate::random::Random;
use crate::turns::TurnSizes;

/// The values of all broker settings.
#[derive(Clone, Debug)]
pub struct BrokerSettings {
    /// All values as text, for DescribeConfigs and for topics' defaults.
    pub values: Values,
    /// Where the server accepts connections. At least one.
    pub listeners: Vec<Listener>,
    /// Decides what clients may do. Without one, they may do everything.
    pub authorizer: Option<Authorizer>,
    /// Whether Metadata may create topics.
    pub auto_create_topics: bool,
    /// Whether groups get their starts in partitions that are added.
    pub inits_offsets: bool,
    /// Whether a single server creates topics with any replication factor, as a cluster does. Only a server
    /// for tests sets it.
    pub accepts_any_replication_factor: bool,
    /// Whether DeleteTopics may delete.
    pub delete_topics: bool,
    /// Maximum bytes of records in a Fetch response.
    pub fetch_max_bytes: usize,
    /// Number of waiting fetches from which idle ones wait longer than they asked. 0: they never do.
    pub fetch_crowd_size: usize,
    /// Maximum number of fetch sessions.
    pub fetch_sessions_max: usize,
    /// The id of this broker.
    pub node_id: i32,
    /// Partitions of a new topic if the client does not specify a number.
    pub num_partitions: i32,
    /// Partitions of `__consumer_offsets`.
    pub offsets_partitions: i32,
    /// How batches of `__consumer_offsets` are compressed; `None` unless somebody has set that.
    pub offsets_codec: Option<Codec>,
    /// About how many bytes of a coordinator's log are loaded at once.
    pub offsets_load_buffer_bytes: usize,
    /// Whether the protocol of consumer groups (KIP-848) is served.
    pub serves_consumer_groups: bool,
    /// Partitions of `__transaction_state` when it is created.
    pub transactions_partitions: i32,
    /// Whether the server verifies that a partition is part of the transaction, for producers of the first
    /// protocol.
    pub verifies_partitions: bool,
    /// The settings of the coordinator of transactions.
    pub transactions: milepost_transactions::TransactionSettings,
    /// How long a commit waits for the disk.
    pub offsets_commit_timeout_ms: u64,
    /// Maximum size of a request frame.
    pub request_max_bytes: usize,
    /// Half of the memory that all clients together can make the server hold. One half is for large requests
    /// that are being received, the other for everything that the node holds.
    pub half_queued_max_bytes: usize,
    /// The most memory that each part of the server takes.
    pub memory: MemoryLimits,
    /// How many connections the server accepts.
    pub connections: ConnectionLimits,
    /// The port for monitoring systems.
    pub monitoring: MonitoringSettings,
    /// Where the audit log is written; `None`: there is none.
    pub audit: Option<AuditSettings>,
    /// The history of positions.
    pub history: HistorySettings,
    /// The most that protected groups may hold together.
    pub holds_max_bytes: u64,
    /// Maximum number of commits per second of each group; `None` for no limit.
    pub group_commits_per_second: Option<f64>,
    /// The shortest session timeout that a member of a group can have.
    pub session_min_ms: u64,
    /// How long a connection can be idle.
    pub connections_max_idle_ms: u64,
    /// The number of threads for sockets; 0 if the node's thread has them.
    pub network_threads: usize,
    /// Journal bytes between two checkpoints.
    pub checkpoint_journal_bytes: u64,
    /// The id of the only cluster that this server may serve; `None` for any.
    pub cluster_id: Option<String>,
    /// The size of the cache of a server in a cluster.
    pub store_cache_bytes: u64,
    /// The time within which deleted records leave the store of a cluster.
    pub store_garbage_ms: u64,
    /// The shortest time between two writes of a cluster.
    pub store_write_interval_ms: u64,
    /// How often the server looks for segments to delete.
    pub retention_check_interval_ms: u64,
    /// How often the server looks for logs that need compaction.
    pub cleaner_backoff_ms: u64,
    /// How long the server remembers an idle producer.
    pub producer_expiration_ms: i64,
    /// The settings of the group coordinator.
    pub groups: milepost_groups::GroupSettings,
    /// What people may not expect, such as settings that were given and have no effect.
    pub notices: Vec<String>,
    /// Users that the server creates when it starts, unless they exist or were deleted.
    pub first_users: Vec<NewUser>,
    /// The sizes of turns.
    pub turns: TurnSizes,
    /// The bug that a test has planted.
    pub planted: Planted,
}

impl BrokerSettings {
    /// Creates a user when the server starts, unless the user exists:
    /// `SCRAM-SHA-256=[name=alice,password=secret]`. The text may have placeholders.
    ///
    /// # Errors
    /// What is wrong with the text, for people.
    pub fn add_first_user(&mut self, text: &str, random: &mut dyn Random) -> Result<(), String> {
        let mut salt = [0; SALT_BYTES];
        random.fill(&mut salt);
        let text = self.values.providers.resolve(text)?;
        self.first_users.push(NewUser::parse(&text, salt)?);
        Ok(())
    }

    /// Sets the id of this broker, which its cluster has chosen.
    pub fn set_node_id(&mut self, id: i32) {
        self.node_id = id;
        self.values.set(broker_setting("node.id"), "", id.to_string(), Source::Flag);
    }

    /// Divides the memory as a server of a cluster needs it.
    pub fn set_in_cluster(&mut self, store: StoreMemory) {
        self.values.store = Some(store);
        self.memory = MemoryLimits::read(&self.values);
    }

    /// Reads the typed settings out of checked values.
    ///
    /// # Errors
    /// [`ConfigError`] where values contradict each other or an address cannot be read.
    pub fn from_values(values: Values) -> Result<Self, ConfigError> {
        let others = ConfigError::both(check(&values), MemoryLimits::read(&values).check(&values));
        let (listeners, _) = ConfigError::both(Listeners::read(&values, host_name), others)?;
        Self::with_listeners(values, listeners)
    }

    /// These settings with other values. The listeners stay as they are, because they cannot change.
    ///
    /// # Errors
    /// As [`BrokerSettings::from_values`].
    pub fn with_values(&self, values: Values) -> Result<Self, ConfigError> {
        check(&values)?;
        let listeners = Listeners { all: self.listeners.clone(), notices: self.notices.clone() };
        Ok(Self {
            first_users: self.first_users.clone(),
            turns: self.turns,
            planted: self.planted,
            accepts_any_replication_factor: self.accepts_any_replication_factor,
            ..Self::with_listeners(values, listeners)?
        })
    }

    fn with_listeners(values: Values, listeners: Listeners) -> Result<Self, ConfigError> {
        let text = |name: &str| values.get(broker_setting(name)).0.trim().to_owned();
        let number = |name: &str| text(name).parse::<i64>().expect("the value was checked against its kind");
        let int = |name: &str| i32::try_from(number(name)).expect("the kind bounds it to 32 bits");
        let size = |name: &str| usize::try_from(number(name)).expect("the kind bounds it from below");
        let ms = |name: &str| u64::try_from(number(name)).expect("the kind bounds it from below");
        let memory = MemoryLimits::read(&values);
        let has_codec = values.get(broker_setting("offsets.topic.compression.codec")).1 > Source::Default;
        Ok(Self {
            listeners: listeners.all,
            authorizer: authorizer(text)?,
            auto_create_topics: text("auto.create.topics.enable") == "true",
            inits_offsets: text("milepost.init.offsets.enable") == "true",
            accepts_any_replication_factor: false,
            delete_topics: text("delete.topic.enable") == "true",
            fetch_max_bytes: size("fetch.max.bytes"),
            fetch_crowd_size: size("milepost.fetch.crowd.size"),
            fetch_sessions_max: size("max.incremental.fetch.session.cache.slots"),
            node_id: int("node.id"),
            num_partitions: int("num.partitions"),
            offsets_partitions: int("offsets.topic.num.partitions"),
            offsets_codec: has_codec.then(|| codec(number("offsets.topic.compression.codec"))),
            offsets_load_buffer_bytes: size("offsets.load.buffer.size"),
            serves_consumer_groups: serves_consumer_groups(&text("group.coordinator.rebalance.protocols"))?,
            transactions_partitions: int("transaction.state.log.num.partitions"),
            verifies_partitions: text("transaction.partition.verification.enable") == "true",
            transactions: milepost_transactions::TransactionSettings {
                max_timeout_ms: int("transaction.max.timeout.ms"),
                is_two_phase_commit_enabled: text("transaction.two.phase.commit.enable") == "true",
                abort_timed_out_interval_ms: ms(
                    "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                ),
                expiration_ms: number("transactional.id.expiration.ms"),
                remove_expired_interval_ms: ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
                transaction_version: milepost_transactions::TransactionVersion::V2,
            },
            offsets_commit_timeout_ms: ms("offsets.commit.timeout.ms"),
            request_max_bytes: size("socket.request.max.bytes"),
            half_queued_max_bytes: memory.requests_bytes / 2,
            memory,
            connections: ConnectionLimits::read(&text)?,
            monitoring: MonitoringSettings::read(&text)?,
            audit: AuditSettings::read(&text),
            history: HistorySettings::read(&text),
            holds_max_bytes: ms("milepost.holds.max.bytes"),
            group_commits_per_second: limit(int("milepost.group.commits.per.second")).map(f64::from),
            session_min_ms: ms("group.min.session.timeout.ms")
                .min(ms("group.consumer.min.session.timeout.ms")),
            connections_max_idle_ms: ms("connections.max.idle.ms"),
            network_threads: size("milepost.network.threads"),
            checkpoint_journal_bytes: ms("milepost.checkpoint.journal.bytes"),
            cluster_id: Some(text("milepost.cluster.id")).filter(|id| !id.is_empty()),
            store_cache_bytes: ms("milepost.store.cache.bytes"),
            store_garbage_ms: ms("milepost.store.garbage.ms"),
            store_write_interval_ms: ms("milepost.store.write.interval.ms"),
            retention_check_interval_ms: ms("log.retention.check.interval.ms"),
            cleaner_backoff_ms: ms("log.cleaner.backoff.ms"),
            producer_expiration_ms: number("producer.id.expiration.ms"),
            groups: group_settings(&values),
            notices: listeners.notices,
            first_users: Vec::new(),
            turns: TurnSizes::default(),
            planted: Planted::default(),
            values,
        })
    }
}

/// Finds all values that contradict each other or cannot be read, except those of listeners.
fn check(values: &Values) -> Result<(), ConfigError> {
    let text = |name: &str| values.get(broker_setting(name)).0.trim().to_owned();
    let int = |name: &str| text(name).parse::<i32>().expect("the value was checked against its kind");
    let shortest = int("group.min.session.timeout.ms");
    let longest = int("group.max.session.timeout.ms");
    let errors = [
        (shortest > longest).then(|| ConfigError::Value {
            name: "group.min.session.timeout.ms".to_owned(),
            value: shortest.to_string(),
            why: format!("it must not exceed group.max.session.timeout.ms ({longest})"),
        }),
        check_consumer_groups(&int).err(),
        authorizer(text).err(),
        serves_consumer_groups(&text("group.coordinator.rebalance.protocols")).err(),
        ConnectionLimits::read(&text).err(),
        MonitoringSettings::read(&text).err(),
    ];
    ConfigError::all(errors.into_iter().flatten())
}

/// The name of this machine, as its system knows it.
fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn authorizer(text: impl Fn(&str) -> String) -> Result<Option<Authorizer>, ConfigError> {
    let super_users = text("super.users");
    let is_open = text("allow.everyone.if.no.acl.found") == "true";
    let without_acl = if is_open { WithoutAcl::Allowed } else { WithoutAcl::Denied };
    let authorizer = Authorizer::new(&super_users, without_acl).map_err(|error| ConfigError::Value {
        name: "super.users".to_owned(),
        value: super_users.clone(),
        why: error.to_string(),
    })?;
    if !text("authorizer.class.name").is_empty() {
        return Ok(Some(authorizer));
    }
    if super_users.is_empty() {
        return Ok(None);
    }
    Err(ConfigError::Value {
        name: "authorizer.class.name".to_owned(),
        value: String::new(),
        why: format!(
            "super.users is set, but without an authorizer every client can do everything; use {STANDARD_AUTHORIZER}, or remove super.users"
        ),
    })
}

/// Each setting of consumer groups lies within its own bounds, and a member says several times a session that
/// it is alive.
fn check_consumer_groups(int: &impl Fn(&str) -> i32) -> Result<(), ConfigError> {
    let mut errors = Vec::new();
    let mut refuse = |name: String, value: i32, why: String| {
        errors.push(ConfigError::Value { name, value: value.to_string(), why });
    };
    for what in ["session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms"] {
        let name = format!("group.consumer.{what}");
        let value = int(&name);
        let min = int(&format!("group.consumer.min.{what}"));
        let max = int(&format!("group.consumer.max.{what}"));
        if !(min..=max).contains(&value) {
            let why = format!(
                "it must be between group.consumer.min.{what} ({min}) and group.consumer.max.{what} ({max})"
            );
            refuse(name, value, why);
        }
    }
    let session_ms = int("group.consumer.session.timeout.ms");
    let beat_ms = int("group.consumer.heartbeat.interval.ms");
    if beat_ms >= session_ms {
        let why = format!("it must be less than group.consumer.session.timeout.ms ({session_ms})");
        refuse("group.consumer.heartbeat.interval.ms".to_owned(), beat_ms, why);
    }
    ConfigError::all(errors)
}

/// The codec of a number, as Kafka counts them.
fn codec(number: i64) -> Codec {
    match number {
        1 => Codec::Gzip,
        2 => Codec::Snappy,
        3 => Codec::Lz4,
        4 => Codec::Zstd,
        _ => Codec::None,
    }
}

/// Whether the list of protocols has that of consumer groups. As in Kafka the classic one cannot be left out.
fn serves_consumer_groups(list: &str) -> Result<bool, ConfigError> {
    let has = |protocol: &str| list.split(',').any(|word| word.trim() == protocol);
    if has("classic") {
        return Ok(has("consumer"));
    }
    Err(ConfigError::Value {
        name: "group.coordinator.rebalance.protocols".to_owned(),
        value: list.to_owned(),
        why: "the list must contain classic".to_owned(),
    })
}

/// The assignors of the list, in its order; an empty list means the default one.
fn assignors(list: &str) -> Vec<Assignor> {
    let named = |word: &str| Assignor::ALL.into_iter().find(|assignor| assignor.name() == word.trim());
    let mut assignors: Vec<Assignor> = Vec::new();
    for assignor in list.split(',').filter_map(named) {
        if !assignors.contains(&assignor) {
            assignors.push(assignor);
        }
    }
    if assignors.is_empty() { vec![Assignor::Uniform] } else { assignors }
}

fn migration_policy(word: &str) -> MigrationPolicy {
    MigrationPolicy::ALL
        .into_iter()
        .find(|policy| policy.name() == word.trim())
        .expect("the kind names every policy")
}

fn group_settings(values: &Values) -> milepost_groups::GroupSettings {
    const MS_PER_MINUTE: i64 = 60_000;
    let number = |name: &str| {
        values
            .get(broker_setting(name))
            .0
            .trim()
            .parse::<i64>()
            .expect("the value was checked against its kind")
    };
    let int = |name: &str| i32::try_from(number(name)).expect("the kind bounds it to 32 bits");
    let size = |name: &str| usize::try_from(number(name)).expect("the kind bounds it from below");
    let ms = |name: &str| u64::try_from(number(name)).expect("the kind bounds it from below");
    milepost_groups::GroupSettings {
        min_session_timeout_ms: int("group.min.session.timeout.ms"),
        max_session_timeout_ms: int("group.max.session.timeout.ms"),
        initial_rebalance_delay_ms: ms("group.initial.rebalance.delay.ms"),
        max_size: size("group.max.size"),
        consumer_session_ms: ms("group.consumer.session.timeout.ms"),
        consumer_heartbeat_interval_ms: int("group.consumer.heartbeat.interval.ms"),
        consumer_max_size: size("group.consumer.max.size"),
        consumer_assignors: assignors(values.get(broker_setting("group.consumer.assignors")).0),
        consumer_assignment_interval_ms: ms("group.consumer.assignment.interval.ms"),
        consumer_regex_refresh_interval_ms: ms("group.consumer.regex.refresh.interval.ms"),
        consumer_migration_policy: migration_policy(
            values.get(broker_setting("group.consumer.migration.policy")).0,
        ),
        offset_metadata_max_units: size("offset.metadata.max.bytes"),
        offsets_retention_ms: number("offsets.retention.minutes").saturating_mul(MS_PER_MINUTE),
        retention_within_log_ms: values.retention_within_log_minutes().map(|minutes| minutes * MS_PER_MINUTE),
        offsets_retention_check_interval_ms: ms("offsets.retention.check.interval.ms"),
        guards_commits: values.get(broker_setting("milepost.commit.guard.enable")).0 == "true",
        planted: milepost_model::Planted::default(),
    }
}
