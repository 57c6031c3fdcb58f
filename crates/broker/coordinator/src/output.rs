//! The output of a topic's shards, until the driver takes it.

use milepost_model::{Shard, Ticket};

use crate::buffers::Buffers;
use crate::compressor::Compressor;
use crate::limit::Oversized;
use crate::runtime::State;
use crate::{Answer, Settings};

pub(crate) struct Output<S: Shard> {
    /// In the order in which they were given.
    pub(crate) answers: Vec<(Ticket, Answer<S::Reply>)>,
    pub(crate) effects: Vec<S::Effect>,
    /// Since the start.
    pub(crate) counts: S::Counts,
    pub(crate) discarded: Vec<Discarded<S>>,
    pub(crate) oversized: Vec<Oversized<S::Record>>,
    pub(crate) buffers: Buffers,
    pub(crate) compressor: Compressor,
}

/// The state of a shard that is not served any more. To drop it may take seconds, because it may have
/// millions of entries.
pub struct Discarded<S> {
    _state: State<S>,
}

impl<S> Discarded<S> {
    pub(crate) fn new(state: State<S>) -> Self {
        Self { _state: state }
    }
}

impl<S: Shard> Output<S> {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            answers: Vec::new(),
            effects: Vec::new(),
            counts: S::Counts::default(),
            discarded: Vec::new(),
            oversized: Vec::new(),
            buffers: Buffers::default(),
            compressor: Compressor::new(settings),
        }
    }
}
