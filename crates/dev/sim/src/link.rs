//! A node with one client that sends one request at a time, for the runs that have a small model of their
//! own.

use std::fmt::Display;

use milepost_model::Now;
use milepost_node::{Admission, ConnectionId, Node, Session};
use milepost_wire::{Request, Response, decode_response, encode_request};

use crate::check::{Checked, Violation, promise};
use crate::world::Thread;

pub(crate) struct Link {
    node: Node,
    connection: ConnectionId,
    /// The request that the node has not accepted yet.
    unsent: Vec<u8>,
    version: i16,
}

/// The frame of a response, with its size.
pub(crate) struct Answer {
    frame: Vec<u8>,
    version: i16,
}

impl Answer {
    pub(crate) fn read<'a, R: Response<'a>>(&'a self) -> Checked<R> {
        let decoded = decode_response(&self.frame[4..], self.version);
        decoded.map(|(_, response)| response).map_err(failed("an answer cannot be read"))
    }
}

pub(crate) fn failed<E: Display>(what: &'static str) -> impl FnOnce(E) -> Violation {
    move |error| Violation::new(format!("{what}: {error}"))
}

impl Link {
    pub(crate) fn new(mut node: Node) -> Self {
        let connection = node.connect(Session::default());
        Self { node, connection, unsent: Vec::new(), version: 0 }
    }

    pub(crate) fn send<'a>(&mut self, version: i16, request: &impl Request<'a>) -> Checked {
        self.version = version;
        encode_request(&mut self.unsent, request, version, 0, None)
            .map_err(failed("a request cannot be written"))?;
        Ok(())
    }

    /// Lets the node take a step and do its jobs. Returns the answer if it has come.
    pub(crate) fn step(&mut self, now: Now) -> Checked<Option<Answer>> {
        let node = &mut self.node;
        if !self.unsent.is_empty() && node.accepts(self.connection, 0) {
            let admission = node.admit(now, self.connection, &std::mem::take(&mut self.unsent)[4..]);
            promise!(admission == Admission::Admitted, "the client is cut off: {admission:?}");
        }
        node.step(now, &|| now.monotonic, &mut |_| ());
        while let Some(mut job) = node.take_job() {
            job.run(&Thread(now));
            node.finish_job(now, job);
        }

        let mut frame = Vec::new();
        for connection in node.take_with_output() {
            node.take_output(connection, &mut frame);
        }
        Ok(if frame.is_empty() { None } else { Some(Answer { frame, version: self.version }) })
    }
}
