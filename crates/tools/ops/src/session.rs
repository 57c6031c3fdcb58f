//! What every operation gets from its caller: the cluster or profile, who acts, the folders, and the signal to stop.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{Address, ClientError, Cluster, Login, Options, Stop};
use milepost_kafka_admin::history::kept::{DEFAULT_TOPIC, Location};
use milepost_kafka_admin::snapshot::Store;
use milepost_systems::{Context, Opened, System};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::addresses::{is_other_system, only_kafka};
use crate::assess::{LagLimit, LagLimits};
use crate::environment::{
    BOOTSTRAP_VARIABLE, Environment, PROFILE_VARIABLE, RECORDED_VARIABLE, SNAPSHOTS_VARIABLE,
};
use crate::registries::Registries;
use crate::reporter::{Notes, Reporter};
use crate::settings::{self, ADDRESSES, ClientSettings, INCLUDE, LAG_LIMITS, Properties};
use crate::{Error, Remark, pattern, quote};

/// The brokers if nothing names any.
pub const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
/// The setting of a profile that names the history.
const HISTORY_SETTING: &str = "recorded";
/// How many similar notes a person gets.
const SIMILAR_NOTES_MAX: usize = 5;
/// What cannot be in the name of a cluster's folder.
const UNSAFE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Makes the adapter for an address.
pub type OpenAdapter = dyn Fn(&milepost_positions::Address, &Context) -> Opened + Send + Sync;

/// Who connects, if that is not what the settings say.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// It replaces the login of the settings. Such a person gets no history from a folder.
    pub login: Option<Login>,
    /// The default for `client.id`.
    pub client_id: Option<&'static str>,
    /// Whether the person may see less than the login does, so that an error must not suggest other groups.
    pub is_confined: bool,
}

/// The surroundings of an operation. A field that is `None` gets its value from the profile or the environment, or has its default.
#[derive(Clone)]
pub struct Session {
    /// Brokers, or the address of another system.
    pub bootstrap: Option<String>,
    /// The name of a profile.
    pub profile: Option<String>,
    /// A properties file in place of a profile.
    pub client_config: Option<PathBuf>,
    /// The longest time for one step, retries included.
    pub timeout: Option<Duration>,
    /// The history that a recorder keeps.
    pub recorded: Option<Location>,
    /// The folder of snapshots and operations.
    pub snapshots: Option<PathBuf>,
    /// Limits on the lags of readers. They come before those of the profile.
    pub lag_limits: Vec<LagLimit>,
    /// Patterns for the groups whose offsets this process keeps from expiring.
    pub kept_groups: Vec<String>,
    /// The addresses of the schema registry.
    pub schema_registry: Option<String>,
    /// The registries in use, with their schemas.
    pub registries: Registries,
    /// Who connects.
    pub identity: Identity,
    /// The variables.
    pub environment: Environment,
    /// Ends every wait.
    pub stop: Stop,
    /// Gets notes and progress.
    pub reporter: Arc<dyn Reporter>,
    /// The way to other systems.
    pub adapters: Arc<OpenAdapter>,
}

impl Session {
    /// A session that names nothing itself.
    pub fn new(environment: Environment, reporter: Arc<dyn Reporter>) -> Self {
        Self {
            bootstrap: None,
            profile: None,
            client_config: None,
            timeout: None,
            recorded: None,
            snapshots: None,
            lag_limits: Vec::new(),
            kept_groups: Vec::new(),
            schema_registry: None,
            registries: Registries::default(),
            identity: Identity::default(),
            environment,
            stop: Stop::default(),
            reporter,
            adapters: Arc::new(|address, context| (System::of(address)?.open)(address, context)),
        }
    }

    /// The same session, with its notes kept for the caller.
    pub fn with_notes(&self) -> (Self, Arc<Notes>) {
        let notes = Arc::new(Notes::default());
        (Self { reporter: notes.clone(), ..self.clone() }, notes)
    }

    /// The same session for other brokers.
    pub fn with_bootstrap(&self, bootstrap: Option<String>) -> Self {
        Self { bootstrap, ..self.clone() }
    }

    /// The same cluster and profile, both named explicitly.
    pub fn pinned(&self, bootstrap: String) -> Self {
        Self { bootstrap: Some(bootstrap), profile: self.named_profile(), ..self.clone() }
    }

    pub(crate) fn note(&self, message: &str) {
        self.reporter.note(message);
    }

    pub(crate) fn warn(&self, warning: Remark) {
        self.reporter.warn(warning);
    }

    pub(crate) fn status(&self, message: &str) {
        self.reporter.status(message);
    }

    /// Reports the first few of many similar notes, and the number of the others.
    pub fn note_few(&self, messages: &[String]) {
        messages.iter().take(SIMILAR_NOTES_MAX).for_each(|message| self.note(message));
        if messages.len() > SIMILAR_NOTES_MAX {
            self.note(&format!("… and {} more like this", messages.len() - SIMILAR_NOTES_MAX));
        }
    }

    /// Fails with the last of these errors, if there is one, and reports the others.
    pub fn fail(&self, mut errors: Vec<impl Into<Error>>) -> Result<(), Error> {
        let last = errors.pop();
        errors.into_iter().for_each(|error| self.note(&error.into().to_string()));
        last.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Connects to the Kafka cluster.
    pub fn connect(&self) -> Result<Cluster, Error> {
        self.connect_for_steps_of(Options::default().timeout)
    }

    /// As [`Session::connect`], with another default for the timeout.
    pub fn connect_for_steps_of(&self, timeout: Duration) -> Result<Cluster, Error> {
        self.try_to_connect(timeout)?.map_err(unconnected)
    }

    /// As [`Session::connect_for_steps_of`]. The outer error is one of the settings.
    pub fn try_to_connect(&self, timeout: Duration) -> Result<Result<Cluster, ClientError>, Error> {
        let (bootstrap, options) = self.options(timeout)?;
        Ok(log_in(bootstrap, options))
    }

    /// Refuses invalid settings, without a connection.
    pub fn check(&self) -> Result<(), Error> {
        self.options(Options::default().timeout).map(drop)
    }

    fn options(&self, timeout: Duration) -> Result<(Vec<Address>, Options), Error> {
        let profile = self.named_profile();
        let settings = self.file_settings(profile.as_deref())?;
        let settings = match &self.identity.login {
            Some(login) => ClientSettings::with_login(settings, login.clone())?,
            None => ClientSettings::of(settings)?,
        };
        // A profile must name its own cluster, not that of the environment.
        if let (Some(name), None, None) = (&profile, &self.bootstrap, &settings.bootstrap) {
            if let Some(included) = self.profile_settings()?.get(INCLUDE) {
                return Err(Error::Usage(format!(
                    "profile {name:?} has no brokers of its own, and only `milepost ui` reads those that it includes; use one of these: {}",
                    included.replace('\n', ", ")
                )));
            }
            return Err(Error::Usage(format!(
                "profile {name:?} does not set bootstrap.servers; set it there, or use --bootstrap"
            )));
        }
        let bootstrap = self
            .bootstrap
            .clone()
            .or(settings.bootstrap)
            .or_else(|| self.environment.text(BOOTSTRAP_VARIABLE));
        let bootstrap = bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP);
        if is_other_system(bootstrap) {
            return Err(only_kafka(bootstrap));
        }
        if settings.security.tls.is_none() && names_tls(bootstrap) {
            self.note(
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
            stop: self.stop.clone(),
            ..defaults
        };
        Ok((bootstrap, options))
    }

    /// The brokers in the profile or the file of settings.
    pub(crate) fn brokers_in_file(&self) -> Result<Option<String>, Error> {
        settings::brokers(self.client_settings()?)
    }

    /// All settings of the profile or the file of settings.
    pub(crate) fn client_settings(&self) -> Result<Properties, Error> {
        self.file_settings(self.named_profile().as_deref())
    }

    /// The address of another system in the variable for `--bootstrap`, unless a profile or a file names a cluster.
    pub(crate) fn address_in_variable(&self) -> Result<Option<String>, Error> {
        let variable = self
            .environment
            .text(BOOTSTRAP_VARIABLE)
            .filter(|value| is_other_system(value) && self.profile.is_none());
        Ok(if variable.is_some() && self.brokers_in_file()?.is_none() { variable } else { None })
    }

    /// The Kafka brokers that the user has named in any way. A profile never takes those of the environment.
    pub fn named_brokers(&self) -> Result<Option<String>, Error> {
        let all = [
            self.bootstrap.clone(),
            self.brokers_in_file()?,
            self.environment.text(BOOTSTRAP_VARIABLE).filter(|_| self.profile.is_none()),
        ];
        Ok(all.into_iter().flatten().find(|bootstrap| !is_other_system(bootstrap)))
    }

    /// All settings of the profile.
    pub(crate) fn profile_settings(&self) -> Result<Properties, Error> {
        if self.client_config.is_some() {
            return Ok(Properties::new());
        }
        self.file_settings(self.named_profile().as_deref())
    }

    /// The sessions of the profile and of those that it includes, each with its name. Each has its own login and history.
    pub fn with_included(&self) -> Result<Vec<(Option<String>, Self)>, Error> {
        let (name, settings) =
            (self.named_profile().filter(|_| self.client_config.is_none()), self.profile_settings()?);
        let Some(included) = settings.get(INCLUDE).filter(|_| self.bootstrap.is_none()) else {
            // With --bootstrap, the profile may only lend its login to another cluster.
            return Ok(vec![(name.filter(|_| self.bootstrap.is_none()), self.clone())]);
        };
        let has_own = settings.contains_key(ADDRESSES) || self.brokers_in_file()?.is_some();
        let own = name.iter().map(String::as_str).filter(|_| has_own);
        let mut all = Vec::new();
        for one in own.chain(included.lines()) {
            let session = Self { profile: Some(one.to_owned()), ..self.clone() };
            if Some(one) != name.as_deref() && session.profile_settings()?.contains_key(INCLUDE) {
                return Err(Error::Usage(format!(
                    "the included profile {one:?} includes others; list them all in the first profile"
                )));
            }
            all.push((Some(one.to_owned()), session));
        }
        Ok(all)
    }

    /// The name of the profile to use, if any. The profile of the environment counts only if nothing else names the
    /// cluster, so that its password never goes to another one.
    pub(crate) fn named_profile(&self) -> Option<String> {
        let alone = self.bootstrap.is_none()
            && self.client_config.is_none()
            && self.environment.get(BOOTSTRAP_VARIABLE).is_none();
        let variable = || self.environment.text(PROFILE_VARIABLE).filter(|_| alone);
        self.profile.clone().or_else(variable)
    }

    /// The settings in the file or profile, if there is one.
    fn file_settings(&self, profile: Option<&str>) -> Result<Properties, Error> {
        if let Some(path) = &self.client_config {
            return settings::properties(path);
        }
        let Some(name) = profile else { return Ok(Properties::new()) };
        let path = self.environment.config_path().ok_or_else(|| {
            Error::Usage("cannot find the profiles: neither HOME nor XDG_CONFIG_HOME is set".to_owned())
        })?;
        settings::profile(&path, name)
    }

    /// The names of all profiles.
    pub fn profiles(&self) -> Result<Vec<String>, Error> {
        self.environment.config_path().map_or(Ok(Vec::new()), |path| settings::profiles(&path))
    }

    /// The folder of snapshots and operations.
    pub fn store(&self) -> Result<Store, Error> {
        let variable =
            || self.environment.get(SNAPSHOTS_VARIABLE).filter(|value| !value.is_empty()).map(PathBuf::from);
        let folder =
            self.snapshots.clone().or_else(variable).or_else(|| self.environment.data_folder("snapshots"));
        folder.map(Store::at).ok_or_else(|| {
            Error::Usage("cannot find the folder of snapshots: HOME is not set; use --snapshots".to_owned())
        })
    }

    pub(crate) fn keeps_offsets_of(&self, group: &str) -> bool {
        self.kept_groups.iter().any(|kept| pattern::matches(kept, group))
    }

    /// Whether a group seems to be made for one run. A group that the user keeps is not.
    pub(crate) fn is_throw_away(&self, group: &str) -> bool {
        milepost_doctor::GroupFacts::is_throw_away_name(group) && !self.keeps_offsets_of(group)
    }

    /// The limits on lags that the session and the profile set.
    pub fn lag_limits(&self) -> Result<LagLimits, Error> {
        let mut limits = self.lag_limits.clone();
        for line in self.profile_settings()?.get(LAG_LIMITS).into_iter().flat_map(|all| all.lines()) {
            limits.push(
                line.parse().map_err(|why| Error::Usage(format!("{LAG_LIMITS} in the profile: {why}")))?,
            );
        }
        Ok(LagLimits(limits))
    }

    /// The history that the session, the profile or the variable names, in this order.
    pub fn named_history(&self) -> Result<Option<Location>, Error> {
        if self.recorded.is_some() {
            return Ok(self.recorded.clone());
        }
        let text = self
            .profile_settings()?
            .remove(HISTORY_SETTING)
            .or_else(|| self.environment.text(RECORDED_VARIABLE));
        Ok(text.and_then(|text| parse_history(&text).ok()))
    }

    /// The folder that has the histories of other systems: the named one, or the default. A topic holds only Kafka's history.
    pub fn history_root(&self) -> Result<Option<PathBuf>, Error> {
        Ok(match self.named_history()? {
            Some(Location::Folder(path)) => Some(path),
            Some(Location::Topic(_)) | None => self.environment.data_folder("history"),
        })
    }

    /// The default folder for the history of a cluster. `None` without a home folder.
    pub fn history_folder(&self, cluster_id: &str) -> Option<PathBuf> {
        Some(
            self.environment
                .data_folder("history")?
                .join(utf8_percent_encode(cluster_id, UNSAFE).to_string()),
        )
    }

    /// The flags that select the cluster, for a suggested command.
    pub fn cluster_flags(&self) -> String {
        let file = self.client_config.as_ref().map(|path| path.to_string_lossy());
        let flags = [
            ("--bootstrap", self.bootstrap.as_deref()),
            ("--profile", self.profile.as_deref()),
            ("--client-config", file.as_deref()),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some(quote::flag(flag, value?))).collect()
    }

    /// The flag that selects the history, likewise.
    pub fn history_flag(&self) -> String {
        match &self.recorded {
            Some(Location::Folder(path)) => quote::flag("--recorded", &path.to_string_lossy()),
            Some(Location::Topic(name)) => quote::flag("--recorded", &format!("topic:{name}")),
            None => String::new(),
        }
    }

    /// The flag that selects the snapshots, likewise.
    pub fn snapshots_flag(&self) -> String {
        self.snapshots.iter().map(|path| quote::flag("--snapshots", &path.to_string_lossy())).collect()
    }
}

/// Parses the name of a history: a folder, or `topic:NAME`.
pub fn parse_history(text: &str) -> Result<Location, &'static str> {
    match text.strip_prefix("topic:") {
        Some("") => Ok(Location::Topic(DEFAULT_TOPIC.to_owned())),
        Some(name) => Ok(Location::Topic(name.to_owned())),
        None if text.is_empty() => Err("expected a folder, or topic:NAME"),
        None => Ok(Location::Folder(text.into())),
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

/// Adds what to do next if no server listens on an address of this machine.
fn unconnected(error: ClientError) -> Error {
    let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match &error {
        ClientError::Connect { address, source }
            if source.kind() == ErrorKind::ConnectionRefused && is_local(&address.host) =>
        {
            Error::Unreachable(format!(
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
