//! Decides what happens to each request of a client, and to its answer. No frame here has a length.

use std::time::Duration;

use milepost_wire::messages::api_versions::ApiVersionsRequest;
use milepost_wire::{ErrorCode, RequestBody, RequestHeader};

use super::{Port, Stage};
use crate::faults::armed::{Action, Moment, write_of};
use crate::faults::{FaultId, frames};
use crate::inspect::Answer;
use crate::verdict::members::Visit;
use crate::{Error, Scenario};

/// The `key_type` of FindCoordinator for groups.
const GROUP_KEY: i8 = 0;

/// The way of a request.
pub(crate) enum Route {
    /// The node gets it.
    Pass,
    /// The node gets it after this time.
    Delay(Duration),
    /// The node gets it when the stage no longer [holds the second member back](Stage::holds_second_member).
    Hold,
    /// The node gets this frame instead.
    Replace(Vec<u8>),
    /// The client gets this frame, and the node nothing.
    Answer(Vec<u8>),
    /// The same, when the client has sent its next commit, or after this time.
    AnswerLate(Vec<u8>, Duration),
    Disconnect,
}

impl Stage {
    pub(crate) fn visit(&mut self, connection: u64) -> Visit {
        self.test.watch.visit(connection)
    }

    pub(crate) fn route(
        &mut self,
        (port, visit): (Port, Visit),
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
    ) -> Result<Route, Error> {
        if port != self.test.coordinator.unwrap_or(Port::First)
            && let Some(refusal) = frames::refusal(header, request, ErrorCode::NotCoordinator)?
        {
            return Ok(Route::Answer(refusal));
        }
        self.test.watch.note_request(
            &mut self.broker,
            (header.client_id.unwrap_or_default(), visit),
            request,
        );
        if let Some(route) = self.cue_join(visit, header, request) {
            return Ok(route);
        }
        if let Some(route) = self.follow_request(visit, request) {
            return Ok(route);
        }
        // KIP-1242: clients check that they have reached the broker that they expect.
        if let (Port::Second, RequestBody::ApiVersions(versions)) = (port, request)
            && versions.node_id == self.second_broker_id()
        {
            let node_id = self.broker.node.settings().node_id;
            return frames::request(header, &ApiVersionsRequest { node_id, ..versions.clone() })
                .map(Route::Replace);
        }
        if let RequestBody::ConsumerGroupHeartbeat(heartbeat) = request {
            let withheld = self.test.withheld.as_mut().map(|it| it.change_request(header, heartbeat));
            let changed = match withheld.transpose()?.flatten() {
                Some(frame) => Some(frame),
                None => self.test.rebalances.change_request(header, heartbeat)?,
            };
            return Ok(changed.map_or(Route::Pass, Route::Replace));
        }
        let Some((write, group)) = write_of(request) else { return Ok(Route::Pass) };
        if self.test.withheld.as_ref().is_some_and(|withheld| withheld.refuses(request)) {
            return Ok(frames::refusal(header, request, ErrorCode::UnknownMemberId)?
                .map_or(Route::Pass, Route::Answer));
        }
        if let Some(route) = self.cue_commit(header, request)? {
            return Ok(route);
        }
        Ok(match self.spring(Moment::Before(write), group)? {
            None => self.leave_gaps(visit, header, request)?,
            Some(Action::Refuse(code)) => {
                self.remove_if_told(request, code)?;
                frames::refusal(header, request, code)?.map_or(Route::Pass, Route::Answer)
            }
            Some(Action::Delay(time)) => {
                self.test.watch.ledger().excuse_members();
                Route::Delay(time)
            }
            Some(Action::Disconnect | Action::Crash { .. }) => Route::Disconnect,
        })
    }

    /// The way of a write that no fault hits.
    fn leave_gaps(
        &mut self,
        visit: Visit,
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
    ) -> Result<Route, Error> {
        let RequestBody::Produce(produce) = request else { return Ok(Route::Pass) };
        if !self.plays(Scenario::Gaps) {
            return Ok(Route::Pass);
        }
        let changed = self.test.gaps.change_request(&mut self.broker, visit.connection, header, produce)?;
        Ok(changed.map_or(Route::Pass, Route::Replace))
    }

    /// A client that gets one of these errors gives up its member id. The group would wait for that member until its session ends.
    fn remove_if_told(&mut self, request: &RequestBody<'_>, error: ErrorCode) -> Result<(), Error> {
        let (group, id) = match request {
            _ if !matches!(error, ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId) => return Ok(()),
            RequestBody::OffsetCommit(commit) => (commit.group_id, commit.member_id),
            RequestBody::TxnOffsetCommit(commit) => (commit.group_id, commit.member_id),
            _ => return Ok(()),
        };
        let mut members = self.broker.group(group)?.members;
        members.retain(|member| member.id == id);
        self.remove_members(group, &members)
    }

    /// The node is about to get a request unchanged.
    pub(crate) fn pass(&mut self, route: &Route, visit: Visit, request: &RequestBody<'_>) {
        if matches!(route, Route::Delay(_)) && write_of(request).is_some() {
            self.test.watch.ledger().note_disturbance("a delayed commit");
        }
        self.test.watch.note_passed(&mut self.broker, visit, request);
    }

    /// The frame that the client gets for an answer. `None`: its connection ends instead.
    pub(crate) fn answer(
        &mut self,
        (route, visit): (&Route, Visit),
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
        frame: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut answer = Answer { frame, version: header.api_version };
        if let (RequestBody::Produce(_), Route::Replace(_)) = (request, route) {
            self.test.gaps.follow_answer(&mut self.broker, visit.connection, &answer)?;
        }
        if let Some((write, group)) = write_of(request)
            && frames::is_stored(header.api_key, &answer)
            && self.spring(Moment::After(write), group)?.is_some()
        {
            self.test.watch.ledger().note_disturbance("a lost answer");
            return Ok(None);
        }
        if self.test.has_skipped_time {
            frames::hide_expiry(header, request, &mut answer)?;
        }
        let has_moved = self.test.coordinator == Some(Port::Second);
        let completed = match (request, route) {
            (RequestBody::FindCoordinator(find), _) if has_moved && find.key_type == GROUP_KEY => {
                return frames::with_coordinator(header, &answer, self.second_broker_id(), self.second_port)
                    .map(Some);
            }
            (RequestBody::ConsumerGroupHeartbeat(heartbeat), Route::Replace(_)) => {
                self.test.rebalances.follow_changed(heartbeat, &answer)
            }
            _ => self.test.rebalances.change_answer(header, request, &mut answer)?,
        };
        completed.into_iter().for_each(|id| self.note_hit(id));
        if let Some(withheld) = &mut self.test.withheld {
            withheld.change_answer(header, request, &mut answer)?;
        }
        if let RequestBody::Fetch(fetch) = request {
            self.cue_fetch(header, fetch, &mut answer)?;
        }
        let client = (header.client_id.unwrap_or_default(), visit);
        self.test.watch.note_answer(&mut self.broker, client, request, &answer);
        Ok(Some(answer.frame))
    }

    /// Uses the fault that waits for this moment, if there is one. A crash happens here.
    pub(super) fn spring(&mut self, moment: Moment, group: Option<&str>) -> Result<Option<Action>, Error> {
        let Some((id, action)) = self.test.armed.take(moment, group) else { return Ok(None) };
        self.note_hit(id);
        if let Action::Crash { down } = action {
            self.crash(down)?;
        }
        Ok(Some(action))
    }

    fn note_hit(&mut self, id: FaultId) {
        self.test.injected[id.0].hits += 1;
    }
}
