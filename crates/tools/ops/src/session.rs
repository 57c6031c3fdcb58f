//! What every operation gets from its caller: the cluster or profile, who acts, the folders, and the signal
//! to stop.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{Address, ClientError, Clock, Cluster, Login, Options, Stated, Stop};
use milepost_kafka_admin::history::kept::{DEFAULT_TOPIC, Location};
use milepost_kafka_admin::snapshot::Store;
use milepost_model::Planted;
use milepost_systems::{Context, Opened, System};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::addresses::{is_other_system, only_kafka};
use crate::credentials::kerberos::Kerberos;
use crate::environment::{
    BOOTSTRAP_VARIABLE, Environment, PROFILE_VARIABLE, RECORDED_VARIABLE, SNAPSHOTS_VARIABLE,
};
use crate::last_cluster::LastCluster;
use crate::log_readers::LogReaders;
use crate::registries::Registries;
use crate::reporter::{Notes, Reporter};
use crate::settings::{self, ADDRESSES, ClientSettings, INCLUDE, LAG_LIMITS, Properties};
use crate::{Code, Error, PlantedBug, Remark, pattern, quote};
use milepost_assess::{LagLimit, LagLimits};

/// The brokers if nothing names any.
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
/// The setting of a profile that names the history.
const HISTORY_SETTING: &str = "recorded";
/// The most similar notes that a person gets.
const SIMILAR_NOTES_MAX: usize = 5;
/// The characters that are percent-encoded in the name of a cluster's folder.
const UNSAFE_IN_FOLDER_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// Returns a cluster's id as the name of a folder, which has no dot.
pub(crate) fn folder_name(cluster_id: &str) -> String {
    utf8_percent_encode(cluster_id, UNSAFE_IN_FOLDER_NAME).to_string()
}

/// Makes the adapter for an address.
pub type OpenAdapter = dyn Fn(&milepost_positions::Address, &Context) -> Opened + Send + Sync;

/// Who connects, if that is not what the settings say.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// A login that replaces that of the settings. A person with such a login gets no history from a folder.
    pub login: Option<Login>,
    /// The default for `client.id`.
    pub client_id: Option<&'static str>,
    /// Whether the person may see less than the login does, so that an error must not suggest other groups.
    pub is_confined: bool,
}

/// The surroundings of an operation. A field that is `None` gets its value from the profile or the
/// environment, or has its default.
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
    /// Limits on the lags of readers. They take precedence over those of the profile.
    pub lag_limits: Vec<LagLimit>,
    /// Patterns for the groups whose offsets this process keeps from expiring.
    pub kept_groups: Vec<String>,
    /// Whether to renew the kept groups even where `__consumer_offsets` cannot show an overwritten move.
    pub may_renew_without_log: bool,
    /// The addresses of the schema registry.
    pub schema_registry: Option<String>,
    /// The registries in use, with their schemas.
    pub registries: Registries,
    /// What the process has read of `__consumer_offsets`.
    pub log_readers: LogReaders,
    /// The milepost cluster that can explain a failure of the operation.
    pub last_cluster: LastCluster,
    /// Whether the operation does without the facts in `__consumer_offsets`, if they take long to read.
    pub is_urgent: bool,
    /// Whether a person reads the default output, which has only the remarks that change the next step.
    pub is_brief: bool,
    /// Whether facts and causes leave out the names of Kafka's users, because roles limit what people see.
    pub hides_users: bool,
    /// The only topics in which a change may give a group offsets, if roles forbid it to add a topic.
    pub writable_topics: Option<BTreeSet<String>>,
    /// Who connects.
    pub identity: Identity,
    /// The means to log in with Kerberos, if the program was built with them.
    pub kerberos: Option<Kerberos>,
    /// The environment variables.
    pub environment: Environment,
    /// The signal that ends every wait.
    pub stop: Stop,
    /// The clock of all judgements and waits.
    pub clock: Clock,
    /// The receiver of notes and progress.
    pub reporter: Arc<dyn Reporter>,
    /// The function that opens a connection to the system at an address.
    pub adapters: Arc<OpenAdapter>,
    /// The bug that a simulation has planted.
    pub planted: Planted<PlantedBug>,
}

impl Session {
    /// Makes a session that takes everything from the environment and the defaults.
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
            may_renew_without_log: false,
            schema_registry: None,
            registries: Registries::default(),
            log_readers: LogReaders::default(),
            last_cluster: LastCluster::default(),
            is_urgent: false,
            is_brief: false,
            hides_users: false,
            writable_topics: None,
            identity: Identity::default(),
            kerberos: None,
            environment,
            stop: Stop::default(),
            clock: Clock::default(),
            reporter,
            adapters: Arc::new(|address, context| (System::for_address(address)?.open)(address, context)),
            planted: Planted::default(),
        }
    }

    /// Returns a copy of the session whose notes are kept instead of shown, and the place where they are
    /// kept.
    pub fn with_notes(&self) -> (Self, Arc<Notes>) {
        let notes = Arc::new(Notes::default());
        (Self { reporter: notes.clone(), ..self.clone() }, notes)
    }

    /// Returns a copy of the session with other brokers.
    pub fn with_bootstrap(&self, bootstrap: Option<String>) -> Self {
        Self { bootstrap, ..self.clone() }
    }

    /// Returns a copy of the session that names these brokers and its present profile explicitly.
    /// A profile from the environment would otherwise stop counting as soon as the session names brokers.
    pub fn pinned(&self, bootstrap: String) -> Self {
        Self { bootstrap: Some(bootstrap), profile: self.named_profile(), ..self.clone() }
    }

    pub(crate) fn note(&self, message: &str) {
        self.reporter.note(message);
    }

    /// Reports a note that a brief output has only if its plan fails.
    pub(crate) fn detail(&self, message: &str) {
        if self.is_brief {
            self.reporter.note_if_plan_fails(message);
        } else {
            self.note(message);
        }
    }

    /// Reports that an optional check has failed. A cluster that withholds the facts does so for every group
    /// and on every day, so that is only a detail.
    pub(crate) fn note_unchecked(&self, message: &str, reason: &milepost_kafka_admin::Reason) {
        if reason.is_withheld() {
            self.detail(message);
        } else {
            self.note(&format!("{message} ({reason})"));
        }
    }

    pub(crate) fn warn(&self, warning: Remark) {
        self.reporter.warn(warning);
    }

    pub(crate) fn status(&self, message: &str) {
        self.reporter.status(message);
    }

    /// Reports the first few of many similar notes, and the number of the others.
    pub fn note_few(&self, messages: &[String]) {
        for message in messages.iter().take(SIMILAR_NOTES_MAX) {
            self.note(message);
        }
        if messages.len() > SIMILAR_NOTES_MAX {
            self.note(&format!("… and {} more like this", messages.len() - SIMILAR_NOTES_MAX));
        }
    }

    /// Reports why a poll is incomplete, but only if the reasons differ from those in `reported`, which it
    /// then replaces.
    pub fn note_changed_gaps(&self, reported: &mut Vec<String>, reasons: Vec<String>) {
        if reasons == *reported {
            return;
        }
        if reasons.is_empty() {
            self.note("the cluster answers completely again");
        } else {
            self.note_few(&reasons);
        }
        *reported = reasons;
    }

    /// Fails with the last of these errors, if there is one, and reports the others.
    pub fn fail(&self, mut errors: Vec<impl Into<Error>>) -> Result<(), Error> {
        let Some(last) = errors.pop() else { return Ok(()) };
        for error in errors {
            self.note(&error.into().to_string());
        }
        Err(last.into())
    }

    /// Connects to the Kafka cluster.
    pub fn connect(&self) -> Result<Cluster, Error> {
        self.connect_with_default_timeout(Options::default().timeout)
    }

    /// Connects like [`Session::connect`]. `timeout` limits each step, unless the session has a timeout of
    /// its own.
    pub fn connect_with_default_timeout(&self, timeout: Duration) -> Result<Cluster, Error> {
        self.try_to_connect(timeout)?.map_err(|error| self.explain_failed_connection(error))
    }

    /// Converts the error of a connection, and adds what to do next if no server listens at the address.
    pub(crate) fn explain_failed_connection(&self, error: ClientError) -> Error {
        let ClientError::Connect { address, source } = &error else { return error.into() };
        if source.kind() != ErrorKind::ConnectionRefused {
            return error.into();
        }

        // An empty server in the place of the user's own cluster would take its producers' records.
        let names_cluster = self.bootstrap.is_some()
            || self.client_config.is_some()
            || self.named_profile().is_some()
            || self.environment.text(BOOTSTRAP_VARIABLE).is_some();
        let advice = if names_cluster || address.to_string() != DEFAULT_BOOTSTRAP {
            "check the address, and that the broker runs"
        } else {
            "start a server with `milepost serve`, or specify the address of another with --bootstrap"
        };
        Error::Unreachable(format!("{error}; {advice}"))
    }

    /// Connects with `timeout` as the default for each step. The outer error is about the settings, and the
    /// inner one about the connection.
    pub fn try_to_connect(&self, timeout: Duration) -> Result<Result<Cluster, ClientError>, Error> {
        let (bootstrap, options) = self.brokers_and_options(timeout)?;
        let connected = Cluster::connect(bootstrap, options);
        Ok(connected.inspect(|cluster| self.last_cluster.note(cluster)))
    }

    /// Refuses invalid settings, without a connection.
    pub fn check(&self) -> Result<(), Error> {
        self.brokers_and_options(Options::default().timeout)?;
        Ok(())
    }

    /// Returns the timeout that [`Session::connect`] gives each step.
    pub fn usual_timeout(&self) -> Result<Duration, Error> {
        let (_, options) = self.brokers_and_options(Options::default().timeout)?;
        Ok(options.timeout)
    }

    /// Whether the session connects to Kafka with a login or a certificate of its own.
    pub fn has_credentials(&self) -> Result<bool, Error> {
        let settings = ClientSettings::new(self.client_settings()?, self.kerberos.as_ref())?;
        Ok(settings.security.has_credentials())
    }

    /// Returns the brokers and the options of a connection. The brokers come from the session, or else from
    /// the profile or the file of settings, or else from the environment, or else are the default.
    pub(crate) fn brokers_and_options(
        &self,
        default_timeout: Duration,
    ) -> Result<(Vec<Address>, Options), Error> {
        let properties = self.client_settings()?;
        let stated = settings::stated(&properties)?;
        let settings = match &self.identity.login {
            Some(login) => ClientSettings::with_login(properties, login.clone())?,
            None => ClientSettings::new(properties, self.kerberos.as_ref())?,
        };

        let own_brokers = settings.bootstrap.as_deref().and_then(|list| Address::parse_list(list).ok());
        let named_brokers = self.bootstrap.clone().or(settings.bootstrap);
        if named_brokers.is_none() {
            self.refuse_unread_brokers()?;
        }
        // A profile must name its own cluster, and never takes that of the environment.
        if named_brokers.is_none()
            && let Some(name) = self.named_profile()
        {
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

        let bootstrap = named_brokers.or_else(|| self.environment.text(BOOTSTRAP_VARIABLE));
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
        // With --bootstrap, the profile may only lend its login to another cluster.
        let is_own_cluster =
            own_brokers.is_none_or(|own| own.iter().any(|broker| bootstrap.contains(broker)));

        let defaults = Options::default();
        let timeout = self.timeout.unwrap_or(default_timeout);
        let client_id = settings.client_id.or(self.identity.client_id.map(str::to_owned));
        let options = Options {
            client_id: client_id.unwrap_or(defaults.client_id),
            timeout,
            connect_timeout: timeout.min(defaults.connect_timeout),
            security: settings.security,
            stop: self.stop.clone(),
            clock: self.clock.clone(),
            stated: if is_own_cluster { stated } else { Stated::default() },
            ..defaults
        };
        Ok((bootstrap, options))
    }

    /// Returns the brokers in the profile or the file of settings.
    pub(crate) fn brokers_in_file(&self) -> Result<Option<String>, Error> {
        settings::brokers(self.client_settings()?)
    }

    /// Returns the key under which the profile or the file has its brokers, if milepost does not read it.
    fn unread_brokers_key(&self) -> Result<Option<String>, Error> {
        let settings = settings::with_client_config(self.client_settings()?)?;
        Ok(settings::unread_brokers_key(&settings).map(str::to_owned))
    }

    /// Refuses settings with brokers that milepost does not read. Any fallback could be another cluster.
    fn refuse_unread_brokers(&self) -> Result<(), Error> {
        let Some(key) = self.unread_brokers_key()? else { return Ok(()) };
        let (source, place) = match &self.client_config {
            Some(path) => (path.display().to_string(), "a properties file"),
            None => (format!("profile {:?}", self.named_profile().unwrap_or_default()), "the profile"),
        };
        Err(Error::Usage(format!(
            "{source} does not set bootstrap.servers, and milepost does not read its key {key}; \
             set bootstrap.servers in {place}, or use --bootstrap"
        )))
    }

    /// Warns if the session names brokers, and its settings have some that milepost does not read.
    pub fn warn_of_unread_brokers(&self) {
        // The connection reports settings that cannot be read.
        if self.bootstrap.is_some()
            && let Ok(Some(key)) = self.unread_brokers_key()
        {
            let message = format!("milepost ignores the setting {key}, and uses --bootstrap");
            self.warn(Remark::manual(Code::NearSetting, message, "name it bootstrap.servers"));
        }
    }

    /// Warns of settings that were probably meant for TLS or SASL, but have no effect.
    pub fn warn_of_unread_security(&self) {
        // The connection reports settings that cannot be read.
        let Ok(settings) = self.client_settings().and_then(settings::with_client_config) else { return };
        for warning in settings::unread_security(&settings) {
            self.warn(warning);
        }
    }

    /// Returns `MILEPOST_BOOTSTRAP`, unless the session has a profile, or a file with brokers that milepost
    /// does not read.
    fn bootstrap_in_variable(&self) -> Result<Option<String>, Error> {
        let Some(value) = self.environment.text(BOOTSTRAP_VARIABLE) else { return Ok(None) };
        if self.profile.is_some() || self.unread_brokers_key()?.is_some() {
            return Ok(None);
        }
        Ok(Some(value))
    }

    /// Returns all settings of the file of settings, or else of the profile. Without either, there are none.
    pub(crate) fn client_settings(&self) -> Result<Properties, Error> {
        if let Some(path) = &self.client_config {
            return settings::properties(path);
        }
        let Some(name) = self.named_profile() else { return Ok(Properties::new()) };
        let path = self.environment.config_path().ok_or_else(|| {
            Error::Usage("cannot find the profiles: neither HOME nor XDG_CONFIG_HOME is set".to_owned())
        })?;
        settings::profile(&path, &name)
    }

    /// Returns the address of another system in `MILEPOST_BOOTSTRAP`, unless the session has a profile, or a
    /// file names a cluster.
    pub(crate) fn address_in_variable(&self) -> Result<Option<String>, Error> {
        let Some(value) = self.bootstrap_in_variable()? else { return Ok(None) };
        if !is_other_system(&value) || self.brokers_in_file()?.is_some() {
            return Ok(None);
        }
        Ok(Some(value))
    }

    /// Returns the Kafka brokers that the user has named in the session, in a profile or file, or in the
    /// environment.
    pub fn named_brokers(&self) -> Result<Option<String>, Error> {
        let candidates = [self.bootstrap.clone(), self.brokers_in_file()?, self.bootstrap_in_variable()?];
        Ok(candidates.into_iter().flatten().find(|bootstrap| !is_other_system(bootstrap)))
    }

    /// Returns the brokers that the user has named, or else the default.
    pub fn brokers_or_default(&self) -> Result<String, Error> {
        if let Some(brokers) = self.named_brokers()? {
            return Ok(brokers);
        }
        self.refuse_unread_brokers()?;
        Ok(DEFAULT_BOOTSTRAP.to_owned())
    }

    /// Returns all settings of the profile. There are none if a file of settings replaces the profile.
    pub(crate) fn profile_settings(&self) -> Result<Properties, Error> {
        if self.client_config.is_some() {
            return Ok(Properties::new());
        }
        self.client_settings()
    }

    /// Returns a session for the profile and for each profile that it includes, with their names. Each has
    /// its own login and history.
    pub fn with_included(&self) -> Result<Vec<(Option<String>, Self)>, Error> {
        let own_name = self.profile_in_use();
        let settings = self.profile_settings()?;
        // With --bootstrap, the profile may only lend its login to another cluster, so neither its name nor
        // its includes apply.
        if self.bootstrap.is_some() {
            return Ok(vec![(None, self.clone())]);
        }
        let Some(included) = settings.get(INCLUDE) else { return Ok(vec![(own_name, self.clone())]) };

        // A profile may do nothing but include others, and then gets no session.
        let mut names: Vec<&str> = Vec::new();
        let names_own_servers = settings.contains_key(ADDRESSES) || self.brokers_in_file()?.is_some();
        if names_own_servers {
            names.extend(own_name.as_deref());
        }
        names.extend(included.lines());

        let mut sessions = Vec::new();
        for name in names {
            let session = Self { profile: Some(name.to_owned()), ..self.clone() };
            let is_included = own_name.as_deref() != Some(name);
            if is_included && session.profile_settings()?.contains_key(INCLUDE) {
                return Err(Error::Usage(format!(
                    "the included profile {name:?} includes others; list them all in the first profile"
                )));
            }
            sessions.push((Some(name.to_owned()), session));
        }
        Ok(sessions)
    }

    /// Returns the name of the profile that the session or the environment names.
    pub(crate) fn named_profile(&self) -> Option<String> {
        if self.profile.is_some() {
            return self.profile.clone();
        }
        // The profile of the environment counts only if nothing else names the cluster, so that its password
        // never goes to another one.
        let is_cluster_named = self.bootstrap.is_some()
            || self.client_config.is_some()
            || self.environment.get(BOOTSTRAP_VARIABLE).is_some();
        if is_cluster_named {
            return None;
        }
        self.environment.text(PROFILE_VARIABLE)
    }

    /// Returns the name of the profile, unless a file of settings replaces it.
    pub(crate) fn profile_in_use(&self) -> Option<String> {
        if self.client_config.is_some() {
            return None;
        }
        self.named_profile()
    }

    /// Returns the names of all profiles.
    pub fn profiles(&self) -> Result<Vec<String>, Error> {
        match self.environment.config_path() {
            Some(path) => settings::profiles(&path),
            None => Ok(Vec::new()),
        }
    }

    /// Returns the folder of snapshots and operations: that of the session, or else that of the environment,
    /// or else the default.
    pub fn store(&self) -> Result<Store, Error> {
        if let Some(folder) = &self.snapshots {
            return Ok(Store::at(folder.clone()));
        }
        if let Some(folder) = self.environment.get(SNAPSHOTS_VARIABLE)
            && !folder.is_empty()
        {
            return Ok(Store::at(PathBuf::from(folder)));
        }
        let folder = self.environment.data_folder("snapshots").ok_or_else(|| {
            Error::Usage("cannot find the folder of snapshots: HOME is not set; use --snapshots".to_owned())
        })?;
        Ok(Store::at(folder))
    }

    /// Whether this process keeps the offsets of a group from expiring.
    pub(crate) fn keeps_offsets_of(&self, group: &str) -> bool {
        self.kept_groups.iter().any(|kept| pattern::matches(kept, group))
    }

    /// Whether a group seems to be made for one run. A group that the user keeps is not.
    pub(crate) fn is_throw_away(&self, group: &str) -> bool {
        milepost_model::is_throw_away_name(group) && !self.keeps_offsets_of(group)
    }

    /// Returns the limits on lags that the session sets, followed by those of the profile.
    pub fn lag_limits(&self) -> Result<LagLimits, Error> {
        let mut limits = self.lag_limits.clone();
        if let Some(lines) = self.profile_settings()?.get(LAG_LIMITS) {
            for line in lines.lines() {
                let limit = line
                    .parse()
                    .map_err(|why| Error::Usage(format!("{LAG_LIMITS} in the profile: {why}")))?;
                limits.push(limit);
            }
        }
        Ok(LagLimits(limits))
    }

    /// Returns the history that the session, the profile or the environment names, in this order.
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

    /// Returns the history that the profile names.
    pub(crate) fn history_of_profile(&self) -> Result<Option<Location>, Error> {
        Ok(self.profile_settings()?.remove(HISTORY_SETTING).and_then(|text| parse_history(&text).ok()))
    }

    /// Returns the folder with the histories of systems other than Kafka: the named folder, or the default.
    pub fn history_root(&self) -> Result<Option<PathBuf>, Error> {
        Ok(match self.named_history()? {
            Some(Location::Folder(path)) => Some(path),
            // A topic holds only Kafka's history.
            Some(Location::Topic(_)) | None => self.environment.data_folder("history"),
        })
    }

    /// Returns the default folder for the history of a cluster, or `None` without a home folder.
    pub fn history_folder(&self, cluster_id: &str) -> Option<PathBuf> {
        let histories = self.environment.data_folder("history")?;
        Some(histories.join(folder_name(cluster_id)))
    }

    /// Returns the flags that select this session's cluster in a suggested command. Each begins with a space.
    pub fn cluster_flags(&self) -> String {
        let file = self.client_config.as_ref().map(|path| path.to_string_lossy());
        let flags = [
            ("--bootstrap", self.bootstrap.as_deref()),
            ("--profile", self.profile.as_deref()),
            ("--client-config", file.as_deref()),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some(quote::flag(flag, value?))).collect()
    }

    /// Returns the flag that selects this session's history in a suggested command, or nothing for the
    /// default.
    pub fn history_flag(&self) -> String {
        match &self.recorded {
            Some(Location::Folder(path)) => quote::flag("--recorded", &path.to_string_lossy()),
            Some(Location::Topic(name)) => quote::flag("--recorded", &format!("topic:{name}")),
            None => String::new(),
        }
    }

    /// Returns the flag that selects this session's snapshots in a suggested command, or nothing for the
    /// default.
    pub fn snapshots_flag(&self) -> String {
        match &self.snapshots {
            Some(path) => quote::flag("--snapshots", &path.to_string_lossy()),
            None => String::new(),
        }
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

/// Whether an address begins with the name of a protocol with TLS, such as `SSL://`. That prefix has no
/// effect, as in Kafka's clients.
fn names_tls(bootstrap: &str) -> bool {
    let mut protocols = bootstrap.split(',').filter_map(|address| address.trim().split_once("://"));
    protocols.any(|(protocol, _)| protocol.to_ascii_uppercase().ends_with("SSL"))
}
