//! The addresses that a command line names, in any systems, and the way to their adapters.
//!
//! A name with a known scheme is an address, unless `--bootstrap` names Kafka brokers. An address can also stand in `--bootstrap`, in its
//! variable, or in a profile; a plain name is then the rest of its path.

mod look;
mod recorder;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{Options, Stop};
use milepost_positions::{Adapter, Address, Problem};
use milepost_systems::{Context, SYSTEMS, System, kafka};

pub(crate) use look::{Look, Looker, waiting};
pub(crate) use recorder::{Recorder, RecorderOptions};

use crate::cluster_flags::{ClusterFlags, DEFAULT_BOOTSTRAP};
use crate::failure::Failure;
use crate::interrupt;
use crate::settings::{self, ADDRESSES, Properties};

/// Addresses, with the settings that reach them.
#[derive(Clone)]
pub(crate) struct Pipeline {
    pub(crate) addresses: Vec<Address>,
    pub(crate) stop: Stop,
    pub(crate) timeout: Duration,
    flags: ClusterFlags,
    /// The settings of the profile, and the servers that may get them; `None`: all.
    settings: Properties,
    trusted: Option<Vec<String>>,
    /// The Kafka cluster of the profile or the environment.
    brokers: Option<Address>,
    /// That of a `kafka://` address that was removed.
    beside: Option<Address>,
}

/// Whether a text is an address, and not a name or a list of brokers.
pub(crate) fn is_address(text: &str) -> bool {
    System::of_text(text).is_some()
}

/// The same for `--bootstrap`, where `kafka://` is only the name of a listener.
pub(crate) fn is_other_system(bootstrap: &str) -> bool {
    System::of_text(bootstrap).is_some_and(|system| system.name != kafka::SYSTEM.name)
}

pub(crate) fn is_kafka(address: &Address) -> bool {
    kafka::SYSTEM.schemes.contains(&address.scheme.as_str())
}

pub(crate) fn parse(text: &str) -> Result<Address, Failure> {
    let address = Address::parse(text)?;
    Ok(System::of(&address)?.normalised(address))
}

pub(crate) fn of_brokers(bootstrap: &str) -> Result<Address, Failure> {
    let hosts: Vec<String> =
        milepost_client::Address::parse_list(bootstrap)?.iter().map(ToString::to_string).collect();
    parse(&format!("kafka://{}", hosts.join(",")))
}

impl Pipeline {
    /// What these names and flags stand for. `None` if that is only groups of one Kafka cluster.
    pub(crate) fn of(flags: &ClusterFlags, names: &[String]) -> Result<Option<Self>, Failure> {
        let bootstrap = flags.bootstrap();
        if bootstrap.is_some_and(|bootstrap| !is_other_system(bootstrap)) {
            return Ok(None);
        }
        let profile = flags.profile_settings()?;
        let variable = flags.address_in_variable()?;
        let bases = match bootstrap.or(variable.as_deref()) {
            Some(text) => vec![parse(text)?],
            None => addresses_in(&profile)?,
        };
        if bases.is_empty() && !names.iter().any(|name| is_address(name)) {
            return Ok(None);
        }
        // Only a profile names its Kafka cluster as a part of a pipeline.
        let brokers = flags
            .brokers_in_file()?
            .filter(|_| bootstrap.is_none())
            .as_deref()
            .map(of_brokers)
            .transpose()?;
        if brokers.is_some() && !names.is_empty() && !names.iter().any(|name| is_address(name)) {
            return Ok(None);
        }
        let mut pipeline = Self::with(flags, Vec::new())?;
        for name in names {
            pipeline.addresses.push(match (&brokers, &bases[..]) {
                // Beside an address, an unknown scheme is a typing error, and no name of a group.
                _ if name.contains("://") => parse(name)?,
                (None, [base]) => below(base, name)?,
                (Some(_), _) | (None, []) => pipeline.brokers_or_default()?.with_path([name]),
                (None, _) => {
                    return Err(Failure::Usage(format!(
                        "the profile has several addresses, so {name:?} could be in any of them; write its whole address"
                    )));
                }
            });
        }
        if names.is_empty() {
            pipeline.addresses = brokers.into_iter().chain(bases).collect();
        }
        let mut seen = BTreeSet::new();
        pipeline.addresses.retain(|address| seen.insert(address.clone()));
        Ok(Some(pipeline))
    }

    /// These addresses, with the logins that the flags select.
    pub(crate) fn with(flags: &ClusterFlags, addresses: Vec<Address>) -> Result<Self, Failure> {
        let profile = flags.profile_settings()?;
        // A profile that only the environment selects must not give its passwords to another server.
        let trusted = (!flags.has_profile()).then(|| addresses_in(&profile)).transpose()?;
        Ok(Self {
            addresses,
            stop: interrupt::catch()?,
            timeout: flags.timeout().unwrap_or(Options::default().timeout),
            brokers: flags.named_brokers()?.as_deref().map(of_brokers).transpose()?,
            settings: settings_of_systems(profile)?,
            trusted: trusted.map(|addresses| addresses.iter().map(Address::server).collect()),
            flags: flags.clone(),
            beside: None,
        })
    }

    /// Uses another default for `--timeout`.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: self.flags.timeout().unwrap_or(timeout), ..self }
    }

    fn brokers_or_default(&self) -> Result<Address, Failure> {
        self.brokers.clone().map_or_else(|| of_brokers(DEFAULT_BOOTSTRAP), Ok)
    }

    /// The flags with which the commands for Kafka reach the cluster of a `kafka://` address.
    pub(crate) fn kafka_flags(&self, address: &Address) -> ClusterFlags {
        let bootstrap = kafka::bootstrap(address);
        let is_named = self.brokers.as_ref().is_some_and(|brokers| kafka::bootstrap(brokers) == bootstrap);
        let has_kafka_flag = self.flags.bootstrap().is_some_and(|flag| !is_other_system(flag));
        if is_named && has_kafka_flag {
            self.flags.clone()
        } else {
            self.flags.with_bootstrap((!is_named).then_some(bootstrap))
        }
    }

    /// Keeps only these addresses. A Kafka cluster among the others still serves those that need one.
    pub(crate) fn keep(&mut self, is_kept: impl Fn(&Address) -> bool) {
        self.beside = self.kafka();
        self.addresses.retain(is_kept);
    }

    fn kafka(&self) -> Option<Address> {
        self.beside
            .as_ref()
            .or(self.addresses.iter().find(|address| is_kafka(address)))
            .or(self.brokers.as_ref())
            .cloned()
    }

    /// The flags that select the logins, for another command line with addresses.
    pub(crate) fn words(&self) -> String {
        self.flags.with_bootstrap(None).words()
    }

    /// An adapter for an address, which need not be one of its own.
    pub(crate) fn open(&self, address: &Address) -> Result<Box<dyn Adapter>, Problem> {
        let system = System::of(address)?;
        let is_trusted = self.trusted.as_ref().is_none_or(|servers| servers.contains(&address.server()));
        let own = |(name, value): (&String, &String)| {
            Some((name.strip_prefix(system.name)?.strip_prefix('.')?.to_owned(), value.clone()))
        };
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            name.into_string().ok().zip(value.into_string().ok())
        };
        let pipeline = self.clone();
        let context = Context {
            settings: if is_trusted {
                self.settings.iter().filter_map(own).collect()
            } else {
                BTreeMap::new()
            },
            variables: std::env::vars_os().filter_map(text).collect(),
            timeout: self.timeout,
            stop: self.stop.clone(),
            connect_kafka: Arc::new(move |bootstrap| {
                pipeline.connect_kafka(bootstrap).map_err(Failure::into_problem)
            }),
            ..Context::default()
        };
        (system.open)(address, &context)
    }

    fn connect_kafka(&self, bootstrap: Option<&str>) -> Result<Option<milepost_client::Cluster>, Failure> {
        let Some(address) = bootstrap.map(of_brokers).transpose()?.or_else(|| self.kafka()) else {
            return Ok(None);
        };
        self.kafka_flags(&address).connect_until(self.timeout, self.stop.clone()).map(Some)
    }
}

fn addresses_in(profile: &Properties) -> Result<Vec<Address>, Failure> {
    profile.get(ADDRESSES).into_iter().flat_map(|all| all.split_whitespace()).map(parse).collect()
}

fn below(base: &Address, name: &str) -> Result<Address, Failure> {
    let rest = Address::parse(&format!("{}:///{name}", base.scheme))?;
    let mut address = base.with_path(base.path.iter().chain(&rest.path));
    address.options.extend(rest.options);
    System::of(&address)?;
    Ok(address)
}

/// The settings that begin with the name of a system, with their placeholders resolved. A mistyped one would mean no login.
fn settings_of_systems(profile: Properties) -> Result<Properties, Failure> {
    let system_of = |name: &str| {
        let (first, rest) = name.split_once('.')?;
        let system =
            SYSTEMS.iter().find(|system| system.name == first && system.name != kafka::SYSTEM.name)?;
        Some((*system, system.settings.contains(&rest)))
    };
    if let Some((name, (system, _))) =
        profile.keys().filter_map(|name| Some((name, system_of(name)?))).find(|(_, (_, is_known))| !is_known)
    {
        let known: Vec<String> =
            system.settings.iter().map(|setting| format!("{}.{setting}", system.name)).collect();
        let known =
            if known.is_empty() { "remove it".to_owned() } else { format!("use {}", known.join(", ")) };
        return Err(Failure::Usage(format!("unknown setting {name} in the profile; {known}")));
    }
    settings::resolved(profile, |name| system_of(name).is_some())
}
