//! Decides what happens to each request of a client, and to its answer. No frame here has a length.

use std::time::Duration;

use milepost_wire::messages::api_versions::ApiVersionsRequest;
use milepost_wire::{ErrorCode, RequestBody, RequestHeader};

use super::{Port, Stage};
use crate::Error;
use crate::faults::armed::{Action, Moment, write_of};
use crate::faults::{FaultId, frames};
use crate::inspect::Answer;

/// The `key_type` of FindCoordinator for groups.
const GROUP_KEY: i8 = 0;

/// The way of a request.
pub(crate) enum Route {
    /// The node gets it.
    Pass,
    /// The node gets it after this time.
    Delay(Duration),
    /// The node gets this frame instead.
    Replace(Vec<u8>),
    /// The client gets this frame, and the node nothing.
    Answer(Vec<u8>),
    Disconnect,
}

impl Stage {
    pub(crate) fn route(
        &mut self,
        port: Port,
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
    ) -> Result<Route, Error> {
        self.test.watch.note_request(&mut self.broker, header.client_id.unwrap_or_default(), request);
        if port != self.test.coordinator.unwrap_or(Port::First)
            && let Some(refusal) = frames::refusal(header, request, ErrorCode::NotCoordinator)?
        {
            return Ok(Route::Answer(refusal));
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
            return Ok(self
                .test
                .rebalances
                .change_request(header, heartbeat)?
                .map_or(Route::Pass, Route::Replace));
        }
        let Some((write, group)) = write_of(request) else { return Ok(Route::Pass) };
        Ok(match self.spring(Moment::Before(write), group)? {
            None => Route::Pass,
            Some(Action::Refuse(code)) => {
                frames::refusal(header, request, code)?.map_or(Route::Pass, Route::Answer)
            }
            Some(Action::Delay(time)) => Route::Delay(time),
            Some(Action::Disconnect | Action::Crash { .. }) => Route::Disconnect,
        })
    }

    /// The frame that the client gets for the node's answer. `None`: its connection ends instead.
    pub(crate) fn answer(
        &mut self,
        route: &Route,
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
        frame: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut answer = Answer { frame, version: header.api_version };
        self.test.watch.note_answer(&mut self.broker, header.client_id.unwrap_or_default(), request, &answer);
        if let Some((write, group)) = write_of(request)
            && frames::is_stored(header.api_key, &answer)
            && self.spring(Moment::After(write), group)?.is_some()
        {
            return Ok(None);
        }
        if self.test.has_skipped_time && matches!(request, RequestBody::ConsumerGroupHeartbeat(_)) {
            frames::hide_expiry(header, &mut answer)?;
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
        Ok(Some(answer.frame))
    }

    /// Uses the fault that waits for this moment, if there is one. A crash happens here.
    fn spring(&mut self, moment: Moment, group: Option<&str>) -> Result<Option<Action>, Error> {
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
