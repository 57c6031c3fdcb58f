//! What the page may see, and the rights of one principal to it. Nothing in a request can lead it to another server or to a file.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Login, Stop};
use milepost_positions::Address;
use milepost_systems::{Moves, System, kafka};
use milepost_ui::model::{Checks, Key, Place, Poll, Story};
use milepost_ui::{Apply, Change, Document, Problem, Source, Wish};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::commands::Subject;
use super::groups::GroupPoller;
use super::readers::ReaderPoller;
use super::trails::Trails;
use super::{Ui, checks, commands, past};
use crate::cluster_flags::{ClusterFlags, DEFAULT_BOOTSTRAP};
use crate::commands::doctor::Checked;
use crate::commands::group::StoreFlags;
use crate::embedded::Identity;
use crate::failure::Failure;
use crate::pipeline::{self, Looker, Pipeline, is_kafka};
use crate::recorded::RecordedFlags;

/// The default of `--timeout` for polls. It is short because the next poll tries again.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// One check covers all systems but Kafka, because rules compare them. It serves those that ask within this time.
const SHARED_CHECK: Duration = Duration::from_secs(4);
/// How many of their latest changes a person with a login can undo.
const OWN_SNAPSHOTS_MAX: usize = 1_000;
/// Reads have a client id of their own, so that quotas and the verdict of `milepost test` can tell them from those of commands.
const CLIENT_ID: &str = "milepost-ui";

/// A cluster, or an address in another system.
pub(super) enum Origin {
    Kafka {
        /// They always have `--bootstrap`, so that no name of a group counts as an address.
        flags: ClusterFlags,
        /// The only group to show.
        group: Option<String>,
    },
    Other(Address),
}

/// What the flags of `ui` select.
pub(super) struct Setup {
    pub(super) origins: Vec<Origin>,
    places: Vec<Place>,
    /// `None` for a single Kafka cluster.
    pipeline: Option<Pipeline>,
    /// The flags for commands with addresses.
    pub(super) flags: ClusterFlags,
    pub(super) recorded: RecordedFlags,
    pub(super) store: StoreFlags,
}

fn place(address: String, system: &System) -> Place {
    let targets = match system.moves {
        Moves::Reset(targets) => Some(targets),
        Moves::Copy => None,
    };
    Place { address, system: system.name, targets }
}

impl Setup {
    pub(super) fn of(ui: &Ui) -> Result<Self, Failure> {
        if let Some(name) = ui.addresses.iter().find(|name| !name.contains("://")) {
            return Err(Failure::Usage(format!(
                "{name:?} is not an address; name a Kafka cluster with --bootstrap, and filter groups on the page"
            )));
        }
        let pipeline = match (ui.cluster.bootstrap(), &ui.addresses[..]) {
            (_, []) => Pipeline::of(&ui.cluster, &[])?,
            // Both are shown. Elsewhere, `--bootstrap` turns addresses into names of groups.
            (bootstrap, texts) => {
                let whole = |text: &str| {
                    if text.contains("://") { pipeline::parse(text) } else { pipeline::of_brokers(text) }
                };
                let all = bootstrap.into_iter().chain(texts.iter().map(String::as_str)).map(whole);
                Some(Pipeline::with(&ui.cluster, all.collect::<Result<_, _>>()?)?)
            }
        };
        let (mut origins, mut places) = (Vec::new(), Vec::new());
        let add_kafka = |flags: &ClusterFlags, group: Option<String>, places: &mut Vec<Place>| {
            let brokers = flags.named_brokers()?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
            let address = group.iter().fold(brokers.clone(), |address, group| format!("{address}/{group}"));
            places.push(place(address, &kafka::SYSTEM));
            Ok::<_, Failure>(Origin::Kafka { flags: flags.pinned(brokers), group })
        };
        match &pipeline {
            None => origins.push(add_kafka(&ui.cluster, None, &mut places)?),
            Some(pipeline) => {
                for address in &pipeline.addresses {
                    origins.push(if is_kafka(address) {
                        add_kafka(&pipeline.kafka_flags(address), address.path.first().cloned(), &mut places)?
                    } else {
                        places.push(place(address.to_string(), System::of(address)?));
                        Origin::Other(address.clone())
                    });
                }
            }
        }
        let pipeline = pipeline.map(|pipeline| pipeline.with_timeout(POLL_TIMEOUT));
        let (flags, recorded, store) =
            (ui.cluster.with_bootstrap(None), ui.recorded.clone(), ui.store.clone());
        Ok(Self { origins, places, pipeline, flags, recorded, store })
    }

    /// Refuses invalid settings at the start. A server that does not answer is no reason to stop.
    pub(super) fn check(&self) -> Result<(), Failure> {
        for origin in &self.origins {
            match origin {
                Origin::Kafka { flags, .. } => flags.check()?,
                Origin::Other(address) => drop(Looker::new(&self.only(address)?)?),
            }
        }
        Ok(())
    }

    /// A login at one cluster proves nothing about rights elsewhere.
    pub(super) fn check_for_logins(&self) -> Result<(), Failure> {
        let [Origin::Kafka { flags, .. }] = &self.origins[..] else {
            return Err(Failure::Usage(
                "--login works with a single Kafka cluster; for other addresses, use --users".to_owned(),
            ));
        };
        let nobody = Login::Plain(milepost_client::User { name: String::new(), password: String::new() });
        flags.with_identity(Identity { login: Some(nobody), client_id: None }).check()
    }

    fn pipeline(&self) -> Result<&Pipeline, Failure> {
        self.pipeline.as_ref().ok_or_else(|| Failure::Failed("there are no addresses".to_owned()))
    }

    fn only(&self, address: &Address) -> Result<Pipeline, Failure> {
        let mut pipeline = self.pipeline()?.clone();
        pipeline.keep(|one| one == address);
        Ok(pipeline)
    }
}

enum Poller {
    Groups(Box<GroupPoller>),
    Readers(ReaderPoller),
}

pub(super) struct Principal {
    pub(super) setup: Arc<Setup>,
    /// `None`: that of the profile.
    pub(super) login: Option<Login>,
    /// One for each origin.
    pollers: Vec<Mutex<Poller>>,
    trails: Vec<Mutex<Trails>>,
    readers_checked: Mutex<Option<(Instant, Arc<Checked>)>>,
    /// The snapshots that its own changes have saved, the latest last.
    snapshots: Arc<Mutex<VecDeque<String>>>,
}

pub(super) fn problem(failure: impl Into<Failure>) -> Problem {
    Problem::new(failure.into().into_problem().words)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The name of a reader on the page.
pub(super) fn name_of(address: &Address) -> String {
    address.path.iter().map(|name| Address::encoded(name)).collect::<Vec<_>>().join("/")
}

impl Principal {
    pub(super) fn new(setup: Arc<Setup>, login: Option<Login>) -> Self {
        let poller = |origin: &Origin| match origin {
            Origin::Kafka { .. } => Mutex::new(Poller::Groups(Box::default())),
            Origin::Other(_) => Mutex::new(Poller::Readers(ReaderPoller::default())),
        };
        let (pollers, trails) = setup.origins.iter().map(|origin| (poller(origin), Mutex::default())).unzip();
        Self { setup, login, pollers, trails, readers_checked: Mutex::default(), snapshots: Arc::default() }
    }

    /// Snapshots know no rights, so a person with a login gets only their own.
    pub(super) fn may_restore(&self, snapshot: &str) -> bool {
        self.login.is_none() || lock(&self.snapshots).iter().any(|own| own == snapshot)
    }

    /// Lets a change note its snapshot.
    fn remembering(&self, apply: Apply) -> Apply {
        let snapshots = Arc::clone(&self.snapshots);
        Box::new(move || {
            let change = apply();
            let mut snapshots = lock(&snapshots);
            snapshots
                .extend(change.document.as_ref().and_then(|it| it["snapshot"].as_str()).map(str::to_owned));
            if snapshots.len() > OWN_SNAPSHOTS_MAX {
                snapshots.pop_front();
            }
            change
        })
    }

    /// As [`Principal::subject`], if the cluster shows the group to this login.
    fn visible_subject(&self, key: &Key) -> Result<Subject<'_>, Problem> {
        let subject = self.subject(key)?;
        if subject.address.is_none() && self.login.is_some() {
            past::visible_group(&mut self.connect(key.source)?, &key.name)?;
        }
        Ok(subject)
    }

    /// The identity for all but changes.
    pub(super) fn reading(&self) -> Identity {
        Identity { login: self.login.clone(), client_id: Some(CLIENT_ID) }
    }

    pub(super) fn connect(&self, source: usize) -> Result<Cluster, Problem> {
        let Origin::Kafka { flags, .. } = &self.setup.origins[source] else {
            return Err(Problem::new("this is not a Kafka cluster"));
        };
        let connected = flags
            .with_identity(self.reading())
            .try_to_connect(POLL_TIMEOUT, Stop::default())
            .map_err(problem)?;
        connected.map_err(|error| Problem {
            is_denied: matches!(error, ClientError::Authentication { .. }),
            ..problem(error)
        })
    }

    /// The reader that a request names, if the page shows it or could.
    fn subject(&self, key: &Key) -> Result<Subject<'_>, Problem> {
        let outside = || {
            Problem::new(format!("{:?} is not within {}", key.name, self.setup.places[key.source].address))
        };
        let base = match &self.setup.origins[key.source] {
            Origin::Kafka { group: Some(only), .. } if *only != key.name => return Err(outside()),
            Origin::Kafka { flags, .. } => {
                return Ok(Subject { operand: key.name.clone(), flags, address: None });
            }
            Origin::Other(base) => base,
        };
        let path = key.name.split('/').map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned());
        let address = base.with_path(path.filter(|name| !name.is_empty()));
        // The path of an address without a host is that of a file.
        let is_plain = |name: &String| !base.hosts.is_empty() || (name != ".." && !name.contains('/'));
        if !address.is_within(base) || !address.path[base.path.len()..].iter().all(is_plain) {
            return Err(outside());
        }
        Ok(Subject { operand: address.to_string(), flags: &self.setup.flags, address: Some(address) })
    }

    fn check_readers(&self) -> Result<Arc<Checked>, Problem> {
        let mut last = lock(&self.readers_checked);
        if let Some((_, checked)) = last.as_ref().filter(|(time, _)| time.elapsed() < SHARED_CHECK) {
            return Ok(Arc::clone(checked));
        }
        let checked = Arc::new(commands::check_readers(self, self.setup.pipeline().map_err(problem)?)?);
        *last = Some((Instant::now(), Arc::clone(&checked)));
        Ok(checked)
    }
}

impl Source for Principal {
    fn places(&self) -> Vec<Place> {
        self.setup.places.clone()
    }

    fn poll(&self, source: usize) -> Result<Poll, Problem> {
        let mut poller = lock(&self.pollers[source]);
        let mut polled = match (&mut *poller, &self.setup.origins[source]) {
            (Poller::Groups(poller), Origin::Kafka { group, .. }) => {
                poller.poll(|| self.connect(source), group.as_deref())?
            }
            (Poller::Readers(poller), Origin::Other(address)) => {
                poller.poll(address, || Looker::new(&self.setup.only(address)?))?
            }
            _ => unreachable!("each poller was made for its origin"),
        };
        lock(&self.trails[source]).note(&mut polled);
        Ok(polled)
    }

    fn check(&self, source: usize) -> Result<Checks, Problem> {
        match &self.setup.origins[source] {
            Origin::Kafka { flags, group } => {
                Ok(checks::of_groups(&commands::check_cluster(self, flags, group.as_deref())?))
            }
            Origin::Other(base) => Ok(checks::of_readers(&*self.check_readers()?, base)),
        }
    }

    fn story(&self, key: &Key, span_ms: i64) -> Result<Story, Problem> {
        let subject = self.subject(key)?;
        let mut story = match &subject.address {
            None => past::of_group(self, key, &subject, span_ms)?,
            Some(address) => {
                let mut story = past::of_reader(self, address, span_ms)?;
                story.check = self.check(key.source)?.readers.remove(&key.name).unwrap_or_default();
                story
            }
        };
        lock(&self.trails[key.source]).add_to(&mut story, &key.name);
        Ok(story)
    }

    fn document(&self, key: &Key, document: &Document) -> Result<Value, Problem> {
        commands::document(self, &self.visible_subject(key)?, document)
    }

    fn plan(&self, key: &Key, wish: &Wish, may_apply: bool) -> (Change, Option<Apply>) {
        let planned =
            self.visible_subject(key).and_then(|subject| commands::plan(self, &subject, wish, may_apply));
        let planned = planned.map(|(change, apply)| (change, apply.map(|apply| self.remembering(apply))));
        planned.unwrap_or_else(|problem| (Change { error: Some(problem.words), ..Change::default() }, None))
    }
}
