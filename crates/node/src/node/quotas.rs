//! Where the node measures what clients use. The connections then let them wait (`throttling`).

use std::net::IpAddr;
use std::sync::Arc;

use milepost_metadata::{ClientEntity, ClientQuotas, MetadataRecord};
use milepost_model::{Instant, Now, Offset};
use milepost_wire::{ApiKey, ErrorCode, RequestHeader};

use super::{ConnectionId, Node, RequestKey};
use crate::access::ClusterPermit;
use crate::errors::Refusal;
use crate::quotas::Quota;

impl Node {
    /// Takes over the limits in the metadata.
    pub(super) fn update_quotas(&mut self) {
        let all: Vec<_> = self.image().client_quotas().cloned().collect();
        self.quotas.set_limits(all.into_iter());
    }

    /// A request was admitted.
    pub(super) fn charge_request(
        &mut self,
        now: Instant,
        key: &RequestKey,
        header: &RequestHeader<'_>,
        request_bytes: usize,
    ) {
        if !self.quotas.limits_clients() {
            return;
        }
        let client_id = header.client_id.unwrap_or_default();
        self.quotas.identify(now, key.connection, key.session.principal.name(), client_id);
        if key.api == ApiKey::Produce {
            self.charge(now, key.connection, Quota::ProducerBytes, request_bytes as f64);
        }
    }

    /// The serving thread was busy with a request of this connection for so long. If that is too much, the client learns it with its
    /// next answer.
    pub fn note_request_time(&mut self, now: Now, id: ConnectionId, time_us: u64) {
        if self.quotas.limits_clients() {
            self.charge(now.monotonic, id, Quota::RequestTime, time_us as f64);
        }
    }

    /// A Fetch is answered with this many bytes of records.
    pub(crate) fn charge_fetch(&mut self, key: &RequestKey, bytes: usize) {
        if self.quotas.limits_clients() {
            let now = self.connections.get_mut().now();
            self.charge(now, key.connection, Quota::ConsumerBytes, bytes as f64);
        }
    }

    /// How many bytes of records a response to this client can have because of its limit. 0: it must wait first.
    pub(crate) fn fetch_quota_bytes(&self, key: &RequestKey) -> usize {
        if !self.quotas.limits_clients() {
            return usize::MAX;
        }
        self.quotas.fetch_max_bytes(self.connections.borrow().now(), key.connection)
    }

    /// A group commits offsets.
    pub(crate) fn charge_commit(&mut self, now: Now, key: &RequestKey, group_id: &str) {
        let delay_ms = self.quotas.charge_commit(now.monotonic, group_id);
        if delay_ms > 0 {
            self.connections.get_mut().slow_down_member(key.connection, delay_ms);
        }
    }

    /// There is a new connection from this address. Returns for how long no connection of the address should be served, in milliseconds.
    pub fn charge_connection(&mut self, now: Now, address: IpAddr) -> u64 {
        if self.quotas.limits_clients() { self.quotas.charge_connection(now.monotonic, address) } else { 0 }
    }

    fn charge(&mut self, now: Instant, id: ConnectionId, quota: Quota, amount: f64) {
        let delay_ms = self.quotas.charge(now, id, quota, amount);
        if delay_ms == 0 {
            return;
        }
        let connections = self.connections.get_mut();
        match quota {
            // Members of groups use other connections to produce. A shorter wait would let every client exceed the limit that sends one
            // heartbeat.
            Quota::ProducerBytes => connections.slow_down_producer(id, delay_ms),
            _ => connections.slow_down(id, delay_ms),
        }
    }

    /// The limits of clients that are durable.
    pub(crate) fn client_quotas(
        &self,
        _: &ClusterPermit<'_>,
    ) -> impl ExactSizeIterator<Item = &Arc<ClientQuotas>> {
        self.image().client_quotas()
    }

    /// The limits of the clients with exactly this description.
    pub(crate) fn quotas_of(
        &self,
        _: &ClusterPermit<'_>,
        entity: &ClientEntity,
    ) -> Option<&Arc<ClientQuotas>> {
        self.image().quotas_of(entity)
    }

    /// Writes the limits of some clients. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now, or an earlier change of these limits is not durable.
    pub(crate) fn change_client_quotas(
        &mut self,
        _: &ClusterPermit<'_>,
        quotas: ClientQuotas,
        now: Now,
    ) -> Result<Offset, Refusal> {
        if self.ownership.as_ref().is_some_and(|owned| owned.metadata.are_quotas_pending(&quotas.entity)) {
            let why = "another change of these quotas is in progress; try again";
            return Err(Refusal::with_message(ErrorCode::NotController, why));
        }
        self.propose(MetadataRecord::ClientQuotas(Arc::new(quotas)), now)
    }
}

#[cfg(test)]
mod tests {
    use milepost_metadata::EntityName;

    use super::*;
    use crate::node::testing;

    #[test]
    fn a_change_of_one_quota_copies_no_other() {
        let mut node = testing::started();
        let mut set = |number: u64| {
            let entity =
                ClientEntity { user: Some(EntityName::Named(number.to_string())), ..ClientEntity::default() };
            let limits = [(Quota::ProducerBytes.name().to_owned(), "1000".to_owned())].into();
            testing::write(
                &mut node,
                MetadataRecord::ClientQuotas(Arc::new(ClientQuotas { entity, limits })),
            );
            allocation_counter::measure(|| testing::settle(&mut node)).count_total
        };
        let allocations: Vec<u64> = (0..500).map(&mut set).collect();
        assert!(allocations[499] < allocations[9] + 100, "{allocations:?}");
        assert!(node.quotas.limits_clients());
    }
}
