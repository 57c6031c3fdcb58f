//! The readers of `__consumer_offsets` that the sessions of one process share.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use milepost_kafka_admin::history::tail::Tails;
use milepost_kafka_admin::log_reader::LogReader;

/// The web UI has a reader for each cluster, and with `--login` for each person. The one that was unused for
/// the longest time makes room.
const READERS_MAX: usize = 64;

/// What a process has read from one cluster with one set of credentials.
#[derive(Clone)]
pub(crate) struct SharedLog {
    pub(crate) reader: Arc<LogReader>,
    pub(crate) tails: Arc<Tails>,
}

/// The readers by their owners. Clones share them.
#[derive(Clone, Default)]
pub struct LogReaders(Arc<Mutex<VecDeque<(String, SharedLog)>>>);

impl LogReaders {
    pub(crate) fn find_or_add(&self, owner: &str, new_reader: impl FnOnce() -> LogReader) -> SharedLog {
        let mut readers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = readers.iter().position(|(other, _)| other == owner);
        let log = match index.and_then(|index| readers.remove(index)) {
            Some((_, log)) => log,
            None => SharedLog { reader: Arc::new(new_reader()), tails: Arc::default() },
        };

        readers.push_front((owner.to_owned(), log.clone()));
        readers.truncate(READERS_MAX);
        log
    }
}
