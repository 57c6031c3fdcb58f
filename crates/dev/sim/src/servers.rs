//! The settings of the simulated servers.

use milepost_config::log_settings;
use milepost_config::{BrokerSettings, ListenerId, Loader, TurnSizes};
use milepost_engine::Engine;
use milepost_log::{LogSettings, RecoveryReport};
use milepost_model::Now;
use milepost_node::Node;

use crate::bugs::PlantedBug;
use crate::check::{Checked, Violation};
use crate::rng::{NodeRandom, Rng};
use crate::world::{CONSUMER_TIMEOUT_MS, guards_commits, journal_bytes_max};

/// An interval that never ends within a run.
pub(crate) const NEVER_MS: u64 = 1_000_000_000;

/// The large model knows only the offsets that clients commit, and a wrong clock must be able to expire them.
const KAFKAS_RULES: [&str; 2] = ["offsets.retention.minutes=10080", "milepost.init.offsets.enable=false"];

/// The listener on which clients log in with a token.
pub(crate) const SASL_LISTENER: ListenerId = ListenerId(1);

/// The settings of every server of a run. They are small, so that much happens within a short life.
pub(crate) struct Servers {
    seed: u64,
    settings: BrokerSettings,
    pub(crate) logs: LogSettings,
}

impl Servers {
    /// `expiry_interval_ms`: how often coordinators look for expired offsets.
    pub(crate) fn choose(seed: u64, dice: &mut Rng, expiry_interval_ms: u64) -> Checked<Self> {
        Self::choose_with(seed, dice, expiry_interval_ms, &KAFKAS_RULES)
    }

    /// The same with other settings in place of [`KAFKAS_RULES`].
    pub(crate) fn choose_with(
        seed: u64,
        dice: &mut Rng,
        expiry_interval_ms: u64,
        more: &[&str],
    ) -> Checked<Self> {
        let mut settings = broker_settings(dice, expiry_interval_ms, more)?;
        settings.history.sample_interval_ms = Rng::new(seed, "history").pick(&[100, 1_000, 60_000]);
        settings.groups.guards_commits = guards_commits(seed);
        settings.turns = turn_sizes(seed);
        let logs = LogSettings {
            checkpoint_journal_bytes: dice.pick(&[2000, 8000, 30_000]),
            max_journal_bytes: journal_bytes_max(seed),
            max_round_bytes: dice.pick(&[1500, 20_000, 4 << 20]),
            early_cleaning_bytes: dice.pick(&[1500, 6000, 10 << 20]),
            max_unwritten_bytes: dice.pick(&[0, 2000, 5000]),
            max_recent_bytes: dice.pick(&[0, 3000, 8 << 20]),
            ..log_settings(&settings)
        };
        Ok(Self { seed, settings, logs })
    }

    /// Plants a bug in all servers.
    pub(crate) fn plant(&mut self, bug: PlantedBug) {
        bug.plant_in_settings(&mut self.settings, &mut self.logs);
    }

    /// Starts the server with this number.
    pub(crate) fn start(
        &self,
        engine: Engine,
        number: u32,
        now: Now,
    ) -> Result<(Node, RecoveryReport), String> {
        let random = Box::new(NodeRandom(Rng::new(self.seed, &format!("node {number}"))));
        let (settings, logs) = (self.settings.clone(), self.logs.clone());
        Node::start(engine, settings, logs, random, now).map_err(|error| error.to_string())
    }
}

/// Turns of one to three items. In half of the runs the node opens no batch itself, so small ones become jobs
/// too.
fn turn_sizes(seed: u64) -> TurnSizes {
    let mut dice = Rng::new(seed, "turns");
    let sizes = TurnSizes::with_item_count(1 + dice.index(3));
    TurnSizes { inline_batches_ns: dice.pick(&[0, sizes.inline_batches_ns]), ..sizes }
}

fn broker_settings(dice: &mut Rng, expiry_interval_ms: u64, more: &[&str]) -> Checked<BrokerSettings> {
    let roll_ms = dice.pick(&["100", "1000", "604800000"]);
    let assignment_interval_ms = dice.pick(&[0, 300]);
    let flags = [
        "listeners=PLAINTEXT://localhost:9092,SASL_PLAINTEXT://localhost:9093".to_owned(),
        "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
        // The node fetches nothing; the simulated threads check the tokens.
        "sasl.oauthbearer.jwks.endpoint.url=https://localhost/keys".to_owned(),
        "sasl.oauthbearer.expected.issuer=https://localhost".to_owned(),
        "sasl.oauthbearer.expected.audience=kafka".to_owned(),
        "offsets.topic.num.partitions=3".to_owned(),
        "transaction.state.log.num.partitions=3".to_owned(),
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=100".to_owned(),
        "group.initial.rebalance.delay.ms=20".to_owned(),
        "group.min.session.timeout.ms=100".to_owned(),
        "group.consumer.min.session.timeout.ms=100".to_owned(),
        format!("group.consumer.session.timeout.ms={CONSUMER_TIMEOUT_MS}"),
        "group.consumer.min.heartbeat.interval.ms=50".to_owned(),
        "group.consumer.heartbeat.interval.ms=100".to_owned(),
        format!("group.consumer.assignment.interval.ms={assignment_interval_ms}"),
        format!("offsets.retention.check.interval.ms={expiry_interval_ms}"),
        "log.retention.check.interval.ms=50".to_owned(),
        "log.cleaner.backoff.ms=50".to_owned(),
        "auto.create.topics.enable=false".to_owned(),
        // The wall clock may be set back after a producer has sent a batch.
        format!("log.message.timestamp.after.max.ms={}", i64::MAX),
        format!("log.roll.ms={roll_ms}"),
    ];
    let mut loader = Loader::default();
    let refused =
        |error: &dyn std::error::Error| Violation::new(format!("the settings are refused: {error}"));
    for flag in flags.iter().map(String::as_str).chain(more.iter().copied()) {
        loader.flag(flag).map_err(|error| refused(&error))?;
    }
    loader.finish().map_err(|error| refused(&error))
}
