//! Asks a milepost cluster about its store after a command has failed.
//!
//! While the store fails, requests only time out or are refused with Kafka's codes, and neither names the
//! cause.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use milepost_client::{Address, Cluster, Options, servers};

/// How long the question may take. The command has waited for its own timeout already.
const QUESTION_TIME: Duration = Duration::from_secs(5);

/// The way to the last milepost cluster that a session has connected to. Clones share it.
#[derive(Clone, Default)]
pub struct LastCluster(Arc<Mutex<Option<Way>>>);

struct Way {
    bootstrap: Vec<Address>,
    options: Options,
}

impl LastCluster {
    pub(crate) fn note(&self, cluster: &Cluster) {
        if cluster.has_store() {
            let way = Way { bootstrap: cluster.bootstrap().to_vec(), options: cluster.options().clone() };
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(way);
        }
    }

    /// Returns a sentence about the store if the cluster says that it fails, and forgets the cluster.
    pub fn take_store_failure(&self) -> Option<String> {
        let Way { bootstrap, options } = self.0.lock().unwrap_or_else(PoisonError::into_inner).take()?;
        let connected = Cluster::connect(bootstrap, Options { timeout: QUESTION_TIME, ..options });
        match connected.and_then(|mut cluster| servers::status(&mut cluster)) {
            Ok(status) => status.store_failure(),
            Err(error) if error.is_store_failure() => Some(error.to_string()),
            // The command reports its own error, and this one adds nothing about the store.
            Err(_) => None,
        }
    }
}
