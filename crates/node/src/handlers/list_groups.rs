//! ListGroups (16), versions 0–5: the groups of all shards that the client may see.
//!
//! A shard that is loading, or whose log could not be read, fails the whole request: a list that silently lacks groups is worse
//! than none.
//!
//! Clients ask every broker and join the answers, so in a cluster only the clients of the owner itself get the groups.

use std::collections::BTreeSet;

use milepost_coordinator::Refusal;
use milepost_groups::{GroupState, GroupType, ListGroups, ListedGroup};
use milepost_model::Now;
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup as WireGroup};

use super::{Context, Handled};
use crate::errors;
use crate::node::{Elements, ListedGroups, Node, Pause, RequestKey, type_name};

const TYPES: [GroupType; 2] = [GroupType::Classic, GroupType::Consumer];

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &ListGroupsRequest<'_>) -> Handled {
    if context.key.session.is_forwarded {
        node.respond(context.key, &ListGroupsResponse::default());
        return Ok(());
    }
    let list = ListGroups {
        states: filter(&request.states_filter, &GroupState::ALL, GroupState::name),
        types: filter(&request.types_filter, &TYPES, type_name),
    };
    node.list_groups(context.now, context.key, &list, |node, now, key, listed| {
        Listing { listed, encoded: Elements::default(), pause: Pause::default() }.take_turn(node, now, key);
    });
    Ok(())
}

/// The values that a filter names, ignoring case. An unknown word matches nothing.
fn filter<T: Copy>(words: &[&str], all: &[T], name: impl Fn(T) -> &'static str) -> Option<Vec<T>> {
    if words.is_empty() {
        return None;
    }
    let words: BTreeSet<String> = words.iter().map(|word| word.trim().to_ascii_lowercase()).collect();
    Some(all.iter().copied().filter(|value| words.contains(&name(*value).to_ascii_lowercase())).collect())
}

/// A response that is being written.
struct Listing {
    listed: ListedGroups,
    encoded: Elements,
    pause: Pause,
}

impl Listing {
    fn take_turn(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        let is_pointless = !node.is_owner() || node.has_ended(key.connection);
        if let Some(refusal) = self.listed.refusal.or(is_pointless.then_some(Refusal::NotCoordinator)) {
            return self.refuse(node, key, refusal);
        }
        let part = self.listed.take_part(&node.access(key));
        let groups = part.iter().map(to_wire).collect();
        self.encoded.add(&ListGroupsResponse { groups, ..ListGroupsResponse::default() }, key.version);
        if self.listed.is_empty() {
            node.end_pause_for(key, &mut self.pause, self.listed);
            return node.respond_with_elements(key, &ListGroupsResponse::default(), self.encoded);
        }
        node.pause_for(key, &mut self.pause, self.listed.size_bytes() + self.encoded.size_bytes());
        node.next_turn(now, key, |node, now, key| self.take_turn(node, now, key));
    }

    fn refuse(mut self, node: &mut Node, key: &RequestKey, refusal: Refusal) {
        // The lists of the other coordinators may be too long to drop in a step, also in the first turn.
        if !self.listed.is_empty() {
            node.pause_for(key, &mut self.pause, 0);
        }
        node.end_pause_for(key, &mut self.pause, (self.listed, self.encoded));
        let error_code = errors::of_listing(refusal, node.first_group_failure());
        node.respond(key, &ListGroupsResponse { error_code, ..ListGroupsResponse::default() });
    }
}

fn to_wire(group: &ListedGroup) -> WireGroup<'_> {
    WireGroup {
        group_id: &group.group_id,
        protocol_type: group.protocol_type.as_deref().unwrap_or(""),
        group_state: group.state.name(),
        group_type: type_name(group.group_type),
    }
}
