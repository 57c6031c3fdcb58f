//! An OffsetFetch for very many groups. It is split into short requests, and each turn asks for one of them and encodes its groups.

use std::rc::Rc;

use milepost_coordinator::Refusal;
use milepost_model::Now;
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};
use milepost_wire::{RequestBody, decode_request, encode_request};

use super::{Asked, asked_groups, check_size, found_groups, groups_to_wire};
use crate::node::{AnswerSize, CloseConnection, Context, Elements, Handled, Node, Pause, RequestKey};

/// A turn ends with the group that reaches this many entries: about a millisecond. A partition is one entry.
const ENTRIES_PER_TURN: usize = 4_000;
/// The entries of a group itself, and of each of its topics.
const ENTRIES_PER_GROUP: usize = 16;
const ENTRIES_PER_TOPIC: usize = 4;
/// The length before each frame.
const LENGTH_BYTES: usize = 4;

/// How far a request has come.
struct Fetching {
    /// The frames of the short requests that are left. Decoded, they would need several allocations for each group.
    parts: std::vec::IntoIter<Vec<u8>>,
    parts_bytes: usize,
    encoded: Elements,
    pause: Pause,
}

/// How many of these groups the next turn takes.
fn turn_length(groups: &[OffsetFetchRequestGroup<'_>]) -> usize {
    let mut entries = 0;
    let last = groups.iter().position(|group| {
        let topics =
            group.topics.iter().flatten().map(|topic| ENTRIES_PER_TOPIC + topic.partition_indexes.len());
        entries += ENTRIES_PER_GROUP + topics.sum::<usize>();
        entries >= ENTRIES_PER_TURN
    });
    last.map_or(groups.len(), |last| last + 1)
}

pub(super) fn are_needed(request: &OffsetFetchRequest<'_>) -> bool {
    request.groups.len() > 1 && turn_length(&request.groups) < request.groups.len()
}

pub(super) fn begin(node: &mut Node, context: Context<'_>, request: OffsetFetchRequest<'_>) -> Handled {
    let (mut groups, mut parts) = (request.groups.into_iter(), Vec::new());
    while let length @ 1.. = turn_length(groups.as_slice()) {
        let groups = groups.by_ref().take(length).collect();
        let part =
            OffsetFetchRequest { groups, require_stable: request.require_stable, ..Default::default() };
        encode_request(parts.push_mut(Vec::new()), &part, context.key.version, 0, None)
            .map_err(|error| CloseConnection(error.to_string()))?;
    }
    let parts_bytes = parts.iter().map(Vec::capacity).sum();
    let (encoded, pause) = Default::default();
    Fetching { parts: parts.into_iter(), parts_bytes, encoded, pause }.ask(node, context.now, context.key);
    Ok(())
}

fn decode(part: &[u8]) -> OffsetFetchRequest<'_> {
    match decode_request(&part[LENGTH_BYTES..]) {
        Ok((_, RequestBody::OffsetFetch(request))) => request,
        _ => unreachable!("`begin` has encoded an OffsetFetch"),
    }
}

impl Fetching {
    fn ask(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if node.has_ended(key.connection) {
            node.end_pause_for(key, &mut self.pause, (self.parts, self.encoded));
            return node.respond_nothing(key);
        }
        if !node.is_owner() {
            while let Some(part) = self.take_part() {
                self.refuse(node, key, &part, Refusal::NotCoordinator);
            }
            return self.finish_turn(node, now, key);
        }
        let part = self.take_part().expect("the last turn responds");
        if !node.is_store_reachable() {
            // The node would refuse these groups too, and waive the proof of ownership. The offsets of other turns need it.
            self.refuse(node, key, &part, Refusal::Loading);
            return self.finish_turn(node, now, key);
        }
        self.pause(node, key);
        super::ask(node, now, key, &decode(&part), move |node, now, key, asked, results| {
            let found = found_groups(node, key, asked, results);
            if let Err(refusal) = check_size(node, AnswerSize::encoded(self.encoded.size_bytes()), &found) {
                node.end_pause_for(key, &mut self.pause, (self.parts, self.encoded));
                return node.handled_later(key.connection, Err(refusal));
            }
            self.encoded.add(&groups_to_wire(asked, &found), key.version);
            self.finish_turn(node, now, key);
        });
    }

    fn take_part(&mut self) -> Option<Vec<u8>> {
        self.parts.next().inspect(|part| self.parts_bytes -= part.capacity())
    }

    fn refuse(&mut self, node: &Node, key: &RequestKey, part: &[u8], refusal: Refusal) {
        let asked = Asked(Rc::new(asked_groups(node, key, &decode(part))));
        let found = found_groups(node, key, &asked, asked.0.iter().map(|_| Err(refusal)).collect());
        self.encoded.add(&groups_to_wire(&asked, &found), key.version);
    }

    fn pause(&mut self, node: &mut Node, key: &RequestKey) {
        node.pause_for(key, &mut self.pause, self.parts_bytes + self.encoded.size_bytes());
    }

    fn finish_turn(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if self.parts.len() > 0 {
            self.pause(node, key);
            return node.next_turn(now, key, |node, now, key| self.ask(node, now, key));
        }
        node.end_pause_for(key, &mut self.pause, self.parts);
        node.respond_with_elements(key, &OffsetFetchResponse::default(), self.encoded);
    }
}
