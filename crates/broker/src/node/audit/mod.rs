//! Notes who changes what, for the audit log ([`crate::audit`]).
//!
//! The node looks at each request when it begins, and at its response. Handlers know nothing of that. A request that may change something
//! becomes a list of [`Draft`]s with the old values, and its response has the result of each. So an event exists only once the result is
//! known and durable, also if the client has disconnected. Denied requests and failed logins are noted where they are refused.
//!
//! The events wait in the [`Trail`] until the driver takes them. Without an audit log there is no trail, and the node looks at nothing.

mod acls;
mod cluster;
mod configs;
mod draft;
mod drafts;
mod groups;
mod offsets;
mod quotas;
mod repeats;
mod results;
mod subject;
mod topics;
mod trail;
mod transactions;
mod users;

use milepost_wire::{ApiKey, EncodeError, ErrorCode, RequestBody, Response, encode_response};

use super::{Context, Node, Phase, RequestKey};
use crate::audit::{AuditBatch, Change, Resource};
use draft::{Draft, What};
use results::Results;
pub(crate) use trail::Audit;
use trail::Which;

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
        let drafts = self.drafts(context, body);
        if !drafts.is_empty() {
            trail.begin(context.key, drafts);
        }
    }

    /// A request closes its connection and gets no response. It has changed nothing.
    pub(crate) fn audit_closed(&self, key: &RequestKey) {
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
        let Some(mut trail) = self.audit.trail() else { return };
        let Some((client, drafts)) = trail.take(key) else { return };
        let mut frame = Vec::new();
        // If the response cannot be written, the change may have happened all the same.
        let is_encoded = encode(&mut frame).is_ok();
        let frame = if is_encoded { &frame[4..] } else { &[] };
        let outcomes = match key.api {
            ApiKey::DeleteAcls => acls::deleted(frame, key.version),
            _ => self.outcomes(drafts, &Results::read(frame, key)),
        };
        for outcome in merged(outcomes) {
            trail.add_outcome(key.api, &client, outcome);
        }
    }

    fn outcomes(&self, drafts: Vec<Draft>, results: &Results) -> Vec<Outcome> {
        let outcome = |(index, Draft { resource, what }): (usize, Draft)| {
            let code = results.of(index, &resource);
            let error = code.is_error().then_some(code);
            let changes = match (what, error) {
                (What::Asked(changes), _) => changes,
                (What::Compared(..) | What::Nothing, Some(_)) => Vec::new(),
                (What::Nothing, None) => return None,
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
        self.note_auto_created();
        let has_ended = matches!(self.phase, Phase::Stopped | Phase::Failed(_));
        self.audit.trail()?.take_batch(if has_ended { Which::All } else { Which::Due })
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
