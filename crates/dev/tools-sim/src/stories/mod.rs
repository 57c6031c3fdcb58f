//! All that can happen to an application. A story draws its details, and leaves the verdict to the oracle.

mod expiry;
mod healthy;
mod moves;
mod waiting;

use std::pin::Pin;
use std::rc::Rc;

use crate::application::Protocol;
use crate::case::{Case, Report};
use crate::setup::{ClusterKind, pick, random_stream};
use crate::world::World;

/// Each round of this many seeds plays every story once on each kind of cluster.
const SEEDS_PER_ROUND: u64 = 16;
/// Each half of the first round plays every story, because a few full seeds cost the gate less than many.
pub(crate) const GATE_SEED_COUNT: u64 = SEEDS_PER_ROUND / 2;
const WITH_TOPIC_SETTINGS: &[ClusterKind] = &[ClusterKind::Milepost, ClusterKind::Kafka, ClusterKind::Hosted];

type Script = for<'a> fn(&'a mut Case) -> Pin<Box<dyn Future<Output = ()> + 'a>>;

pub(crate) struct Story {
    /// The name of its module.
    pub(crate) family: &'static str,
    /// The name of its function, and of its group.
    pub(crate) name: &'static str,
    pub(crate) clusters: &'static [ClusterKind],
    script: Script,
}

macro_rules! story {
    ($family:ident::$name:ident) => {
        Story {
            family: stringify!($family),
            name: stringify!($name),
            clusters: ClusterKind::ALL,
            script: |case| Box::pin($family::$name(case)),
        }
    };
}

pub(crate) const STORIES: &[Story] = &[
    story!(healthy::steady),
    story!(healthy::assigned),
    story!(healthy::timed_sink),
    story!(healthy::sized_sink),
    story!(healthy::retry_topic),
    story!(healthy::quiet_topic),
    story!(healthy::purging),
    story!(healthy::never_commits),
    story!(healthy::scales_to_zero),
    story!(healthy::slow_records),
    story!(healthy::backfill),
    story!(healthy::transactional),
    story!(waiting::hang),
    story!(waiting::hang_before_commit),
    story!(waiting::stop),
    story!(waiting::dead_listener),
    story!(waiting::slowdown),
    story!(waiting::unassigned_partition),
    story!(waiting::unassigned_new_partition),
    story!(waiting::open_transaction),
    story!(waiting::bad_record),
    story!(waiting::bad_record_on_quiet_topic),
    story!(waiting::crash_loop),
    story!(waiting::bad_batch),
    story!(waiting::bad_record_in_backlog),
    story!(waiting::stop_until_loss),
    story!(waiting::dead_listener_until_loss),
    story!(expiry::near_expiry),
    story!(expiry::plain_expiry),
    story!(expiry::staggered_expiry),
    story!(expiry::return_after_expiry),
    story!(expiry::listener_expiry),
    story!(expiry::old_commit),
    story!(expiry::renew_and_run),
    story!(expiry::keep),
    story!(expiry::keep_automatically),
    story!(expiry::keep_beyond_records).only_on(WITH_TOPIC_SETTINGS),
    story!(expiry::keep_partly_committed),
    story!(expiry::keep_and_move),
    story!(expiry::keep_and_clean_up).only_on(ClusterKind::UNRESTRICTED),
    story!(expiry::keep_delete_and_restore),
    story!(moves::foreign_reset),
    story!(moves::quick_foreign_reset),
    story!(moves::foreign_deletion),
    story!(moves::return_after_deletion),
    story!(moves::replay),
    story!(moves::replay_skipped),
    story!(moves::pause),
    story!(moves::skip_partly_committed),
    story!(moves::replay_partly_committed),
    story!(moves::partly_committed),
    story!(moves::reset_and_undo),
    story!(moves::live_reset_and_undo),
    story!(moves::delete_and_undo),
    story!(moves::delete_waiting_offsets),
    story!(moves::rename),
    story!(moves::rename_partly_committed),
    story!(moves::restore_backup),
    story!(moves::restore_neighbour),
];

/// Chooses between two variants of a story. Unlike a draw, this gives each round both variants, with full
/// rights and without. Each cluster gets the variants in turns.
fn alternate(case: &Case) -> bool {
    let seed = case.world.setup.seed;
    seed % 2 != seed / SEEDS_PER_ROUND % 2
}

/// Draws the circumstances of an incident or a move. A story overrides those that do not fit it.
fn draw_circumstances(case: &mut Case) {
    let mut rng = random_stream(case.world.setup.seed, &format!("circumstances of {}", case.story));
    if rng.u8(..5) == 0 {
        case.app.behaviour.protocol = Protocol::Assign;
    }
    case.app.shape.is_compacted = rng.u8(..5) == 0;
    case.app.shape.is_transactional = rng.u8(..5) == 0;
    case.has_deployments = rng.u8(..4) == 0;
}

impl Story {
    const fn only_on(self, clusters: &'static [ClusterKind]) -> Self {
        Self { clusters, ..self }
    }

    pub(crate) fn is_drawn(&self, seed: u64) -> bool {
        let cluster = ClusterKind::for_seed(seed);
        let count = if seed < SEEDS_PER_ROUND { GATE_SEED_COUNT } else { SEEDS_PER_ROUND };
        let first = seed - seed % count;
        let round = first..first.saturating_add(count);
        let candidates: Vec<u64> = round.filter(|other| ClusterKind::for_seed(*other) == cluster).collect();
        let mut rng = random_stream(first, &format!("{} on {}", self.name, cluster.name()));
        pick(&mut rng, &candidates) == seed
    }

    pub(crate) async fn play(&self, world: Rc<World>) -> Report {
        let mut case = Case::new(world, self.name);
        if self.family != "healthy" {
            draw_circumstances(&mut case);
        }
        (self.script)(&mut case).await;
        case.finish().await
    }
}
