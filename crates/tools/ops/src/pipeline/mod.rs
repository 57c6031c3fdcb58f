//! The addresses that a command line names, in any systems, and the way to their adapters.
//!
//! A name with a known scheme is an address, unless `--bootstrap` names Kafka brokers. An address can also
//! stand in `--bootstrap`, in its variable, or in a profile; a plain name is then the rest of its path.

mod groups;
mod poll;
mod recorder;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milepost_client::Options;
use milepost_positions::{Adapter, Address, Problem};
use milepost_systems::{Connections, Context, SYSTEMS, System, kafka};

use crate::addresses::{from_brokers, is_address, is_kafka, is_other_system, parse};
use crate::settings::{self, ADDRESSES, Properties};
use crate::{Error, Session};

pub use groups::{KafkaGroups, check_groups, group_at_brokers, kafka_groups};
pub(crate) use poll::run_until_stopped;
pub use poll::{Poll, Poller};
pub use recorder::{Recorder, RecorderOptions};

/// Addresses, with the settings that reach them.
#[derive(Clone)]
pub struct Pipeline {
    /// The addresses, each once.
    pub addresses: Vec<Address>,
    /// The longest time for one request to a system.
    pub(crate) timeout: Duration,
    /// The session for these addresses.
    pub session: Session,
    /// The connections that the adapters share.
    pub(crate) connections: Connections,
    /// The profile's settings for other systems than Kafka.
    settings: Properties,
    /// The addresses that the profile lists.
    profile_addresses: Vec<Address>,
    /// The Kafka cluster of the profile or the environment.
    brokers: Option<Address>,
    /// The Kafka cluster that the pipeline had before [`Pipeline::keep`] removed addresses.
    remembered_kafka: Option<Address>,
}

impl Pipeline {
    /// Resolves names into addresses. Without names, it takes all addresses of the session.
    ///
    /// Returns `None` if the names are only groups of one Kafka cluster, which need no addresses.
    pub fn resolve(session: &Session, names: &[String]) -> Result<Option<Self>, Error> {
        let Some(mut pipeline) = Self::resolve_each(session, names)? else { return Ok(None) };
        let mut seen = BTreeSet::new();
        pipeline.addresses.retain(|address| seen.insert(address.clone()));
        Ok(Some(pipeline))
    }

    /// As [`Pipeline::resolve`], with one address for each name, also if two are the same.
    fn resolve_each(session: &Session, names: &[String]) -> Result<Option<Self>, Error> {
        // If `--bootstrap` names Kafka brokers, every name is a group, even one that looks like an address.
        let bootstrap = session.bootstrap.as_deref();
        if bootstrap.is_some_and(|bootstrap| !is_other_system(bootstrap)) {
            return Ok(None);
        }

        // A base is an address below which a plain name is looked up.
        let profile = session.profile_settings()?;
        let variable = session.address_in_variable()?;
        let bases = match bootstrap.or(variable.as_deref()) {
            Some(text) => vec![parse(text)?],
            None => addresses_in(&profile)?,
        };
        let has_address = names.iter().any(|name| is_address(name));
        if bases.is_empty() && !has_address {
            return Ok(None);
        }

        // Only a profile names its Kafka cluster as a part of a pipeline, and `--bootstrap` overrides it.
        // Plain names are then its groups.
        let brokers = match session.brokers_in_file()? {
            Some(text) if bootstrap.is_none() => Some(from_brokers(&text)?),
            _ => None,
        };
        if brokers.is_some() && !names.is_empty() && !has_address {
            return Ok(None);
        }

        let mut pipeline = Self::with(session, Vec::new())?;
        if names.is_empty() {
            pipeline.addresses = brokers.into_iter().chain(bases).collect();
        } else {
            for name in names {
                let address = pipeline.resolve_name(name, &bases, brokers.is_some())?;
                pipeline.addresses.push(address);
            }
        }
        Ok(Some(pipeline))
    }

    /// Turns one name into an address. A plain name is a Kafka group if the profile has brokers or there is
    /// no base, and otherwise a reader below the only base.
    fn resolve_name(&self, name: &str, bases: &[Address], has_brokers: bool) -> Result<Address, Error> {
        // Beside an address, an unknown scheme is a typing error, and no name of a group.
        if name.contains("://") {
            return parse(name);
        }
        if has_brokers || bases.is_empty() {
            return Ok(self.brokers_or_default()?.with_path([name]));
        }
        let [base] = bases else {
            return Err(Error::Usage(format!(
                "the profile has several addresses, so {name:?} could be in any of them; write its whole address"
            )));
        };
        below(base, name)
    }

    /// Makes a pipeline of these addresses, with the logins that the session selects.
    pub fn with(session: &Session, addresses: Vec<Address>) -> Result<Self, Error> {
        let profile = session.profile_settings()?;
        Ok(Self {
            addresses,
            timeout: session.timeout.unwrap_or(Options::default().timeout),
            brokers: session.named_brokers()?.as_deref().map(from_brokers).transpose()?,
            profile_addresses: addresses_in(&profile)?,
            settings: settings_of_systems(profile)?,
            session: session.clone(),
            connections: Connections::default(),
            remembered_kafka: None,
        })
    }

    /// Reads the logins in the profile again. The old ones stay if the profile cannot be read any more, or
    /// if its passwords are meant for other addresses by now.
    pub(crate) fn read_settings_again(&mut self) {
        if let Ok(fresh) = Self::with(&self.session, Vec::new())
            && self.profile_addresses.iter().all(|address| fresh.profile_addresses.contains(address))
        {
            self.settings = fresh.settings;
        }
    }

    /// Uses another default for `--timeout`.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: self.session.timeout.unwrap_or(timeout), ..self }
    }

    fn brokers_or_default(&self) -> Result<Address, Error> {
        match &self.brokers {
            Some(brokers) => Ok(brokers.clone()),
            None => from_brokers(&self.session.brokers_or_default()?),
        }
    }

    /// Returns the session that reaches the cluster of a `kafka://` address.
    pub fn kafka_session(&self, address: &Address) -> Session {
        let bootstrap = kafka::bootstrap(address);
        let is_own_cluster =
            self.brokers.as_ref().is_some_and(|brokers| kafka::bootstrap(brokers) == bootstrap);
        if !is_own_cluster {
            return self.session.with_bootstrap(Some(bootstrap));
        }

        // The session names this cluster already. Only a `--bootstrap` with the address of another system
        // must go.
        let has_kafka_flag = self.session.bootstrap.as_deref().is_some_and(|flag| !is_other_system(flag));
        if has_kafka_flag { self.session.clone() } else { self.session.with_bootstrap(None) }
    }

    /// Keeps only these addresses. The Kafka cluster of a removed address still serves the adapters that need
    /// one.
    pub fn keep(&mut self, is_kept: impl Fn(&Address) -> bool) {
        self.remembered_kafka = self.kafka();
        self.addresses.retain(is_kept);
    }

    /// Returns the Kafka cluster for adapters that need one: that of the first `kafka://` address, or else
    /// that of the session.
    fn kafka(&self) -> Option<Address> {
        self.remembered_kafka
            .as_ref()
            .or(self.addresses.iter().find(|address| is_kafka(address)))
            .or(self.brokers.as_ref())
            .cloned()
    }

    /// Returns the flags that select the logins, for another command line with addresses.
    pub fn login_flags(&self) -> String {
        self.session.with_bootstrap(None).cluster_flags()
    }

    /// Whether milepost may log in at an address in another system than Kafka. Any doubt counts as a login.
    pub fn has_credentials(&self, address: &Address) -> Result<bool, Error> {
        // These systems also find a login by themselves: in a file, in the account or in the cloud.
        const WITH_IMPLICIT_LOGIN: [&str; 2] = ["postgres", "kinesis"];
        const SECRETS: [&str; 8] = ["user", "password", "token", "creds", "nkey", "cert", "key", "jwt"];

        let system = System::for_address(address)?;
        // Some systems keep their offsets or records in Kafka, which their adapters read with its login.
        if system.options.contains(&"bootstrap")
            && let Some(session) = self.session_for_adapter(address.option("bootstrap"))?
            && session.has_credentials()?
        {
            return Ok(true);
        }

        let is_given = |name: &str| {
            let variable = format!("{}_{name}", system.name).to_uppercase();
            address.option(name).is_some() || self.session.environment.get(&variable).is_some()
        };
        Ok(WITH_IMPLICIT_LOGIN.contains(&system.name)
            || address.user.is_some()
            || !self.settings_for(system).is_empty()
            || SECRETS.into_iter().any(is_given))
    }

    /// Opens an adapter for an address, which need not be one of the pipeline's own.
    pub fn open(&self, address: &Address) -> Result<Box<dyn Adapter>, Problem> {
        let system = System::for_address(address)?;

        // A profile that only the environment selects must not give its passwords to a server that it does
        // not list.
        let is_trusted = self.session.profile.is_some()
            || self.profile_addresses.iter().any(|listed| listed.server() == address.server());
        let settings = if is_trusted { self.settings_for(system) } else { BTreeMap::new() };

        let all_addresses = self.profile_addresses.iter().chain(&self.addresses);
        let related = all_addresses.filter(|other| *other != address && !is_kafka(other)).cloned().collect();

        let for_opening = self.clone();
        let for_connecting = self.clone();
        let context = Context {
            settings,
            variables: self.session.environment.texts(),
            timeout: self.timeout,
            stop: self.session.stop.clone(),
            connections: self.connections.clone(),
            related,
            open: Arc::new(move |address| for_opening.open(address)),
            connect_kafka: Arc::new(move |bootstrap| {
                for_connecting.connect_kafka(bootstrap).map_err(Error::into_problem)
            }),
        };
        (self.session.adapters)(address, &context)
    }

    /// Returns the profile's settings for one system, without the prefix: `nats.user` becomes `user`.
    fn settings_for(&self, system: &System) -> BTreeMap<String, String> {
        let without_prefix = |(name, value): (&String, &String)| {
            let name = name.strip_prefix(system.name)?.strip_prefix('.')?;
            Some((name.to_owned(), value.clone()))
        };
        self.settings.iter().filter_map(without_prefix).collect()
    }

    /// Returns the session for these brokers, or else for the pipeline's Kafka cluster. Returns `None` if
    /// there is neither.
    fn session_for_adapter(&self, bootstrap: Option<&str>) -> Result<Option<Session>, Error> {
        let address = match bootstrap {
            Some(brokers) => Some(from_brokers(brokers)?),
            None => self.kafka(),
        };
        Ok(address.map(|address| self.kafka_session(&address)))
    }

    /// Connects with [`Pipeline::session_for_adapter`].
    fn connect_kafka(&self, bootstrap: Option<&str>) -> Result<Option<milepost_client::Cluster>, Error> {
        let Some(session) = self.session_for_adapter(bootstrap)? else { return Ok(None) };
        session.connect_with_default_timeout(self.timeout).map(Some)
    }
}

fn addresses_in(profile: &Properties) -> Result<Vec<Address>, Error> {
    profile.get(ADDRESSES).into_iter().flat_map(|all| all.split_whitespace()).map(parse).collect()
}

/// Appends a name to the path of an address. The name may have several parts, and options.
fn below(base: &Address, name: &str) -> Result<Address, Error> {
    let rest = Address::parse(&format!("{}:///{name}", base.scheme))?;
    let mut address = base.with_path(base.path.iter().chain(&rest.path));
    address.options.extend(rest.options);
    System::for_address(&address)?;
    Ok(address)
}

/// Returns the settings that begin with the name of a system, with their placeholders resolved. It refuses a
/// setting that the system does not have, because a mistyped one would silently mean no login.
fn settings_of_systems(profile: Properties) -> Result<Properties, Error> {
    for name in profile.keys() {
        let Some((system, setting)) = split_setting(name) else { continue };
        if system.settings.contains(&setting) {
            continue;
        }

        let known: Vec<String> =
            system.settings.iter().map(|setting| format!("{}.{setting}", system.name)).collect();
        let advice =
            if known.is_empty() { "remove it".to_owned() } else { format!("use {}", known.join(", ")) };
        return Err(Error::Usage(format!("unknown setting {name} in the profile; {advice}")));
    }
    settings::resolved(profile, |name| split_setting(name).is_some())
}

/// Splits a name such as `nats.user` into its system and the rest. Returns `None` unless it begins with a
/// system other than Kafka.
fn split_setting(name: &str) -> Option<(&'static System, &str)> {
    let (prefix, rest) = name.split_once('.')?;
    let system = SYSTEMS.iter().find(|system| system.name == prefix && system.name != kafka::SYSTEM.name)?;
    Some((*system, rest))
}
