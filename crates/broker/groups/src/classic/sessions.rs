//! The sessions of a classic group's members, and the protocols that they support.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Instant, Now};

use crate::deadlines::Deadlines;
use crate::request::{JoinGroup, JoinProtocol};
use crate::{ClassicGroup, sizes};

/// One protocol that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) name: Arc<str>,
    /// The member's bytes for it.
    pub(crate) metadata: Arc<[u8]>,
}

/// A session for each member, with the protocols that it supports, best first.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    members: Deadlines<Arc<str>, Arc<[Protocol]>>,
    /// How many members support each protocol.
    support: BTreeMap<Arc<str>, usize>,
    /// About how much memory the protocols of all members take.
    protocols_bytes: usize,
}

impl Sessions {
    /// New sessions for the members of a recorded group. The record contains only the chosen protocol.
    pub(crate) fn restored(classic: &ClassicGroup, now: Now) -> Self {
        let mut sessions = Self::default();
        for member in classic.members.iter() {
            let protocol = |name| Protocol { name, metadata: Arc::clone(&member.subscription) };
            let deadline = now.monotonic.plus_ms(member.session_ms());
            let protocols = classic.protocol.iter().cloned().map(protocol).collect();
            sessions.insert(Arc::clone(&member.member_id), deadline, protocols);
        }
        sessions
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }

    /// About how much memory the sessions take.
    pub(crate) fn size_bytes(&self) -> usize {
        self.len() * sizes::SESSION_BYTES + self.protocols_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn contains(&self, member_id: &str) -> bool {
        self.members.contains(member_id)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.members.next_deadline()
    }

    /// Adds a member, or replaces its session and protocols.
    pub(crate) fn insert(&mut self, member_id: Arc<str>, deadline: Instant, protocols: Arc<[Protocol]>) {
        self.add_support(&protocols);
        let former = self.members.insert(member_id, deadline, protocols);
        self.forget_support(former.as_deref().unwrap_or_default());
    }

    pub(crate) fn remove(&mut self, member_id: &str) {
        let former = self.members.remove(member_id);
        self.forget_support(former.as_deref().unwrap_or_default());
    }

    /// Replaces the protocols of a member; its session stays.
    pub(crate) fn set_protocols(&mut self, member_id: &str, protocols: Arc<[Protocol]>) {
        let Some(known) = self.members.get_mut(member_id) else { return };
        let former = std::mem::replace(known, protocols);
        let protocols = Arc::clone(known);
        self.add_support(&protocols);
        self.forget_support(&former);
    }

    fn add_support(&mut self, protocols: &[Protocol]) {
        self.protocols_bytes += size_bytes(protocols);
        for name in names(protocols) {
            *self.support.entry(Arc::clone(name)).or_default() += 1;
        }
    }

    fn forget_support(&mut self, protocols: &[Protocol]) {
        self.protocols_bytes -= size_bytes(protocols);
        for name in names(protocols) {
            if let Some(count) = self.support.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.support.remove(name);
                }
            }
        }
    }

    /// Lets a session end at this time.
    pub(crate) fn restart(&mut self, member_id: &str, deadline: Instant) {
        self.members.set_deadline(member_id, deadline);
    }

    /// Lets a session end at this time or later. `false`: there is no such member.
    pub(crate) fn prolong(&mut self, member_id: &str, deadline: Instant) -> bool {
        self.members.prolong(member_id, deadline)
    }

    /// Removes the sessions that have ended, except those of excused members.
    pub(crate) fn take_expired(&mut self, now: Instant, is_excused: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let expired = self.members.take_due(now, |member_id| is_excused(member_id));
        for (_, protocols) in expired.iter() {
            self.forget_support(protocols);
        }
        expired.into_iter().map(|(member_id, _)| member_id).collect()
    }

    pub(crate) fn protocols(&self, member_id: &str) -> &[Protocol] {
        self.members.get(member_id).map_or(&[], |protocols| &**protocols)
    }

    /// The member's bytes for a protocol, if it supports it.
    pub(crate) fn metadata(&self, member_id: &str, protocol: &str) -> Option<&Arc<[u8]>> {
        let known = self.protocols(member_id).iter().find(|known| *known.name == *protocol);
        known.map(|known| &known.metadata)
    }

    /// Whether every member supports a protocol.
    pub(crate) fn is_common(&self, protocol: &str) -> bool {
        self.support.get(protocol) == Some(&self.members.len())
    }

    /// Whether the member supports exactly these protocols, in this order and with these bytes.
    pub(crate) fn has_same_protocols(&self, member_id: &str, protocols: &[JoinProtocol<'_>]) -> bool {
        let known = self.protocols(member_id);
        let is_same = |(known, asked): (&Protocol, &JoinProtocol<'_>)| {
            *known.name == *asked.name && *known.metadata == *asked.metadata
        };
        known.len() == protocols.len() && known.iter().zip(protocols).all(is_same)
    }
}

/// About how much memory the protocols of one member take.
pub(super) fn size_bytes(protocols: &[Protocol]) -> usize {
    let bytes = protocols.iter().map(|protocol| sizes::protocol(&protocol.name, &protocol.metadata));
    if protocols.is_empty() { 0 } else { bytes.sum::<usize>().max(sizes::PROTOCOLS_BYTES_MIN) }
}

/// The size of the largest subscription that the record of the group can get from these protocols.
pub(super) fn subscription_bytes(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|protocol| protocol.metadata.len()).max().unwrap_or(0)
}

/// The names of protocols, each once.
fn names(protocols: &[Protocol]) -> BTreeSet<&Arc<str>> {
    protocols.iter().map(|protocol| &protocol.name).collect()
}

/// The protocols that a member supports.
pub(super) fn protocols(request: &JoinGroup<'_>) -> Arc<[Protocol]> {
    let protocol = |protocol: &JoinProtocol<'_>| Protocol {
        name: protocol.name.into(),
        metadata: protocol.metadata.into(),
    };
    request.protocols.iter().map(protocol).collect()
}
