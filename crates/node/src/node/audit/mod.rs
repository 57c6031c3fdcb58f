//! Notes who changes what, for the audit log ([`crate::audit`]).
//!
//! The node looks at each request when it begins, and at its response. Handlers know nothing of that. A request that may change something
//! becomes a list of [`Draft`]s with the old values, and its response has the result of each. So an event exists only once the result is
//! known and durable, also if the client has disconnected. Denials and logins are noted where they happen (`witness`).
//!
//! The events wait in the `Trail` until the driver takes them. Without an audit log there is no trail, and the node looks at no request.
//! Lines of the server's log that clients cause are added up in the same way ([`Notice`]).

mod acls;
mod cluster;
mod configs;
mod draft;
mod drafts;
mod groups;
mod notices;
mod offsets;
mod peers;
mod quotas;
mod repeats;
mod results;
mod subject;
mod sums;
mod topics;
mod trail;
mod transactions;
mod users;
mod witness;

use milepost_wire::{ApiKey, EncodeError, ErrorCode, RequestBody, Response, encode_response};

use super::{Context, Node, Phase, RequestKey};
use crate::audit::{AuditBatch, Change, Event, Resource};
use draft::{Draft, What};
pub use notices::Notice;
use repeats::Flush;
use results::Results;
use trail::{Begun, Trail};
use transactions::Transactional;
pub(crate) use witness::Audit;

/// The result for a part of a request.
struct Outcome {
    resource: Resource,
    changes: Vec<Change>,
    error: Option<ErrorCode>,
}

impl Node {
    /// A request begins.
    pub(crate) fn audit_request(&self, context: Context<'_>, body: &RequestBody<'_>) {
        // The request may delete such a topic.
        self.note_auto_created();
        let Some(mut trail) = self.audit.trail() else { return };
        trail.note_client_id(context.key.connection, context.client_id);
        let drafts = self.drafts(context, body, &trail.moving);
        if !drafts.is_empty() {
            trail.begin(context.key, drafts, Transactional::of(body));
        }
    }

    /// Logs a line that a client can cause with each request.
    pub(crate) fn log_notice(&self, notice: Notice) {
        self.audit.log(notice);
    }

    /// A request gets no response. It has changed nothing that the audit log shows.
    pub(crate) fn audit_unanswered(&self, key: &RequestKey) {
        self.audit.forget_denials(key);
        if let Some(mut trail) = self.audit.trail() {
            drop(trail.take(key));
        }
    }

    /// A request gets its response.
    pub(super) fn audit_response<'a, R: Response<'a>>(&self, key: &RequestKey, response: &R) {
        self.audit_frame(key, |frame| encode_response(frame, response, key.version, key.correlation_id));
    }

    /// As [`Node::audit_response`]. `encode` appends the frame of the response, if the audit log needs it.
    pub(super) fn audit_frame(
        &self,
        key: &RequestKey,
        encode: impl FnOnce(&mut Vec<u8>) -> Result<(), EncodeError>,
    ) {
        self.audit.forget_denials(key);
        let Some(mut trail) = self.audit.trail() else { return };
        let Some(mut begun) = trail.take(key) else { return };
        let drafts = std::mem::take(&mut begun.drafts);
        let mut frame = Vec::new();
        // If the response cannot be written, the change may have happened all the same.
        let is_encoded = encode(&mut frame).is_ok();
        let frame = if is_encoded { &frame[4..] } else { &[] };
        let outcomes = match key.api {
            ApiKey::DeleteAcls => acls::deleted(drafts, frame, key.version),
            _ => self.outcomes(drafts, &Results::read(frame, key)),
        };
        add_outcomes(&mut trail, key.api, begun, merged(outcomes));
    }

    fn outcomes(&self, drafts: Vec<Draft>, results: &Results) -> Vec<Outcome> {
        let outcome = |(index, Draft { resource, what }): (usize, Draft)| {
            let code = results.of(index, &resource);
            let error = code.is_error().then_some(code);
            let changes = match (what, error) {
                (What::Asked(changes), _) | (What::Tried(changes), Some(_)) => changes,
                (What::Compared(..) | What::Nothing, Some(_)) => Vec::new(),
                (What::Nothing | What::Tried(_), None) => return None,
                (What::Compared(subject, before), None) => {
                    let changes = before.changes_to(self.settings_of(&subject));
                    // The resource already had this state.
                    Some(changes).filter(|changes| !changes.is_empty())?
                }
            };
            Some(Outcome { resource, changes, error })
        };
        drafts.into_iter().enumerate().filter_map(outcome).collect()
    }

    /// Takes the events that are to be written. `None`: there are none.
    pub fn take_audit(&mut self) -> Option<AuditBatch> {
        if matches!(self.phase, Phase::Stopped | Phase::Failed(_)) {
            return self.take_last_audit();
        }
        self.note_auto_created();
        self.audit.trail()?.take_batch(Flush::Due)
    }

    /// As [`Node::take_audit`] for a server that ends: no sum of either log waits any longer.
    pub fn take_last_audit(&mut self) -> Option<AuditBatch> {
        self.audit.log_sums(Flush::All);
        self.note_auto_created();
        self.audit.trail()?.take_batch(Flush::All)
    }
}

/// Turns the outcomes of a request into events.
fn add_outcomes(trail: &mut Trail, api: ApiKey, begun: Begun, mut outcomes: Vec<Outcome>) {
    let Begun { client, transactional, denial, drafts: _ } = begun;
    let denied = Some(ErrorCode::ClusterAuthorizationFailed);
    if denial.is_some() && outcomes.iter().all(|outcome| outcome.error != denied) {
        outcomes.push(Outcome { resource: Resource::cluster(), changes: Vec::new(), error: denied });
    }
    for Outcome { resource, mut changes, error } in outcomes {
        let detail = match error {
            Some(ErrorCode::ClusterAuthorizationFailed) if denial.is_some() => denial.clone(),
            // It was noted when it was denied.
            Some(
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed,
            ) => continue,
            _ => transactional.as_ref().map(|transactional| transactional.detail.clone()),
        };
        if let Some(transactional) = transactional.as_ref().filter(|_| error.is_none()) {
            trail.moving.note(transactional, &resource.name);
        }
        changes.iter_mut().for_each(Change::cut);
        let event = trail.event(client.clone(), api, resource);
        trail.add(Event { changes, error, detail, ..event });
    }
}

/// Neighbours with the same result become one: the partitions of a group, for example.
fn merged(outcomes: Vec<Outcome>) -> Vec<Outcome> {
    let mut merged: Vec<Outcome> = Vec::new();
    for outcome in outcomes {
        match merged.last_mut() {
            Some(last) if last.resource == outcome.resource && last.error == outcome.error => {
                last.changes.extend(outcome.changes);
            }
            _ => merged.push(outcome),
        }
    }
    merged
}
