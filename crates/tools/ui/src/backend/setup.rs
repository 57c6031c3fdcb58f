//! What a page shows. Nothing in a request can lead it to another server or to a file.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milepost_client::Login;
use milepost_kafka_admin::history::kept::Location;
use milepost_ops::addresses::{self, is_kafka};
use milepost_ops::doctor::FixFlags;
use milepost_ops::monitor::{Memory, Owner};
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::recorded::Freshness;
use milepost_ops::renewer::{RenewalStatus, Renewer};
use milepost_ops::{DEFAULT_BOOTSTRAP, Error, Identity, Notes, Session};
use milepost_positions::Address;
use milepost_systems::{Moves, System, kafka};

use super::names;
use super::stored_marks::StoredMarks;
use crate::Log;
use crate::collector::slow_interval;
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
    Other {
        address: Address,
        /// The index of its profile in [`Setup::pipelines`].
        pipeline: usize,
    },
}

/// The clusters and servers of a page.
pub struct Setup {
    pub(super) origins: Vec<Origin>,
    pub(super) places: Vec<Place>,
    /// One for each profile with addresses.
    pub(super) pipelines: Vec<Pipeline>,
    pub(super) marks: StoredMarks,
    /// Whether the process polls all the time, and so learns rhythms that are worth keeping.
    pub(super) is_watching: bool,
    pub(super) log: Log,
    /// The most series that the polls collect for metrics, and how often.
    pub(super) export: Option<(usize, Duration)>,
}

/// What one recorder records.
pub enum Recorded {
    /// A Kafka cluster, with its name.
    Cluster(String, Box<Session>),
    /// The other systems of a profile.
    Others(Box<Pipeline>),
}

fn place(address: String, system: &System) -> Place {
    let targets = match system.moves {
        Moves::Reset(targets) | Moves::Stored(targets) => Some(targets),
        Moves::Copy => None,
    };
    Place {
        name: address.clone(),
        address,
        system: system.name,
        depth: system.path.len(),
        targets,
        recorder: None,
        renewal: RenewalStatus::default(),
    }
}

impl Setup {
    /// These addresses, each with an optional `NAME=` before it, or else what the session and its included profiles name.
    ///
    /// # Errors
    /// If an address, a name or a profile is invalid.
    pub fn of(session: &Session, operands: &[String]) -> Result<Self, Error> {
        let mut setup = Self {
            origins: Vec::new(),
            places: Vec::new(),
            pipelines: Vec::new(),
            marks: StoredMarks::of(session),
            is_watching: false,
            log: Log(Arc::clone(&session.reporter)),
            export: None,
        };
        if operands.is_empty() {
            for (profile, own) in session.with_included()? {
                let (first, pipeline) = (setup.places.len(), Pipeline::of(&own, &[])?);
                if pipeline.is_none() && own.profile != session.profile && own.named_brokers()?.is_none() {
                    // Otherwise an included profile without brokers would stand for the default address.
                    own.check()?;
                }
                setup.add(&own, pipeline)?;
                let has_brokers = own.named_brokers()?.is_some() && setup.places[first].is_kafka();
                profile
                    .iter()
                    .for_each(|name| names::after_profile(name, &mut setup.places[first..], has_brokers));
            }
        } else {
            setup.add_operands(session, operands)?;
        }
        if setup.places.is_empty() {
            return Err(Error::Usage(
                "the profile includes nothing; list the profiles of the clusters in `include`".to_owned(),
            ));
        }
        if session.schema_registry.is_some()
            && setup.places.iter().filter(|place| place.is_kafka()).count() > 1
        {
            return Err(Error::Usage(
                "--schema-registry would apply to several clusters, whose ids of schemas may differ; set schema.registry.url in the profile of each"
                    .to_owned(),
            ));
        }
        names::check(&mut setup.places)?;
        for origin in &setup.origins {
            setup.session_of(origin).lag_limits()?;
        }
        Ok(setup)
    }

    /// The brokers of `--bootstrap` are shown too. Elsewhere, that flag turns addresses into names of groups.
    fn add_operands(&mut self, session: &Session, operands: &[String]) -> Result<(), Error> {
        let brokers = |text: &str| {
            if text.contains("://") { addresses::parse(text) } else { addresses::of_brokers(text) }
        };
        let mut all = Vec::from_iter(
            session.bootstrap.as_deref().map(brokers).transpose()?.map(|address| (None, address)),
        );
        for operand in operands {
            if !operand.contains("://") {
                return Err(Error::Usage(format!(
                    "{operand:?} is not an address; name a Kafka cluster with --bootstrap or as kafka://HOST, and filter groups on the page"
                )));
            }
            let (name, address) = names::split(operand)?;
            let one = (name, addresses::parse(address)?);
            all.extend((!all.contains(&one)).then_some(one));
        }
        let (names, addresses): (Vec<_>, _) = all.into_iter().unzip();
        self.add(session, Some(Pipeline::with(session, addresses)?))?;
        for (place, name) in self.places.iter_mut().zip(names) {
            name.iter().for_each(|name| (*name).clone_into(&mut place.name));
        }
        Ok(())
    }

    fn add(&mut self, session: &Session, pipeline: Option<Pipeline>) -> Result<(), Error> {
        let Some(pipeline) = pipeline else { return self.add_kafka(session, None) };
        for address in &pipeline.addresses {
            if is_kafka(address) {
                self.add_kafka(&pipeline.kafka_session(address), address.path.first().cloned())?;
            } else {
                self.places.push(place(address.to_string(), System::of(address)?));
                self.origins.push(Origin::Other { address: address.clone(), pipeline: self.pipelines.len() });
            }
        }
        self.pipelines.push(pipeline.with_timeout(POLL_TIMEOUT));
        Ok(())
    }

    fn add_kafka(&mut self, session: &Session, group: Option<String>) -> Result<(), Error> {
        let brokers = session.named_brokers()?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
        let address = group.iter().fold(brokers.clone(), |address, group| format!("{address}/{group}"));
        self.places.push(place(address, &kafka::SYSTEM));
        self.origins.push(Origin::Kafka { session: Box::new(session.pinned(brokers)), group });
        Ok(())
    }

    /// The clusters and servers.
    #[must_use]
    pub fn places(&self) -> &[Place] {
        &self.places
    }

    /// Lets the polls, which come at this interval, collect metrics too.
    pub fn export(&mut self, series_max: usize, interval: Duration) {
        self.export = Some((series_max, slow_interval(interval)));
    }

    /// Lets the polls keep what they learn about the readers across a restart.
    pub fn watch(&mut self) {
        self.is_watching = true;
    }

    /// What the caller has to record. The page learns from each [`Freshness`] whether that works.
    ///
    /// # Errors
    /// If two Kafka clusters would share a folder.
    pub fn record(&mut self) -> Result<Vec<(Recorded, Freshness)>, Error> {
        let (mut all, mut folders) = (Vec::new(), Vec::new());
        let mut recorders: Vec<(String, Freshness)> = Vec::new();
        for (origin, place) in self.origins.iter().zip(&mut self.places) {
            let id = match origin {
                Origin::Kafka { session, .. } => session.bootstrap.clone().unwrap_or_default(),
                Origin::Other { pipeline, .. } => pipeline.to_string(),
            };
            if let Some((_, freshness)) = recorders.iter().find(|(known, _)| *known == id) {
                place.recorder = Some(freshness.clone());
                continue;
            }
            let recorded = match origin {
                Origin::Kafka { session, .. } => {
                    if let Some(Location::Folder(folder)) = session.named_history()? {
                        if folders.contains(&folder) {
                            return Err(Error::Usage(format!(
                                "the folder {} can keep the history of only one Kafka cluster; set `recorded` in the profile of each, or leave it out",
                                folder.display()
                            )));
                        }
                        folders.push(folder);
                    }
                    Recorded::Cluster(place.name.clone(), Box::new(Session::clone(session)))
                }
                Origin::Other { pipeline, .. } => {
                    let mut pipeline = self.pipelines[*pipeline].clone();
                    pipeline.keep(|address| !is_kafka(address));
                    Recorded::Others(Box::new(pipeline))
                }
            };
            let freshness = place.recorder.insert(Freshness::default()).clone();
            recorders.push((id, freshness.clone()));
            all.push((recorded, freshness));
        }
        Ok(all)
    }

    /// One for each Kafka cluster in which the caller has to keep offsets.
    #[must_use]
    pub fn renewers(&self) -> Vec<Renewer> {
        let mut clusters = BTreeSet::new();
        let mut renewers = Vec::new();
        for (origin, place) in self.origins.iter().zip(&self.places) {
            if let Origin::Kafka { session, .. } = origin
                && !session.kept_groups.is_empty()
                && clusters.insert(&session.bootstrap)
            {
                renewers.push(Renewer::new(Session::clone(session), place.renewal.clone()));
            }
        }
        renewers
    }

    /// Checks the settings at the start. A server that does not answer is no reason to stop.
    ///
    /// # Errors
    /// The first invalid one.
    pub fn check(&self) -> Result<(), Error> {
        for origin in &self.origins {
            match origin {
                Origin::Kafka { session, .. } => session.check()?,
                Origin::Other { address, pipeline } => drop(self.poller(address, *pipeline)?),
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
        Session {
            identity: Identity { login: Some(nobody), ..Identity::default() },
            ..Session::clone(session)
        }
        .check()
    }

    pub(super) fn session_of<'a>(&'a self, origin: &'a Origin) -> &'a Session {
        match origin {
            Origin::Kafka { session, .. } => session,
            Origin::Other { pipeline, .. } => &self.pipelines[*pipeline].session,
        }
    }

    /// What is known about the readers of a place before its first poll. Only one principal, the profile's, may save it.
    pub(super) fn memory(&self, source: usize, is_of_profile: bool) -> Memory {
        let (origin, address) = (&self.origins[source], &self.places[source].address);
        let session = self.session_of(origin);
        let owner = match origin {
            Origin::Kafka { .. } => Owner::Cluster(address),
            Origin::Other { .. } => Owner::Addresses(address),
        };
        // The start has checked the limits, but somebody may have edited the profile since.
        let limits =
            session.lag_limits().inspect_err(|error| self.log.0.note(&error.to_string())).unwrap_or_default();
        if self.is_watching && is_of_profile {
            Memory::keep(session, owner, limits)
        } else {
            Memory::load(session, owner, limits)
        }
    }

    pub(super) fn fix_flags(&self, source: usize) -> FixFlags {
        match &self.origins[source] {
            Origin::Kafka { session, .. } => FixFlags::of_cluster(session),
            Origin::Other { pipeline, .. } => FixFlags::of_addresses(&self.pipelines[*pipeline]),
        }
    }

    /// A poller of this address alone.
    pub(super) fn poller(&self, address: &Address, pipeline: usize) -> Result<Poller, Error> {
        let mut pipeline = self.pipelines[pipeline].clone();
        pipeline.keep(|one| one == address);
        Poller::new(&pipeline)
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
