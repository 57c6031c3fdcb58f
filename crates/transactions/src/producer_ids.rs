//! The upper half of a producer id is the leader epoch in which it was given out. Data that goes back skips leader epochs, so it also
//! skips the ids that clients may still hold.

use milepost_model::{LeaderEpoch, ProducerId};

/// The lower bits of an id, which tell the producers of one leader epoch apart.
const LOWER_BITS: u32 = 32;
/// A restore skips at least this many leader epochs. Ordinary starts reach the same distance only slowly.
const SKIPPED_EPOCHS: i64 = 1000;

/// The lowest id that the owner with this epoch may give out. Two copies of one folder have the same epoch, so the id is at a random place
/// in the first half of its range.
#[must_use]
pub fn first_producer_id(epoch: LeaderEpoch, random: u64) -> ProducerId {
    let place = (random % (1 << (LOWER_BITS - 1))).cast_signed();
    ProducerId((i64::from(epoch.0) << LOWER_BITS) + place)
}

/// Whether the data may have gone back since this id was given out. Producers may then hold epochs of it that no record shows.
pub(crate) fn may_have_lost_epochs(id: ProducerId, epoch: LeaderEpoch) -> bool {
    i64::from(epoch.0) - (id.0 >> LOWER_BITS) >= SKIPPED_EPOCHS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leader_epoch_has_its_own_ids() {
        let first = |epoch, random| first_producer_id(LeaderEpoch(epoch), random).0;
        assert_eq!(first(8, 0) - first(7, u64::MAX), (1 << 31) + 1);
        assert!(first(i32::MAX, u64::MAX) > 0);
    }

    #[test]
    fn an_id_is_doubted_from_a_distance_of_a_restore_on() {
        let id = first_producer_id(LeaderEpoch(7), u64::MAX);
        let doubted = [7, 1006, 1007].map(|epoch| may_have_lost_epochs(id, LeaderEpoch(epoch)));
        assert_eq!(doubted, [false, false, true]);
        assert!(may_have_lost_epochs(ProducerId(3000), LeaderEpoch(1002)), "earlier releases counted from 0");
    }
}
