//! The one judgement of how a reader behaves, for every system. [`assess`] is pure.
//!
//! A look at a reader says little: a sink that commits every ten minutes looks like a consumer that hangs. So a [`Behaviour`] keeps what
//! the earlier looks have shown, and learns from them how long records usually wait for this reader. `doctor`, the page, the webhooks
//! and the metrics show the findings of this function beside those of the rules in `milepost_doctor`, and judge nothing themselves.
//!
//! | file | job |
//! | --- | --- |
//! | `observation` | one look at a reader, in the same form for every system |
//! | `behaviour`, `lane`, `wait` | what the looks so far have shown of a reader, of one lane, and of the record at its position |
//! | `rhythm`, `stops` | how long records usually wait while the reader runs, and while it is stopped |
//! | `danger`, `misplacement` | a near loss, and a position outside its log |
//! | `verdict`, `wording` | which findings hold, and their texts |
//! | `past` | a behaviour from recorded commits, for a reader that nobody has watched |

mod behaviour;
mod danger;
mod lane;
mod limits;
mod misplacement;
mod observation;
mod past;
mod recent;
mod rhythm;
mod stops;
#[cfg(test)]
mod tests;
mod verdict;
pub mod visibility;
mod wait;
mod wording;

use milepost_doctor::{Finding, GroupFacts, Severity};

pub use behaviour::Behaviour;
pub use limits::{LagLimit, LagLimits};
pub use observation::{Holder, LaneObservation, Margin, Observation, Place, Presence, System, Waiting};
pub use past::{LanePast, Membership, Past, PastPosition};

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// A finding about a running reader needs two looks that are this far apart. By default, consumers commit every five seconds.
pub const SECOND_LOOK_MS: i64 = 6 * SECOND_MS;

/// What one look at a reader has shown.
#[derive(Clone, Debug, Default)]
pub struct Assessment {
    /// The most severe first.
    pub findings: Vec<Finding>,
    /// Whether a further finding waits for another look.
    pub needs_second_look: bool,
    /// The lane that stands still for longest, if it is too early to tell whether it is stuck.
    pub undecided: Option<Undecided>,
    /// Whether records wait for longer than they usually do.
    pub is_behind: bool,
}

/// A lane that may be stuck.
#[derive(Clone, Debug)]
pub struct Undecided {
    /// Its name.
    pub lane: String,
    /// For how long it has stood still.
    pub stood_ms: i64,
    /// After this much more, it counts as stuck.
    pub left_ms: i64,
}

/// Adds a look to the behaviour of a reader, and returns the findings that hold now. `lag_limit_ms` is the team's own limit.
pub fn assess(
    observation: &Observation<'_>,
    behaviour: &mut Behaviour,
    lag_limit_ms: Option<i64>,
) -> Assessment {
    if observation.presence == Presence::Unread {
        // A finding ends only on evidence.
        behaviour.note_blind(observation.time_ms);
        return Assessment { findings: behaviour.last_findings.clone(), ..Assessment::default() };
    }

    behaviour.note(observation);
    let mut assessment = verdict::judge(observation, behaviour, lag_limit_ms);

    if observation.system == System::Kafka && GroupFacts::is_name_for_one_run(observation.reader) {
        // Nobody returns to a group that a tool has made for one run.
        for finding in &mut assessment.findings {
            finding.severity = Severity::Notice;
        }
    }
    assessment.findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    behaviour.last_findings.clone_from(&assessment.findings);
    assessment
}
