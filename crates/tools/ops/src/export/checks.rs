//! Runs the check of `doctor` beside the polls of the exporter, on a thread of its own, for the findings about settings and skips.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milepost_doctor::Finding;

use crate::doctor::{Continuity, Examined, Judge, Query, examine_cluster, examine_readers};
use crate::monitor::Memory;
use crate::pipeline::Pipeline;
use crate::select::Selection;
use crate::{Error, Notes, Session, clock};

/// After a check, the next one waits this many times as long as that check took, so that a large cluster is not kept busy.
const REST_FACTOR: u32 = 20;
/// The longest pause between two checks.
const REST_MAX: Duration = Duration::from_secs(300);

/// What a check covers.
#[derive(Clone)]
pub enum Checked {
    /// The groups of the session's cluster.
    Cluster(Box<Session>),
    /// Addresses in other systems.
    Addresses(Box<Pipeline>),
}

/// The findings of the last check, and the check that renews them.
pub struct Checks {
    checked: Checked,
    selection: Selection,
    /// The shortest time between two reads of `__consumer_offsets`. With zero, that topic is never read.
    offsets_topic_interval: Duration,
    offsets_topic_read_at: Option<Instant>,
    /// The thread of the present check, which returns how long it took, and its result.
    running: Option<JoinHandle<(Duration, Result<Examined, Error>)>>,
    due: Instant,
    continuity: Continuity,
    /// The findings of the last check that has succeeded.
    pub found: Vec<Finding>,
    /// Why the last check has failed, wholly or in part.
    pub failure: Option<String>,
    /// The first thing that the last check was not allowed to read.
    pub refusal: Option<String>,
}

impl Checks {
    /// Prepares the checks. The first one begins at the first call of [`Checks::step`].
    pub fn new(mut checked: Checked, selection: Selection, offsets_topic_interval: Duration) -> Self {
        // The notes of the checks are not shown, because each check would repeat them.
        let session = match &mut checked {
            Checked::Cluster(session) => &mut **session,
            Checked::Addresses(pipeline) => &mut pipeline.session,
        };
        session.reporter = Arc::new(Notes::default());
        Self {
            checked,
            selection,
            offsets_topic_interval,
            offsets_topic_read_at: None,
            running: None,
            due: Instant::now(),
            continuity: Continuity::default(),
            found: Vec::new(),
            failure: None,
            refusal: None,
        }
    }

    /// Takes the result of a check that has ended, and begins the next one if it is due. `memory` gets the past of suspects.
    pub fn step(&mut self, memory: &mut Memory) {
        if let Some(ended) = self.running.take_if(|running| running.is_finished()) {
            let (took, result) = ended.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            self.due = Instant::now() + (took * REST_FACTOR).min(REST_MAX);
            self.take_result(result, memory);
        }
        if self.running.is_some() || Instant::now() < self.due {
            return;
        }

        let judge = Judge::Monitor {
            well_known: memory.well_known(clock::now().0),
            earlier: self.continuity.earlier(),
        };
        let mut query = Query { selection: self.selection.clone(), judge, ..Query::default() };
        let interval = self.offsets_topic_interval;
        let was_read_recently =
            self.offsets_topic_read_at.is_some_and(|read_at| read_at.elapsed() < interval);
        if interval.is_zero() || was_read_recently {
            // This check leaves `__consumer_offsets` out.
            query.history = Duration::ZERO;
        }

        let checked = self.checked.clone();
        self.running = Some(std::thread::spawn(move || {
            let begun = Instant::now();
            let result = match &checked {
                Checked::Cluster(session) => examine_cluster(session, &query),
                Checked::Addresses(pipeline) => examine_readers(&query, pipeline),
            };
            (begun.elapsed(), result)
        }));
    }

    /// Replaces the findings by those of a check that has ended. If the check has failed, the old findings stay.
    fn take_result(&mut self, result: Result<Examined, Error>, memory: &mut Memory) {
        let mut examined = match result {
            Ok(examined) => examined,
            Err(error) => {
                self.failure = Some(error.to_string());
                return;
            }
        };
        if examined.has_read_offsets_topic {
            self.offsets_topic_read_at = Some(Instant::now());
        }
        for (group, past) in &examined.pasts {
            memory.add_past(group, past, clock::now().0);
        }

        self.continuity.apply(&mut examined, clock::now());
        self.failure = examined.unreachable().map(|reason| reason.message.clone());
        let refusal = examined.refusal().map(|reason| reason.message.clone());
        // A check that leaves `__consumer_offsets` out cannot tell that the permission for it is there, so an earlier refusal stays.
        if examined.has_read_offsets_topic || refusal.is_some() || self.offsets_topic_interval.is_zero() {
            self.refusal = refusal;
        }
        self.found = examined.found;
    }
}
