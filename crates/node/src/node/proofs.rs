//! Responses that wait for a proof of ownership.
//!
//! An owner that was paused may have been replaced without knowing it, and its successor may have accepted newer commits and
//! records. So a response that shows the state of the journal leaves only after a proof that is newer than its request. Handlers do
//! nothing for that: [`Node::request_proof`] runs before each of them, and `Connections::respond` keeps their responses.
//!
//! If the node learns that it was replaced, or gets no proof in time, it drops the response and handles the request again as a node
//! that does not own the journal. The local engine gives every proof at once, and nothing waits.

use std::collections::{BTreeMap, BTreeSet};

use milepost_log::ProofNumber;
use milepost_model::{Budget, Instant, Now};
use milepost_wire::{ApiKey, ErrorCode};

use super::Node;
use super::output::Output;
use super::request::{ConnectionId, Context, HeldFrame, RequestKey};

/// How long a request waits for its proof while the store does not answer, in milliseconds. A commit waits as long by default.
const PROOF_WAIT_MS: u64 = 5_000;

/// Whether the response of an API shows the state of the journal. There is no wildcard here, so that a new API cannot be forgotten.
fn shows_journal(api: ApiKey) -> bool {
    match api {
        ApiKey::ConsumerGroupDescribe
        // ACLs that exist already, or do not exist, need no record.
        | ApiKey::CreateAcls
        | ApiKey::DeleteAcls
        | ApiKey::DescribeAcls
        | ApiKey::DescribeClientQuotas
        | ApiKey::DescribeConfigs
        | ApiKey::DescribeGroups
        | ApiKey::DescribeLogDirs
        | ApiKey::DescribeProducers
        | ApiKey::DescribeQuorum
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::DescribeSuspectCommits
        | ApiKey::DescribeTransactions
        | ApiKey::DescribeUserScramCredentials
        | ApiKey::Fetch
        | ApiKey::ListConfigResources
        | ApiKey::ListGroups
        | ApiKey::ListOffsets
        | ApiKey::ListTransactions
        | ApiKey::OffsetFetch
        | ApiKey::OffsetForLeaderEpoch
        | ApiKey::ReadHistory
        | ApiKey::ShareGroupDescribe
        | ApiKey::StreamsGroupDescribe => true,

        // The journal refuses the round of an owner that was replaced.
        ApiKey::AddOffsetsToTxn
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AlterClientQuotas
        | ApiKey::AlterCluster
        | ApiKey::AlterConfigs
        | ApiKey::AlterUserScramCredentials
        | ApiKey::CreatePartitions
        | ApiKey::CreateTopics
        | ApiKey::DeleteGroups
        | ApiKey::DeleteRecords
        | ApiKey::DeleteTopics
        | ApiKey::EndTxn
        | ApiKey::IncrementalAlterConfigs
        | ApiKey::InitProducerId
        | ApiKey::OffsetCommit
        | ApiKey::OffsetDelete
        | ApiKey::Produce
        | ApiKey::TxnOffsetCommit
        | ApiKey::WriteTxnMarkers => false,

        // Members keep their sessions while the store does not answer.
        ApiKey::ConsumerGroupHeartbeat
        | ApiKey::Heartbeat
        | ApiKey::JoinGroup
        | ApiKey::LeaveGroup
        | ApiKey::SyncGroup => false,

        // Clients find servers with these, also while the store does not answer. The server that they find needs a proof.
        ApiKey::AlterPartitionReassignments
        | ApiKey::AlterReplicaLogDirs
        | ApiKey::ApiVersions
        | ApiKey::DescribeCluster
        | ApiKey::DescribeServers
        | ApiKey::DescribeTopicPartitions
        | ApiKey::ElectLeaders
        | ApiKey::FindCoordinator
        | ApiKey::ListPartitionReassignments
        | ApiKey::Metadata
        | ApiKey::SaslAuthenticate
        | ApiKey::SaslHandshake => false,
    }
}

/// A response that waits.
#[derive(Debug, Default)]
pub(super) struct KeptResponse {
    pub(super) bytes: Output,
    /// The errors in it, which count when it leaves.
    pub(super) errors: Vec<ErrorCode>,
}

/// The place of a request: its connection, and its position there.
type Place = (ConnectionId, u64);

fn place(key: &RequestKey) -> Place {
    (key.connection, key.sequence)
}

#[derive(Debug)]
struct ProofWait {
    proof: ProofNumber,
    deadline: Instant,
    request: HeldFrame,
    /// `None` until the handler responds.
    response: Option<KeptResponse>,
}

/// The requests whose proof is not given yet.
#[derive(Debug, Default)]
pub(super) struct ProofWaits {
    waits: BTreeMap<Place, ProofWait>,
    by_proof: BTreeSet<(ProofNumber, Place)>,
    /// Those with a response.
    by_deadline: BTreeSet<(Instant, Place)>,
    /// The size of the responses.
    kept_bytes: usize,
}

impl ProofWaits {
    fn begin(&mut self, proof: ProofNumber, deadline: Instant, request: HeldFrame) {
        let place = place(&request.key);
        self.by_proof.insert((proof, place));
        self.waits.insert(place, ProofWait { proof, deadline, request, response: None });
    }

    /// Whether the response to this request must wait.
    pub(super) fn has(&self, key: &RequestKey) -> bool {
        !self.waits.is_empty() && self.waits.contains_key(&place(key))
    }

    pub(super) fn keep(&mut self, key: &RequestKey, response: KeptResponse) {
        let place = place(key);
        if let Some(wait) = self.waits.get_mut(&place) {
            self.by_deadline.insert((wait.deadline, place));
            self.kept_bytes += response.bytes.len();
            wait.response = Some(response);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    fn take(&mut self, place: Place) -> Option<(HeldFrame, Option<KeptResponse>)> {
        let wait = self.waits.remove(&place)?;
        self.by_proof.remove(&(wait.proof, place));
        self.by_deadline.remove(&(wait.deadline, place));
        self.kept_bytes -= wait.response.as_ref().map_or(0, |response| response.bytes.len());
        Some((wait.request, wait.response))
    }

    /// Takes the responses whose proof is given, in the order of the proofs. Requests without a response wait no longer either.
    pub(super) fn take_proven(&mut self, proven: ProofNumber) -> Vec<(HeldFrame, KeptResponse)> {
        let given = self.by_proof.iter().take_while(|(proof, _)| *proof <= proven);
        let given: Vec<Place> = given.map(|(_, place)| *place).collect();
        let taken = given.into_iter().filter_map(|place| self.take(place));
        taken.filter_map(|(request, response)| Some((request, response?))).collect()
    }

    /// Takes the first request that has a response and whose time is up, if the budget allows another.
    fn take_expired(&mut self, now: Instant, budget: &mut Budget<'_>) -> Option<HeldFrame> {
        let (_, place) =
            *self.by_deadline.first().filter(|(deadline, _)| *deadline <= now && budget.take())?;
        self.take(place).map(|(request, _)| request)
    }

    /// Takes the requests that have a response. The others wait no longer.
    pub(super) fn take_all(&mut self) -> Vec<HeldFrame> {
        let all = std::mem::take(self).waits.into_values();
        all.filter(|wait| wait.response.is_some()).map(|wait| wait.request).collect()
    }

    pub(super) fn disconnect(&mut self, id: ConnectionId) {
        let places: Vec<Place> =
            self.waits.range((id, 0)..=(id, u64::MAX)).map(|(place, _)| *place).collect();
        places.into_iter().for_each(|place| drop(self.take(place)));
    }

    /// When the next request stops waiting.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }
}

impl Node {
    /// A request begins. Requests the proof of ownership that its response needs, if it needs one.
    pub(crate) fn request_proof(&mut self, context: Context<'_>) {
        let Some(owned) = self.ownership.as_mut().filter(|_| shows_journal(context.key.api)) else { return };
        let proof = owned.logs.confirm();
        if owned.logs.proven() < proof {
            let deadline = context.now.monotonic.plus_ms(PROOF_WAIT_MS);
            self.connections.get_mut().proofs().begin(proof, deadline, HeldFrame::new(context));
        }
    }

    /// The response to this request needs no proof, because it has only what never changes.
    pub(crate) fn waive_proof(&self, key: &RequestKey) {
        drop(self.connections.borrow_mut().proofs().take(place(key)));
    }

    /// Sends the responses whose proof is given.
    pub(super) fn release_proven(&mut self) {
        if let Some(owned) = &self.ownership {
            self.connections.get_mut().respond_proven(owned.logs.proven());
        }
    }

    /// Refuses the requests whose proof is not given in time, as far as the budget allows.
    pub(super) fn expire_unproven(&mut self, now: Now, budget: &mut Budget<'_>) {
        if self.connections.get_mut().proofs().is_empty() {
            return;
        }
        budget.begin_next_work();
        while let Some(request) = self.connections.get_mut().proofs().take_expired(now.monotonic, budget) {
            self.refuse_unproven(now, &request);
        }
    }

    /// Handles a request again, as a node that does not own the journal.
    pub(super) fn refuse_unproven(&mut self, now: Now, request: &HeldFrame) {
        let owned = self.ownership.take();
        let handled = request.begin(self, now);
        self.handled_later(request.key.connection, handled);
        self.ownership = owned;
    }
}
