//! What a cluster remembers of its absent servers: their addresses for clients, or that a person has told it
//! to forget them.
//!
//! Clients know only the brokers of their last Metadata, and ask again only after minutes. If it lacked a
//! server that returns and takes over, they would find no owner. librdkafka also waits for ever for a
//! coordinator that has left the Metadata.
//!
//! Each server has a record of broker settings under a key that no client can name.
//! Never rename a key here.
//!
//! An absent server can still cause these problems for clients:
//!
//! - If a server returns after clients have dropped it from their broker list, they learn of it only at their
//!   next metadata refresh, by default within five minutes. If all other servers fail before that refresh,
//!   the clients know no running server. A Java client before 4.0 then waits until one of the failed servers
//!   returns, and librdkafka may wait for minutes.
//! - A Java consumer that subscribes to a pattern names no topics in its Metadata request. So it is treated
//!   like an admin client, and forgets an absent server at once.
//! - An admin client that names topics in its Metadata request is mistaken for a producer or consumer, and
//!   then waits for an absent server when it lists groups. That affects librdkafka after it has described a
//!   topic, and sarama with `Metadata.Full` off.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_config::ListenerId;
use milepost_log::LogSet;
use milepost_metadata::{BrokerConfigs, MetadataImage, MetadataLog, MetadataRecord};
use milepost_model::{Instant, Now};

use crate::cluster::placement::{
    Broker, FORGOTTEN, Placement, Server, ServerState, is_forgotten, record_key,
};

/// How long clients are told of an absent server, in milliseconds. Each address that is gone for good slows
/// their search for an owner.
const LISTED_MS: u64 = 20 * 60 * 1_000;
/// The same for [`BrokerUse::Both`]: time to restart a server, and for librdkafka to find the next
/// coordinator.
const BRIEFLY_LISTED_MS: u64 = 60_000;
/// How long a new owner expects the links of the running servers, in milliseconds.
const LINKING_MS: u64 = 2_000;
/// How often the owner compares the records with the servers, in milliseconds.
const COMPARE_MS: u64 = 1_000;

const CLAIM: &str = "claim";
const RACK: &str = "rack";

type Settings = BTreeMap<String, String>;

/// What a client does with the brokers in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerUse {
    /// It needs any one that answers, now or later.
    AnyOne,
    /// It may send a request to each, and fail if one is down.
    Each,
    /// It may do either, and returns to its bootstrap addresses if no broker answers.
    Both,
}

/// What the owner needs beside the records.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// Tells the store of this cluster from its copies.
    store: u64,
    /// The beginning of the ownership.
    began: Option<Instant>,
    /// `None`: the servers have changed since.
    compared: Option<Instant>,
    /// By the ids of the servers.
    absent_since: BTreeMap<i32, Instant>,
}

impl Roster {
    /// `store`: a number that all servers of the cluster share, and no cluster with a copy of its data.
    pub(super) fn new(store: u64) -> Self {
        Self { store, ..Self::default() }
    }

    pub(super) fn note_changed_servers(&mut self) {
        self.compared = None;
    }

    /// Records the servers that have joined or moved, and removes the addresses of those that stay away.
    pub(super) fn keep(
        &mut self,
        placement: &Placement,
        metadata: &mut MetadataLog,
        logs: &mut LogSet,
        now: Now,
    ) {
        if self.compared.is_some_and(|at| now.monotonic.ms_since(at) < COMPARE_MS) {
            return;
        }
        self.compared = Some(now.monotonic);
        let image = metadata.image();
        let none = Settings::new();
        let changes = placement.servers().iter().filter_map(|server| {
            let wanted = self.wanted(placement, image, server, now.monotonic)?;
            let is_due = wanted != *stored(image, server).unwrap_or(&none)
                && !metadata.is_broker_pending(&record_key(&server.name));
            is_due.then(|| record(&server.name, wanted))
        });
        let records: Vec<_> = changes.collect();
        if !records.is_empty()
            && let Err(error) = metadata.propose(logs, records, now)
        {
            tracing::debug!("cannot store the addresses of the servers, trying again in a second: {error}");
        }
    }

    /// The absent servers that a client of this listener is told of, with their racks.
    pub(super) fn absent_brokers<'a>(
        &'a self,
        (placement, image): (&'a Placement, &'a MetadataImage),
        predecessor: Option<&'a String>,
        now: Instant,
        listener: ListenerId,
        used: BrokerUse,
    ) -> impl Iterator<Item = (Broker<'a>, Option<&'a str>)> {
        let is_listed = move |server: &&Server| {
            if server.state != ServerState::Absent {
                return false;
            }
            match used {
                BrokerUse::AnyOne => true,
                BrokerUse::Both => {
                    self.absent_since.get(&server.id).is_none_or(|at| now.ms_since(*at) < BRIEFLY_LISTED_MS)
                }
                BrokerUse::Each => {
                    self.began.is_some_and(|at| now.ms_since(at) < LINKING_MS)
                        && predecessor != Some(&server.name)
                }
            }
        };

        placement.servers().iter().filter(is_listed).filter_map(move |server| {
            let claim = self.claim(server);
            let settings = stored(image, server).filter(|set| set.get(CLAIM) == Some(&claim))?;
            let [host, port] = address_keys(&placement.controller_listeners()[listener.0].name);
            let broker = Broker {
                id: server.id,
                host: settings.get(&host)?,
                port: settings.get(&port)?.parse().ok()?,
            };
            Some((broker, settings.get(RACK).map(String::as_str)))
        })
    }

    pub(super) fn begin_ownership(&mut self, now: Instant) {
        *self = Self { store: self.store, began: Some(now), ..Self::default() };
    }

    /// Ties a record to its server. A name may get another id, and restored data has the records of the
    /// cluster that it came from.
    fn claim(&self, server: &Server) -> String {
        format!("{} in {:016x}", server.id, self.store)
    }

    /// The record that a server should have. `None`: any.
    fn wanted(
        &mut self,
        placement: &Placement,
        image: &MetadataImage,
        server: &Server,
        now: Instant,
    ) -> Option<Settings> {
        if server.state != ServerState::Absent {
            self.absent_since.remove(&server.id);
            return Some(described(placement, server, self.claim(server)));
        }
        let since = *self.absent_since.entry(server.id).or_insert(now);
        (now.ms_since(since) >= LISTED_MS && !is_forgotten(image, server)).then(Settings::new)
    }
}

fn address_keys(listener: &str) -> [String; 2] {
    [format!("host.{listener}"), format!("port.{listener}")]
}

/// Without settings, it removes the record.
fn record(name: &str, configs: Settings) -> MetadataRecord {
    MetadataRecord::BrokerConfigs(Arc::new(BrokerConfigs { broker: record_key(name), configs }))
}

fn stored<'i>(image: &'i MetadataImage, server: &Server) -> Option<&'i Settings> {
    image.configs_of_broker(&record_key(&server.name)).map(|set| &set.configs)
}

fn described(placement: &Placement, server: &Server, claim: String) -> Settings {
    let mut settings = Settings::from([(CLAIM.to_owned(), claim)]);
    settings.extend(server.rack.clone().map(|rack| (RACK.to_owned(), rack)));
    for (index, listener) in placement.controller_listeners().iter().enumerate() {
        if let Some(Broker { host, port, .. }) = placement.broker(server.id, ListenerId(index)) {
            settings
                .extend(address_keys(&listener.name).into_iter().zip([host.to_owned(), port.to_string()]));
        }
    }
    settings
}

/// The record with which an absent server is forgotten.
pub(crate) fn forgetting(name: &str) -> MetadataRecord {
    record(name, Settings::from([(FORGOTTEN.to_owned(), "true".to_owned())]))
}
