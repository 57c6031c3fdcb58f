//! One open socket to each broker, for all threads that work with a cluster.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use super::Connection;
use super::link::Patience;
use crate::address::Address;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;

#[derive(Debug)]
enum Slot {
    /// A thread is connecting, and the others wait for it.
    Opening,
    Open(Connection),
    /// The threads that have waited share this error. Later ones try again.
    Failed(ClientError),
}

#[derive(Debug, Default)]
pub(crate) struct Pool {
    slots: Mutex<BTreeMap<Address, Slot>>,
    settled: Condvar,
}

impl Pool {
    /// Returns a connection on the socket to this broker, if that is open and usable.
    pub(crate) fn existing(&self, address: &Address, options: &Options) -> Option<Connection> {
        match self.slots().get(address) {
            Some(Slot::Open(open)) if open.is_usable() => Some(open.share(&options.stop)),
            _ => None,
        }
    }

    /// Returns the brokers that have a usable socket, and for which `is_wanted` holds.
    pub(crate) fn open_brokers(&self, is_wanted: impl Fn(&Connection) -> bool) -> Vec<Address> {
        let mut brokers = Vec::new();
        for (address, slot) in self.slots().iter() {
            if matches!(slot, Slot::Open(open) if open.is_usable() && is_wanted(open)) {
                brokers.push(address.clone());
            }
        }
        brokers
    }

    /// Returns a connection to this broker, and opens a socket if there is no usable one.
    pub(crate) fn connect(
        &self,
        address: &Address,
        options: &Options,
        deadline: Deadline,
    ) -> Result<Connection, ClientError> {
        let mut slots = self.slots();
        let mut has_waited = false;
        loop {
            match slots.get(address) {
                Some(Slot::Open(open)) if open.is_usable() => return Ok(open.share(&options.stop)),
                // A stop may have been meant for only the thread that has connected.
                Some(Slot::Failed(ClientError::Stopped)) => break,
                Some(Slot::Failed(error)) if has_waited => return Err(error.clone()),
                Some(Slot::Opening) => has_waited = true,
                _ => break,
            }
            let slice = Patience::new(deadline, options).next_slice(address)?;
            slots = self.settled.wait_timeout(slots, slice).unwrap_or_else(PoisonError::into_inner).0;
        }
        slots.insert(address.clone(), Slot::Opening);
        drop(slots);

        let opened = Connection::open(address, options, deadline);
        let slot = match &opened {
            Ok(connection) => Slot::Open(connection.share(&options.stop)),
            Err(error) => Slot::Failed(error.clone()),
        };
        self.slots().insert(address.clone(), slot);
        self.settled.notify_all();
        opened
    }

    /// Lets go of the sockets that no later operation may use. Each closes with its last connection.
    pub(crate) fn close_unusable(&self) {
        self.slots().retain(|_, slot| !matches!(slot, Slot::Open(open) if !open.is_usable()));
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<Address, Slot>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
