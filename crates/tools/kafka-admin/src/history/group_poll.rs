//! Turns the facts that a command has about a group into a [`GroupPoll`].

use std::sync::Arc;

use milepost_client::Metadata;
use milepost_history::GroupPoll;
use milepost_model::{Offset, Timestamp};

use super::recording::polling::{member_ids, membership};
use crate::facts::{GroupFacts, Position};
use crate::reading;

/// Returns what the facts show of a group, unless a part of it is unknown, or it keeps no offsets. `metadata`
/// has the ids of its topics.
#[must_use]
pub fn poll_of(group: &GroupFacts, metadata: &Metadata, now: Timestamp) -> Option<GroupPoll> {
    let description = group.known()?;
    if group.unknown.is_some() || group.keeps_no_offsets().is_some() {
        return None;
    }
    let mut poll = GroupPoll::new(&group.group, now, membership(description), member_ids(description));
    poll.subscribed = reading::topics_of_members(description).into_iter().flatten().map(Arc::from).collect();

    for facts in &group.partitions {
        let mut position = match &facts.position {
            Position::Committed(committed) => milepost_history::Position {
                leader_epoch: committed.leader_epoch,
                metadata: Some(Arc::from(committed.metadata.as_str()))
                    .filter(|text: &Arc<str>| !text.is_empty()),
                ..milepost_history::Position::at(committed.offset)
            },
            Position::Negative => milepost_history::Position::at(Offset(-1)),
            Position::Never => continue,
            Position::Share(_) | Position::Unknown(_) => return None,
        };
        position.topic_id = metadata.topic(&facts.partition.topic).and_then(|topic| topic.id);
        poll.positions.insert(facts.partition.clone(), position);

        if let Ok(log) = &facts.log
            && log.start.offset > Offset::ZERO
            && !facts.is_covered_by_commit
        {
            poll.log_starts.insert(facts.partition.clone(), log.start.offset);
        }
    }
    Some(poll)
}
