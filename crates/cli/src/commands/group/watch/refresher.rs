//! Reads the cluster in a thread of its own while the screen is open.

use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError, channel, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::plan::Presence;
use milepost_kafka_admin::watch::Coverage;
use milepost_kafka_admin::{GroupFacts, Reason, RecordTimes, TopicFilter};
use milepost_ops::clock;
use milepost_ops::select::Selection;
use milepost_ops::silent::Silent;

use crate::failure::Failure;

/// The most groups that are watched. Their history still fits into memory beside other programs.
const GROUPS_MAX: usize = 50_000;
/// The most parts of a refresh that wait for the screen; then the thread waits.
const PARTS_WAITING_MAX: usize = 2;

/// What to watch.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) selection: Selection,
    pub(super) topics: Vec<TopicFilter>,
}

/// The end of a refresh that succeeded: whether it covered every group, and which errors it met.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) coverage: Coverage,
    pub(super) errors: Vec<Reason>,
}

/// What a refresh reports.
#[derive(Debug)]
pub(super) enum Update {
    /// Some of the groups.
    Part { at: Duration, groups: Vec<GroupFacts> },
    /// The end.
    End(Result<Ended, Reason>),
}

/// Refreshes once. Passes the groups on in parts of some hundred, each with the time of its request.
pub(super) fn refresh(
    cluster: &mut Cluster,
    subject: &Subject,
    begin: Instant,
    times: &mut RecordTimes,
    mut each: impl FnMut(Duration, Vec<GroupFacts>),
) -> Result<Ended, ClientError> {
    let (mut names, refused) = subject.selection.names_or_all(cluster)?;
    let coverage = if refused.is_empty() { Coverage::Whole } else { Coverage::Partial };
    let mut errors: Vec<Reason> = refused.iter().map(Reason::from).collect();
    if names.len() > GROUPS_MAX {
        errors.push(Reason::other(format!(
            "watching the first {GROUPS_MAX} of {} groups; use --match to select others",
            names.len()
        )));
        names.truncate(GROUPS_MAX);
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut silent = Silent::default();
    times.begin_refresh(clock::now());
    for part in names.chunks(GROUPS_AT_ONCE) {
        let at = begin.elapsed();
        let mut groups = collect::groups(cluster, part, Detail::Members)?;
        if subject.selection.is_by_name() {
            let absent = groups.iter().filter(|group| {
                group.partitions.is_empty() && Presence::of(group.description.as_ref()) == Presence::Absent
            });
            errors.extend(absent.map(|group| Reason::no_such_group(&group.group)));
        }
        for group in &mut groups {
            silent.note_whole(group);
            group.partitions.retain(|one| {
                subject.topics.is_empty() || subject.topics.iter().any(|topic| topic.takes(&one.partition))
            });
        }
        times.add_to(cluster, &mut groups, clock::now())?;
        each(at, groups);
    }
    errors.extend(silent.reasons());
    Ok(Ended { coverage, errors })
}

/// The thread.
pub(super) struct Refresher {
    wanted: Sender<()>,
    updates: Receiver<Update>,
}

impl Refresher {
    /// Starts the thread, which refreshes on request only. It ends when this is dropped or the cluster's stop is set.
    pub(super) fn start(cluster: Cluster, subject: Subject, begin: Instant) -> Self {
        let (wanted, wants) = channel();
        let (sender, updates) = sync_channel(PARTS_WAITING_MAX);
        thread::spawn(move || serve(cluster, &subject, begin, &wants, &sender));
        Self { wanted, updates }
    }

    /// Requests a refresh. The caller waits for its end before the next request.
    pub(super) fn ask(&self) {
        // If the thread has ended, the next call of `update` reports it.
        let _ = self.wanted.send(());
    }

    /// The next update, if there is one.
    pub(super) fn update(&self) -> Result<Option<Update>, Failure> {
        match self.updates.try_recv() {
            Ok(update) => Ok(Some(update)),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => {
                Err(Failure::Failed("the thread that reads the cluster has ended".to_owned()))
            }
        }
    }
}

fn serve(
    mut cluster: Cluster,
    subject: &Subject,
    begin: Instant,
    wants: &Receiver<()>,
    updates: &SyncSender<Update>,
) {
    let mut times = RecordTimes::watching();
    while wants.recv().is_ok() {
        let ended = refresh(&mut cluster, subject, begin, &mut times, |at, groups| {
            // The screen may be closed.
            let _ = updates.send(Update::Part { at, groups });
        });
        if updates.send(Update::End(ended.map_err(Reason::from))).is_err() {
            return;
        }
    }
}
