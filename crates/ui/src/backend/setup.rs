//! What a page shows. Nothing in a request can lead it to another server or to a file.

use std::sync::Arc;
use std::time::Duration;

use milepost_client::Login;
use milepost_ops::addresses::{self, is_kafka};
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::{DEFAULT_BOOTSTRAP, Error, Identity, Notes, Session};
use milepost_positions::Address;
use milepost_systems::{Moves, System, kafka};

use crate::model::Place;

/// The default of `--timeout` for polls. It is short because the next poll tries again.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster, or an address in another system.
pub(super) enum Origin {
    Kafka {
        /// It always has its brokers, so that no name of a group counts as an address.
        session: Box<Session>,
        /// The only group to show.
        group: Option<String>,
    },
    Other(Address),
}

/// The clusters and servers of a page.
pub struct Setup {
    pub(super) origins: Vec<Origin>,
    pub(super) places: Vec<Place>,
    /// `None` for a single Kafka cluster.
    pipeline: Option<Pipeline>,
    /// For operations with addresses.
    pub(super) session: Session,
}

fn place(address: String, system: &System) -> Place {
    let targets = match system.moves {
        Moves::Reset(targets) => Some(targets),
        Moves::Copy => None,
    };
    Place { address, system: system.name, targets }
}

impl Setup {
    /// These addresses, or else what the session names.
    pub fn of(session: &Session, addresses: &[String]) -> Result<Self, Error> {
        if let Some(name) = addresses.iter().find(|name| !name.contains("://")) {
            return Err(Error::Usage(format!(
                "{name:?} is not an address; name a Kafka cluster with --bootstrap, and filter groups on the page"
            )));
        }
        let pipeline = match (session.bootstrap.as_deref(), addresses) {
            (_, []) => Pipeline::of(session, &[])?,
            // Both are shown. Elsewhere, `--bootstrap` turns addresses into names of groups.
            (bootstrap, texts) => {
                let whole = |text: &str| {
                    if text.contains("://") { addresses::parse(text) } else { addresses::of_brokers(text) }
                };
                let all = bootstrap.into_iter().chain(texts.iter().map(String::as_str)).map(whole);
                Some(Pipeline::with(session, all.collect::<Result<_, _>>()?)?)
            }
        };
        let (mut origins, mut places) = (Vec::new(), Vec::new());
        let add_kafka = |session: &Session, group: Option<String>, places: &mut Vec<Place>| {
            let brokers = session.named_brokers()?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
            let address = group.iter().fold(brokers.clone(), |address, group| format!("{address}/{group}"));
            places.push(place(address, &kafka::SYSTEM));
            Ok::<_, Error>(Origin::Kafka { session: Box::new(session.pinned(brokers)), group })
        };
        match &pipeline {
            None => origins.push(add_kafka(session, None, &mut places)?),
            Some(pipeline) => {
                for address in &pipeline.addresses {
                    origins.push(if is_kafka(address) {
                        add_kafka(
                            &pipeline.kafka_session(address),
                            address.path.first().cloned(),
                            &mut places,
                        )?
                    } else {
                        places.push(place(address.to_string(), System::of(address)?));
                        Origin::Other(address.clone())
                    });
                }
            }
        }
        let pipeline = pipeline.map(|pipeline| pipeline.with_timeout(POLL_TIMEOUT));
        Ok(Self { origins, places, pipeline, session: session.with_bootstrap(None) })
    }

    /// Refuses invalid settings at the start. A server that does not answer is no reason to stop.
    pub(super) fn check(&self) -> Result<(), Error> {
        for origin in &self.origins {
            match origin {
                Origin::Kafka { session, .. } => session.check()?,
                Origin::Other(address) => drop(Poller::new(&self.only(address)?)?),
            }
        }
        Ok(())
    }

    /// A login at one cluster proves nothing about rights elsewhere.
    pub(super) fn check_for_logins(&self) -> Result<(), Error> {
        let [Origin::Kafka { session, .. }] = &self.origins[..] else {
            return Err(Error::Usage(
                "--login works with a single Kafka cluster; for other addresses, use --users".to_owned(),
            ));
        };
        let nobody = Login::Plain(milepost_client::User { name: String::new(), password: String::new() });
        Session { identity: Identity { login: Some(nobody), client_id: None }, ..Session::clone(session) }
            .check()
    }

    pub(super) fn pipeline(&self) -> Result<&Pipeline, Error> {
        self.pipeline.as_ref().ok_or_else(|| Error::Failed("there are no addresses".to_owned()))
    }

    pub(super) fn only(&self, address: &Address) -> Result<Pipeline, Error> {
        let mut pipeline = self.pipeline()?.clone();
        pipeline.keep(|one| one == address);
        Ok(pipeline)
    }
}

/// A reader as operations name it.
pub(super) struct Subject {
    pub(super) name: String,
    /// It has the login of the person, and keeps its notes in `notes`.
    pub(super) session: Session,
    pub(super) notes: Arc<Notes>,
    /// `None` for a group.
    pub(super) address: Option<Address>,
}
