//! Requests with very many groups, records or searches. Each turn handles a part, and each step gives one request a turn.
//!
//! A request gets its first turn at once, so a short one never waits here. After that its connection sends no further request, which
//! could overtake it, and what it holds counts as an unsent answer.

use std::collections::VecDeque;

use milepost_model::{Instant, Now};
use milepost_wire::{ApiKey, EncodeError, EndsWithArray, ErrorCode, RequestBody, encode_around_elements};

use super::Node;
use super::output::Output;
use super::request::{Context, Handled, HeldFrame, RequestKey};

/// Elements of the array at the end of a response.
#[derive(Debug, Default)]
pub(crate) struct Elements {
    bytes: Output,
    count: usize,
    errors: Vec<ErrorCode>,
    failure: Option<EncodeError>,
}

impl Elements {
    /// Encodes the elements in `part`. Each part has a buffer of its own, so that none grows large.
    pub(crate) fn add<'a>(&mut self, part: &impl EndsWithArray<'a>, version: i16) {
        let mut bytes = Vec::new();
        match part.encode_elements(&mut bytes, version) {
            Ok(count) => self.count += count,
            Err(error) => self.failure = Some(error),
        }
        part.for_each_error(&mut |code| self.errors.push(code));
        bytes.shrink_to_fit();
        self.bytes.push(bytes);
    }

    pub(crate) fn append(&mut self, later: Self) {
        self.bytes.append(later.bytes);
        self.count += later.count;
        self.errors.extend(later.errors);
        self.failure = self.failure.take().or(later.failure);
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// The bytes for which a request has paused its connection. `None` during its first turn.
#[derive(Debug, Default)]
pub(crate) struct Pause(Option<usize>);

type Continue = Box<dyn FnOnce(&mut Node, Now, &RequestKey)>;

/// A request that waits for its next turn.
pub(super) struct Turn(RequestKey, Continue);

impl Turn {
    /// Whether the request writes records. It may go on without its client, and a hand-over waits for it.
    pub(super) fn writes(&self) -> bool {
        matches!(self.0.api, ApiKey::Produce | ApiKey::DeleteGroups)
    }

    pub(super) fn take(self, node: &mut Node, now: Now) {
        (self.1)(node, now, &self.0);
    }
}

/// The requests that wait for a turn, in the order in which they get it.
pub(super) type Turns = VecDeque<Turn>;

impl Node {
    /// Pauses the connection of a request that needs further turns and now holds this many bytes.
    pub(crate) fn pause_for(&mut self, key: &RequestKey, pause: &mut Pause, held_bytes: usize) {
        let connections = self.connections.get_mut();
        connections.pause_request(key.connection, held_bytes);
        if let Some(before_bytes) = pause.0.replace(held_bytes) {
            connections.resume_request(key.connection, before_bytes);
        }
    }

    /// A request needs no further turn. If it had several, another thread drops its state.
    pub(crate) fn end_pause_for(&mut self, key: &RequestKey, pause: &mut Pause, state: impl Send + 'static) {
        if let Some(held_bytes) = pause.0.take() {
            self.connections.get_mut().resume_request(key.connection, held_bytes);
            self.disposal.add(state);
        }
    }

    /// Calls `then` in a later step. Without an ownership nothing can wait: the call is at once, and `then` must not ask for another turn.
    pub(crate) fn next_turn(
        &mut self,
        now: Now,
        key: &RequestKey,
        then: impl FnOnce(&mut Self, Now, &RequestKey) + 'static,
    ) {
        match &mut self.ownership {
            Some(owned) => owned.waits.turns.push_back(Turn(key.clone(), Box::new(then))),
            None => then(self, now, key),
        }
    }

    /// As [`Node::next_turn`], for a request that needs its frame again. It holds `held_bytes` besides that.
    pub(crate) fn next_turn_with_frame(
        &mut self,
        context: Context<'_>,
        held_bytes: usize,
        then: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>) -> Handled + 'static,
    ) {
        let held = HeldFrame::new(context);
        self.connections.get_mut().pause_request(context.key.connection, held_bytes);
        self.next_turn(context.now, context.key, move |node, now, key| {
            node.connections.get_mut().resume_request(key.connection, held_bytes);
            let handled = held.decode(now).and_then(|(context, body)| then(node, context, body));
            node.handled_later(key.connection, handled);
            // To return the memory of a large frame takes milliseconds.
            if held.frame().is_unique() {
                node.disposal.add(held.frame().clone());
            }
        });
    }

    /// Gives the next request its turn. Reads whose client is gone only end, so they do not count.
    pub(super) fn continue_long_responses(
        &mut self,
        now: Now,
        clock: &dyn Fn() -> Instant,
        done: &mut dyn FnMut(&'static str),
    ) {
        while let Some(turn) = self.ownership.as_mut().and_then(|owned| owned.waits.turns.pop_front()) {
            let (connection, begun) = (turn.0.connection, clock());
            let is_wanted = turn.writes() || !self.has_ended(connection);
            turn.take(self, now);
            if is_wanted {
                self.release_answers(now);
                self.note_request_time(now, connection, clock().us_since(begun));
                return done("a part of a large request");
            }
        }
    }

    /// As [`Node::respond`], without a copy of the elements. The array in `response` is empty.
    pub(crate) fn respond_with_elements<'a, R: EndsWithArray<'a>>(
        &self,
        key: &RequestKey,
        response: &R,
        elements: Elements,
    ) {
        let Elements { bytes, count, errors, failure } = elements;
        let elements_bytes = bytes.len();
        let around = |response: &R| {
            failure.map_or(Ok(()), Err)?;
            encode_around_elements(response, count, elements_bytes, key.version, key.correlation_id)
        };
        self.audit_frame(key, |frame| {
            let [before, after] = around(response)?;
            frame.extend(before);
            bytes.slices().for_each(|part| frame.extend_from_slice(part));
            frame.extend(after);
            Ok(())
        });
        self.connections.borrow_mut().respond_with(key, response, &errors, |out, response| {
            let [before, after] = around(response)?;
            out.end().extend(before);
            out.append(bytes);
            out.end().extend(after);
            Ok(())
        });
    }
}
