//! The flags by which every command finds its cluster.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use milepost_client::{Address, ClientError, Cluster, Options, Stop};

use crate::embedded::{self, Identity};
use crate::failure::{Failure, say};
use crate::interrupt;
use crate::pipeline::{Pipeline, is_kafka, is_other_system};
use crate::quote;
use crate::settings::{self, ClientSettings, Properties};

const BOOTSTRAP_VARIABLE: &str = "MILEPOST_BOOTSTRAP";
/// The address for faults and the verdict, which `milepost test` sets.
pub(crate) const CONTROL_VARIABLE: &str = "MILEPOST_CONTROL";
/// The scenarios of a sweep, and the addresses of its server, which the sweep sets.
const SCENARIO_VARIABLE: &str = "MILEPOST_SCENARIO";
pub(crate) const SWEEP_SERVER_VARIABLE: &str = "MILEPOST_SWEEP_SERVER";
const PROFILE_VARIABLE: &str = "MILEPOST_PROFILE";
/// The folder of snapshots, see the flag of that name.
pub(crate) const SNAPSHOTS_VARIABLE: &str = "MILEPOST_SNAPSHOTS";
/// The history, see the flag `--recorded`.
pub(crate) const RECORDED_VARIABLE: &str = "MILEPOST_RECORDED";
/// The environment variables of the client commands. `serve` must not take them for settings.
pub(crate) const CLIENT_VARIABLES: [&str; 7] = [
    BOOTSTRAP_VARIABLE,
    CONTROL_VARIABLE,
    PROFILE_VARIABLE,
    RECORDED_VARIABLE,
    SCENARIO_VARIABLE,
    SNAPSHOTS_VARIABLE,
    SWEEP_SERVER_VARIABLE,
];
pub(crate) const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
/// Above these flags in the help.
const HEADING: &str = "Connection options";

/// The flags that select a cluster and how to connect to it.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterFlags {
    /// Brokers to connect to, comma-separated [env: MILEPOST_BOOTSTRAP] [default: 127.0.0.1:9092]
    ///
    /// The environment variable has no effect if --profile or --client-config names the brokers. Commands that take addresses of other
    /// systems also take one here; a name is then the rest of its path.
    #[arg(long, short, value_name = "HOST:PORT", help_heading = HEADING, hide_short_help = true)]
    bootstrap: Option<String>,
    /// Use this profile of ~/.config/milepost/config.toml [env: MILEPOST_PROFILE]
    ///
    /// A profile is a table [profiles.NAME] with the settings of Kafka's clients: bootstrap.servers, security.protocol,
    /// sasl.* and ssl.*. If XDG_CONFIG_HOME is set, the file is $XDG_CONFIG_HOME/milepost/config.toml. The environment
    /// variable has no effect if --bootstrap, --client-config or MILEPOST_BOOTSTRAP is set.
    #[arg(long, value_name = "PROFILE", conflicts_with = "client_config", help_heading = HEADING, hide_short_help = true)]
    profile: Option<String>,
    /// Read the connection settings from a Kafka client's properties file
    ///
    /// Files of Java clients and of librdkafka work. The command uses bootstrap.servers, client.id, security.protocol,
    /// sasl.* and ssl.*, and ignores all other settings.
    #[arg(long, value_name = "FILE", help_heading = HEADING, hide_short_help = true)]
    client_config: Option<PathBuf>,
    /// Give up on an operation after this many seconds, retries included [default: 30]
    ///
    /// `group watch` and `exporter` try again after each timeout, so their defaults are 5 and 10.
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds, help_heading = HEADING, hide_short_help = true)]
    timeout: Option<Duration>,
    #[arg(skip = embedded::identity())]
    identity: Identity,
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
    /// Connects. From now on Ctrl-C ends whatever waits for the cluster.
    pub(crate) fn connect(&self) -> Result<Cluster, Failure> {
        self.connect_for_steps_of(Options::default().timeout)
    }

    /// As [`ClusterFlags::connect`], with another default for `--timeout`.
    pub(crate) fn connect_for_steps_of(&self, timeout: Duration) -> Result<Cluster, Failure> {
        self.connect_until(timeout, interrupt::catch()?)
    }

    /// As [`ClusterFlags::connect_for_steps_of`], for a caller that handles signals itself.
    pub(crate) fn connect_until(&self, timeout: Duration, stop: Stop) -> Result<Cluster, Failure> {
        self.try_to_connect(timeout, stop)?.map_err(unconnected)
    }

    /// As [`ClusterFlags::connect_until`]. The outer error is one of the settings.
    pub(crate) fn try_to_connect(
        &self,
        timeout: Duration,
        stop: Stop,
    ) -> Result<Result<Cluster, ClientError>, Failure> {
        let (bootstrap, options) = self.options(timeout, stop)?;
        Ok(log_in(bootstrap, options))
    }

    /// Refuses invalid settings, without a connection.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.options(Options::default().timeout, Stop::default()).map(drop)
    }

    fn options(&self, timeout: Duration, stop: Stop) -> Result<(Vec<Address>, Options), Failure> {
        let profile = self.named_profile();
        let settings = self.file_settings(profile.as_deref())?;
        let settings = match &self.identity.login {
            Some(login) => ClientSettings::with_login(settings, login.clone())?,
            None => ClientSettings::of(settings)?,
        };
        // A profile must name its own cluster, not that of the environment.
        if let (Some(name), None, None) = (&profile, &self.bootstrap, &settings.bootstrap) {
            return Err(Failure::Usage(format!(
                "profile {name:?} does not set bootstrap.servers; set it there, or use --bootstrap"
            )));
        }
        let bootstrap = self.bootstrap.clone().or(settings.bootstrap).or_else(bootstrap_variable);
        let bootstrap = bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP);
        if is_other_system(bootstrap) {
            return Err(only_kafka(bootstrap));
        }
        if settings.security.tls.is_none() && names_tls(bootstrap) {
            say(
                "this connection is not encrypted, although the address names TLS; set security.protocol=SSL or SASL_SSL in a \
                 profile or with --client-config",
            );
        }
        let bootstrap = Address::parse_list(bootstrap)?;
        let defaults = Options::default();
        let timeout = self.timeout.unwrap_or(timeout);
        let options = Options {
            client_id: settings
                .client_id
                .or(self.identity.client_id.map(str::to_owned))
                .unwrap_or(defaults.client_id),
            timeout,
            connect_timeout: timeout.min(defaults.connect_timeout),
            security: settings.security,
            stop,
            ..defaults
        };
        Ok((bootstrap, options))
    }

    /// For a command that knows only Kafka: turns names of the form `kafka://HOST/GROUP` into groups of that cluster, and refuses other
    /// addresses.
    pub(crate) fn localise(&mut self, names: &mut [String]) -> Result<(), Failure> {
        if !names.iter().any(|name| crate::pipeline::is_address(name)) {
            return Ok(());
        }
        let mut cluster: Option<Self> = None;
        for name in names {
            let Some(pipeline) = Pipeline::of(self, std::slice::from_ref(name))? else { continue };
            let address = &pipeline.addresses[0];
            if !is_kafka(address) {
                return Err(only_kafka(name));
            }
            let flags = pipeline.kafka_flags(address);
            if address.path.is_empty()
                || cluster.as_ref().is_some_and(|other| other.bootstrap != flags.bootstrap)
            {
                return Err(Failure::Usage(format!(
                    "{address}: expected kafka://HOST/GROUP, with the same cluster for all groups"
                )));
            }
            (*name, cluster) = (address.name().to_owned(), Some(flags));
        }
        if let Some(cluster) = cluster {
            *self = cluster;
        }
        Ok(())
    }

    pub(crate) fn bootstrap(&self) -> Option<&str> {
        self.bootstrap.as_deref()
    }

    pub(crate) fn with_bootstrap(&self, bootstrap: Option<String>) -> Self {
        Self { bootstrap, ..self.clone() }
    }

    /// The same cluster and profile, both named by flags.
    pub(crate) fn pinned(&self, bootstrap: String) -> Self {
        Self { bootstrap: Some(bootstrap), profile: self.named_profile(), ..self.clone() }
    }

    pub(crate) fn with_identity(&self, identity: Identity) -> Self {
        Self { identity, ..self.clone() }
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Whether the command line itself names a profile.
    pub(crate) fn has_profile(&self) -> bool {
        self.profile.is_some()
    }

    /// The brokers in the profile or the file of settings.
    pub(crate) fn brokers_in_file(&self) -> Result<Option<String>, Failure> {
        settings::brokers(self.file_settings(self.named_profile().as_deref())?)
    }

    /// The address of another system in the variable for `--bootstrap`, unless a profile or a file names a cluster.
    pub(crate) fn address_in_variable(&self) -> Result<Option<String>, Failure> {
        let variable = bootstrap_variable().filter(|value| is_other_system(value) && !self.has_profile());
        Ok(if variable.is_some() && self.brokers_in_file()?.is_none() { variable } else { None })
    }

    /// The Kafka brokers that the user has named in any way. A profile never takes those of the environment.
    pub(crate) fn named_brokers(&self) -> Result<Option<String>, Failure> {
        let all = [
            self.bootstrap.clone(),
            self.brokers_in_file()?,
            bootstrap_variable().filter(|_| !self.has_profile()),
        ];
        Ok(all.into_iter().flatten().find(|bootstrap| !is_other_system(bootstrap)))
    }

    /// The flags that select the cluster, for another command line.
    pub(crate) fn words(&self) -> String {
        let pairs = self.pairs().filter(|(flag, _)| *flag != "--timeout");
        pairs.map(|(flag, value)| quote::flag(flag, &value)).collect()
    }

    /// All of these flags that are given, with their values.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&'static str, String)> {
        let flags = [
            ("--bootstrap", self.bootstrap.clone()),
            ("--profile", self.profile.clone()),
            ("--client-config", self.client_config.as_ref().map(|path| path.to_string_lossy().into_owned())),
            ("--timeout", self.timeout.map(|timeout| timeout.as_secs_f64().to_string())),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some((flag, value?)))
    }

    /// A setting of the profile, if there is one.
    pub(crate) fn profile_setting(&self, name: &str) -> Result<Option<String>, Failure> {
        Ok(self.profile_settings()?.remove(name))
    }

    /// All settings of the profile.
    pub(crate) fn profile_settings(&self) -> Result<Properties, Failure> {
        if self.client_config.is_some() {
            return Ok(Properties::new());
        }
        self.file_settings(self.named_profile().as_deref())
    }

    /// The name of the profile to use, if any. The profile of the environment counts only if nothing else names the
    /// cluster, so that its password never goes to another one.
    fn named_profile(&self) -> Option<String> {
        let alone = self.bootstrap.is_none()
            && self.client_config.is_none()
            && std::env::var_os(BOOTSTRAP_VARIABLE).is_none();
        let variable = || std::env::var(PROFILE_VARIABLE).ok().filter(|name| alone && !name.is_empty());
        self.profile.clone().or_else(variable)
    }

    /// The settings in the file or profile, if there is one.
    fn file_settings(&self, profile: Option<&str>) -> Result<Properties, Failure> {
        if let Some(path) = &self.client_config {
            return settings::properties(path);
        }
        let Some(name) = profile else { return Ok(Properties::new()) };
        let path = settings::config_path().ok_or_else(|| {
            Failure::Usage("cannot find the profiles: neither HOME nor XDG_CONFIG_HOME is set".to_owned())
        })?;
        settings::profile(&path, name)
    }
}

/// Connects. A properties file does not name its encoding, so a login that is refused in Latin-1 is tried once more in UTF-8.
fn log_in(bootstrap: Vec<Address>, mut options: Options) -> Result<Cluster, ClientError> {
    let in_utf8 = options.security.login.as_ref().and_then(settings::in_utf8);
    match Cluster::connect(bootstrap.clone(), options.clone()) {
        Err(ClientError::Authentication { .. }) if in_utf8.is_some() => {
            options.security.login = in_utf8;
            Cluster::connect(bootstrap, options)
        }
        result => result,
    }
}

fn bootstrap_variable() -> Option<String> {
    std::env::var(BOOTSTRAP_VARIABLE).ok().filter(|value| !value.is_empty())
}

/// The rest of the address is not repeated: nothing has checked it for a password.
fn only_kafka(address: &str) -> Failure {
    let scheme = address.split("://").next().unwrap_or_default();
    Failure::Usage(format!(
        "this command works only with Kafka, not with {scheme}://; `milepost group describe` takes any address"
    ))
}

/// Adds what to do next if no server listens on an address of this machine.
fn unconnected(error: ClientError) -> Failure {
    let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match &error {
        ClientError::Connect { address, source }
            if source.kind() == ErrorKind::ConnectionRefused && is_local(&address.host) =>
        {
            Failure::Unreachable(format!(
                "{error}; start a server with `milepost serve`, or specify the address of another with --bootstrap"
            ))
        }
        _ => error.into(),
    }
}

/// Whether an address has the prefix of a protocol with TLS. It has no effect, as in Kafka's clients.
fn names_tls(bootstrap: &str) -> bool {
    let mut protocols = bootstrap.split(',').filter_map(|address| address.trim().split_once("://"));
    protocols.any(|(protocol, _)| protocol.to_ascii_uppercase().ends_with("SSL"))
}

/// The longest time that a flag accepts.
const LONGEST_SECONDS: f64 = 86_400.0;

/// As [`parse_seconds`], and also 0.
pub(crate) fn parse_seconds_or_none(text: &str) -> Result<Duration, String> {
    if text.strip_suffix('s').unwrap_or(text).parse() == Ok(0.0) {
        return Ok(Duration::ZERO);
    }
    parse_seconds(text).map_err(|_| format!("expected a number of seconds from 0 to {LONGEST_SECONDS}"))
}

/// Parses seconds, with or without the unit.
pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    match text.strip_suffix('s').unwrap_or(text).parse::<f64>() {
        Ok(seconds) if seconds > 0.0 && seconds <= LONGEST_SECONDS => Ok(Duration::from_secs_f64(seconds)),
        _ => Err(format!("expected a number of seconds above 0 and up to {LONGEST_SECONDS}")),
    }
}
