//! Producers that need a producer id. They get one from the reserved block, or wait until a further block is reserved.

use milepost_metadata::MetadataRecord;
use milepost_model::{Now, Offset, ProducerId};

use super::Node;
use super::disk_waits::{DurableWait, GivenUp, RefusalScope};
use super::request::DISK_WAIT_MS;
use crate::producer_ids::BLOCK_LENGTH;

/// Continues with the id. `None`: the server cannot reserve any now.
type ProducerIdWaiter = Box<dyn FnOnce(&mut Node, Now, Option<ProducerId>)>;

/// Waits until a block of ids is reserved.
struct Reservation {
    waiter: ProducerIdWaiter,
    is_given_up: bool,
}

impl DurableWait for Reservation {
    fn refuse(&mut self, _: RefusalScope, _: GivenUp) {
        self.is_given_up = true;
    }

    fn finish(self: Box<Self>, node: &mut Node, now: Now) {
        if self.is_given_up {
            (self.waiter)(node, now, None);
        } else {
            node.give_producer_id(now, self.waiter);
        }
    }
}

impl Node {
    /// Takes the next producer id, at once or when a further block is reserved. `waiter` gets `None` if the server cannot reserve any now.
    pub(crate) fn take_producer_id(
        &mut self,
        now: Now,
        waiter: impl FnOnce(&mut Self, Now, Option<ProducerId>) + 'static,
    ) {
        self.give_producer_id(now, Box::new(waiter));
    }

    fn give_producer_id(&mut self, now: Now, waiter: ProducerIdWaiter) {
        let Some(owned) = &mut self.ownership else { return waiter(self, now, None) };
        if let Some(id) = owned.producer_ids.take() {
            return waiter(self, now, Some(id));
        }
        let reserving = owned.producer_ids.reserving();
        match reserving.or_else(|| self.reserve_producer_ids(now)) {
            Some(record) => {
                let deadline = now.monotonic.plus_ms(DISK_WAIT_MS);
                let reservation = Reservation { waiter, is_given_up: false };
                self.wait_for_metadata(record, deadline, Box::new(reservation));
            }
            None => waiter(self, now, None),
        }
    }

    /// Reserves the next block. Returns the position of the record; `None` if nothing can be written now.
    fn reserve_producer_ids(&mut self, now: Now) -> Option<Offset> {
        let owned = self.ownership.as_mut()?;
        let next = owned.metadata.next_unproposed_producer_id().0 + BLOCK_LENGTH;
        let record = MetadataRecord::ProducerIdBlock { next_producer_id: ProducerId(next) };
        match owned.metadata.propose(&mut owned.logs, vec![record], now) {
            Ok(position) => {
                owned.producer_ids.begin_reserving(position);
                Some(position)
            }
            Err(error) => {
                tracing::warn!("cannot reserve producer ids: {error}");
                None
            }
        }
    }
}
