//! The moves that follow the first one of a replay, or of a skip of several records.
//!
//! Each is an operation of its own, with a snapshot and an entry in the log. So a command that ends early
//! leaves only complete moves behind.

use std::time::Duration;

use milepost_client::Cluster;
use milepost_kafka_admin::plan::{OffsetPlan, Presence};

use super::collector::Collector;
use super::groups::GroupChange;
use super::prepared::{Approval, Outcome, Prepared};
use super::request::{Live, Options};
use crate::log::{Kind, Operation, Origin, State};
use crate::{Error, Session};

/// Turns off the watch after a move that another one follows. During a watch, the group would read on past
/// the place of the next move, or wait there.
pub(super) fn unwatched(live: Live) -> Live {
    Live { watch: Some(Duration::ZERO), ..live }
}

/// Whether another move follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Earlier,
    Last,
}

/// Applies moves with the options and the approval of the first one.
pub(super) struct FurtherMoves {
    session: Session,
    options: Options,
    kind: Kind,
    approval: Approval,
}

impl FurtherMoves {
    pub(super) fn after(first: &Operation, session: &Session, options: &Options) -> Self {
        let approval = Approval {
            user: first.user.clone(),
            origin: first.origin.unwrap_or(Origin::CommandLine),
            reason: first.reason.clone(),
        };
        Self { session: session.clone(), options: options.clone(), kind: first.kind, approval }
    }

    /// Applies a plan as a live move, and reports the warnings and notes of its result. The caller must look
    /// at the errors in the outcome.
    pub(super) fn apply(&self, cluster: &Cluster, plan: OffsetPlan, turn: Turn) -> Result<Outcome, Error> {
        let is_running = matches!(plan.presence, Presence::Members { .. });
        let live = self.options.live.unwrap_or_default().after_plan();
        let options = Options {
            begin: live.begin,
            live: Some(if turn == Turn::Last { live } else { unwatched(live) }),
            ..self.options.clone()
        };

        let (session, collector) = Collector::wrap(&self.session);
        let mut change = GroupChange::empty(&session, cluster.share(session.stop.clone()))?;
        change.add(plan)?;
        let mut prepared = Prepared::new(&session, &options, self.kind, change);
        // Adjacent records can be skipped in a stopped group, whose own retention only the review carries
        // over.
        if self.kind == Kind::Skip && !is_running {
            prepared.review(None, None)?;
        }
        prepared.allow_live()?;

        // The remarks of this plan are not shown, because the first plan has made them all.
        let mut outcome = prepared.with_remarks(collector).apply_move(self.approval.clone(), &mut |_| {})?;
        for warning in outcome.report.warnings.drain(..) {
            self.session.warn(warning);
        }
        // The notes of any other move say how far it has come, which is not true of the whole command.
        if outcome.state == State::Done && outcome.report.snapshot.is_some() {
            for note in &outcome.report.notes {
                self.session.note(note);
            }
        }
        Ok(outcome)
    }
}
