//! The flags by which every command finds its cluster, its history and its snapshots.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use clap::{Args, ValueEnum};
use milepost_assess::LagLimit;
use milepost_client::{Cluster, Stop};
use milepost_kafka_admin::history::kept::Location;
use milepost_kafka_admin::snapshot::Store;
use milepost_kafka_admin::time::parse_span_ms;
use milepost_ops::addresses::is_other_system;
use milepost_ops::environment::{
    BOOTSTRAP_VARIABLE, PROFILE_VARIABLE, RECORDED_VARIABLE, SNAPSHOTS_VARIABLE,
};
use milepost_ops::pipeline::{group_at_brokers, kafka_groups};
use milepost_ops::{Session, parse_history};

use crate::failure::Failure;
use crate::paths::folder;
use crate::{host, interrupt, terminal};

/// The address for faults and the verdict, which `milepost test` sets.
pub(crate) const CONTROL_VARIABLE: &str = "MILEPOST_CONTROL";
/// The scenarios of a sweep, and the addresses of its server, which the sweep sets.
const SCENARIO_VARIABLE: &str = "MILEPOST_SCENARIO";
pub(crate) const SWEEP_SERVER_VARIABLE: &str = "MILEPOST_SWEEP_SERVER";
/// Which copy of the consumer a process of a sweep is.
const COPY_VARIABLE: &str = "MILEPOST_CONSUMER_COPY";
/// The environment variables of the client commands. `serve` must not take them for settings.
pub(crate) const CLIENT_VARIABLES: [&str; 8] = [
    BOOTSTRAP_VARIABLE,
    CONTROL_VARIABLE,
    COPY_VARIABLE,
    PROFILE_VARIABLE,
    RECORDED_VARIABLE,
    SCENARIO_VARIABLE,
    SNAPSHOTS_VARIABLE,
    SWEEP_SERVER_VARIABLE,
];
/// The heading of the connection flags in the help.
pub(crate) const CONNECTION_HEADING: &str = "Connection options";
/// The heading of the flags of a change in the help.
pub(crate) const SAFETY_HEADING: &str = "Safety options";

/// The flags that select a cluster and how to connect to it.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterFlags {
    /// Brokers to connect to, comma-separated [env: MILEPOST_BOOTSTRAP] [default: 127.0.0.1:9092]
    ///
    /// `MILEPOST_BOOTSTRAP` is ignored if --profile or --client-config names the brokers.
    ///
    /// --bootstrap can also point to a system other than Kafka, if the command supports it. For example,
    /// `milepost group describe billing --bootstrap nats://HOST/ORDERS` describes the NATS consumer `billing`
    /// of the stream ORDERS.
    #[arg(long, short, value_name = "HOST:PORT", help_heading = CONNECTION_HEADING, hide_short_help = true)]
    bootstrap: Option<String>,
    /// Use this profile of ~/.config/milepost/config.toml [env: MILEPOST_PROFILE]
    ///
    /// A profile is a named set of connection settings. Write it as a section `[profiles.NAME]` of
    /// config.toml, with Kafka's client settings: bootstrap.servers, security.protocol, sasl.* and ssl.*. If
    /// XDG_CONFIG_HOME is set, milepost reads $XDG_CONFIG_HOME/milepost/config.toml.
    ///
    /// The variable MILEPOST_PROFILE selects a default profile. It is ignored if you name a cluster with
    /// --bootstrap, --client-config or MILEPOST_BOOTSTRAP.
    #[arg(long, value_name = "PROFILE", conflicts_with = "client_config", help_heading = CONNECTION_HEADING, hide_short_help = true)]
    profile: Option<String>,
    /// Read the connection settings from a Kafka client's properties file
    ///
    /// --client-config accepts the properties files of both Java clients and librdkafka. The command uses
    /// bootstrap.servers, client.id, security.protocol, sasl.*, ssl.* and the schema registry settings, and
    /// ignores all other settings.
    #[arg(long, value_name = "FILE", help_heading = CONNECTION_HEADING, hide_short_help = true)]
    client_config: Option<PathBuf>,
    /// Give up on an operation after this many seconds, retries included [default: 30]
    ///
    /// `group watch` and `exporter` retry after a timeout, so their default --timeout is shorter: 5 seconds
    /// for `group watch`, and 10 for `exporter`. For `group wait`, it limits the whole wait.
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds, help_heading = CONNECTION_HEADING, hide_short_help = true)]
    timeout: Option<Duration>,
    /// Set after the warnings about the settings, because some commands make several sessions.
    #[arg(skip)]
    warned: OnceLock<()>,
}

/// What the output looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text for people; the wording may change
    Text,
    /// JSON for programs; fields are only ever added
    Json,
}

impl ClusterFlags {
    /// The session of a command. From now on Ctrl-C ends whatever it waits for.
    pub(crate) fn session(&self) -> Result<Session, Failure> {
        let session = self.session_until(interrupt::catch()?);
        if self.warned.set(()).is_ok() {
            session.warn_of_unread_brokers();
            session.warn_of_unread_security();
        }
        Ok(session)
    }

    /// As [`ClusterFlags::session`], with a history and snapshots.
    pub(crate) fn session_with(
        &self,
        recorded: &RecordedFlags,
        store: &StoreFlags,
    ) -> Result<Session, Failure> {
        Ok(Session {
            recorded: recorded.recorded.clone(),
            snapshots: store.snapshots.clone(),
            ..self.session()?
        })
    }

    /// As [`ClusterFlags::session_with`], for a change. SIGHUP ends it too.
    pub(crate) fn session_for_change(
        &self,
        recorded: &RecordedFlags,
        store: &StoreFlags,
    ) -> Result<Session, Failure> {
        let session = self.session_until(interrupt::catch_with_hangup()?);
        // The warnings about security belong to the plan, where its consent and its JSON need them.
        session.warn_of_unread_brokers();
        Ok(Session { recorded: recorded.recorded.clone(), snapshots: store.snapshots.clone(), ..session })
    }

    /// The session of a caller that handles signals itself.
    pub(crate) fn session_until(&self, stop: Stop) -> Session {
        let Self { bootstrap, profile, client_config, timeout, .. } = self.clone();
        Session { bootstrap, profile, client_config, timeout, stop, ..terminal::session() }
    }

    /// Turns each `kafka://HOST/GROUP` into the name of its group, and these flags into those of its cluster.
    /// Addresses of several clusters or systems stay as they are.
    pub(crate) fn resolve_groups(&mut self, names: &mut [String]) -> Result<(), Failure> {
        if names.is_empty() {
            return Ok(());
        }
        self.resolve_at_brokers(names)?;
        if let Some(groups) = kafka_groups(&self.session_until(Stop::default()), names)? {
            names.clone_from_slice(&groups.names);
            self.bootstrap = groups.session.bootstrap;
            self.profile = groups.session.profile;
        }
        Ok(())
    }

    /// As [`ClusterFlags::resolve_groups`], for one name.
    pub(crate) fn resolve_group(&mut self, name: &mut String) -> Result<(), Failure> {
        self.resolve_groups(std::slice::from_mut(name))
    }

    /// If `--bootstrap` names brokers, turns each address of a group there into its name.
    pub(crate) fn resolve_at_brokers(&self, names: &mut [String]) -> Result<(), Failure> {
        let Some(brokers) = self.bootstrap.as_deref().filter(|text| !is_other_system(text)) else {
            return Ok(());
        };
        // A group may have a name that looks like an address. Printed commands put such a name after `--`.
        let literals: Vec<OsString> = host::arguments().into_iter().skip_while(|word| word != "--").collect();
        for name in names {
            if !literals.iter().any(|word| word == name.as_str()) {
                *name = group_at_brokers(brokers, name)?;
            }
        }
        Ok(())
    }

    pub(crate) fn connect(&self) -> Result<Cluster, Failure> {
        Ok(self.session()?.connect()?)
    }

    /// The flags that select the cluster, for another command line.
    pub(crate) fn words(&self) -> String {
        self.session_until(Stop::default()).cluster_flags()
    }
}

/// The flag that selects a history.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RecordedFlags {
    /// Folder or topic of `milepost record` [env: MILEPOST_RECORDED]
    ///
    /// --recorded says where the offset history is stored: in a folder, or in a Kafka topic. `--recorded
    /// topic:` is short for `--recorded topic:__milepost_history`. In a profile, the setting is `recorded`.
    ///
    /// Without --recorded, `milepost record` writes the history to ~/.local/share/milepost/history. Other
    /// commands look for it both in that folder and in the topic __milepost_history.
    #[arg(long, value_name = "DIR|topic:NAME", value_parser = parse_history, help_heading = CONNECTION_HEADING, hide_short_help = true)]
    recorded: Option<Location>,
}

/// The flag that selects a schema registry.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RegistryFlags {
    /// Schema registry that decodes Avro, Protobuf and JSON Schema
    ///
    /// You can also set schema.registry.url and the registry's credentials in a profile or in the
    /// --client-config file. If --schema-registry names a different registry, milepost does not use those
    /// settings for it.
    #[arg(long, value_name = "URL", help_heading = CONNECTION_HEADING, hide_short_help = true)]
    schema_registry: Option<String>,
}

impl RegistryFlags {
    /// The session with this registry.
    pub(crate) fn apply(&self, session: Session) -> Session {
        Session { schema_registry: self.schema_registry.clone(), ..session }
    }
}

/// The flag that sets a team's own limits.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct LagLimitFlags {
    /// How far readers may be behind, such as 'payments-*=5m'
    ///
    /// For example, `--lag-limit 'payments-*=5m'` warns when a group that matches `payments-*` is more than
    /// five minutes behind. Until then, milepost does not warn just because the group is stopped or makes no
    /// progress. If you repeat the flag, the first matching pattern applies. In a profile, the setting is
    /// `lag_limits`.
    #[arg(long = "lag-limit", value_name = "PATTERN=TIME", hide_short_help = true)]
    lag_limits: Vec<LagLimit>,
}

impl LagLimitFlags {
    /// The session with these limits.
    pub(crate) fn apply(&self, session: Session) -> Session {
        Session { lag_limits: self.lag_limits.clone(), ..session }
    }
}

/// The folder of snapshots.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct StoreFlags {
    /// Folder of snapshots [env: MILEPOST_SNAPSHOTS] [default: ~/.local/share/milepost/snapshots]
    ///
    /// If XDG_DATA_HOME is set, the default snapshot folder is $XDG_DATA_HOME/milepost/snapshots.
    #[arg(long, value_name = "DIR", value_parser = folder(), help_heading = SAFETY_HEADING, hide_short_help = true)]
    snapshots: Option<PathBuf>,
}

impl StoreFlags {
    pub(crate) fn store(&self) -> Result<Store, Failure> {
        Ok(Session { snapshots: self.snapshots.clone(), ..terminal::session() }.store()?)
    }
}

/// The longest time that [`parse_seconds`] accepts.
const LONGEST_SECONDS: u64 = 86_400;

/// Parses a time to wait: a number of seconds, or a duration with units such as `1m30s`.
pub(crate) fn parse_wait(text: &str) -> Option<Duration> {
    if let Ok(seconds) = text.strip_suffix('s').unwrap_or(text).parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    parse_span_ms(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// As [`parse_seconds`], and also 0.
pub(crate) fn parse_seconds_or_none(text: &str) -> Result<Duration, String> {
    let wait = parse_wait(text).filter(|wait| *wait <= Duration::from_secs(LONGEST_SECONDS));
    wait.ok_or_else(|| {
        format!("expected a number of seconds from 0 to {LONGEST_SECONDS}, or a duration such as 2m")
    })
}

/// Parses a time to wait that is neither 0 nor longer than a day.
pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let wait = parse_seconds_or_none(text).ok().filter(|wait| !wait.is_zero());
    wait.ok_or_else(|| {
        format!("expected a number of seconds above 0 and up to {LONGEST_SECONDS}, or a duration such as 2m")
    })
}
