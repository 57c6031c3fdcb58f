//! The consumer whose positions are the offsets of its group.

use std::thread;

use rdkafka::client::DefaultClientContext;
use rdkafka::{ClientConfig, ClientContext};

use super::dispatch::Dispatch;
use super::error::{Cause, Error};
use super::options::Options;
use super::record::Record;
use super::running::Running;
use super::settings::Home;
use super::status::Status;

/// A member of a group that hands out records for parallel work, and commits those that are finished. Each record is
/// processed at least once.
///
/// Any number of threads and tasks may share it. Dropping it stops it, and blocks until it has left its group.
pub struct Consumer {
    running: Running,
}

impl Consumer {
    /// Joins the group `group.id` of the configuration, and subscribes to the topics. It waits for no broker.
    ///
    /// # Errors
    /// If a setting is invalid, or lets the client commit or choose a start by itself.
    pub fn start(config: &ClientConfig, topics: &[&str], options: Options) -> Result<Self, Error> {
        Self::start_with_context(config, DefaultClientContext, topics, options)
    }

    /// As [`Self::start`], with callbacks for OAuth tokens, statistics and the client's log.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_context(
        config: &ClientConfig,
        context: impl ClientContext + 'static,
        topics: &[&str],
        options: Options,
    ) -> Result<Self, Error> {
        Ok(Self { running: Running::start(config, context, topics, options, Home::Group)? })
    }

    /// Runs `work` for each record on this many threads, until the consumer has stopped. A record is finished when `work`
    /// returns `Ok`.
    ///
    /// # Errors
    /// The error that stopped the consumer.
    ///
    /// # Panics
    /// After the consumer has stopped, if `work` panicked.
    pub fn process(
        &self,
        threads: usize,
        work: impl Fn(&Record) -> Result<(), Cause> + Sync,
    ) -> Result<(), Error> {
        if threads == 0 {
            return Err(Error::Config("the number of threads is 0; choose at least 1".to_owned()));
        }
        let worker = || {
            while let Ok(Some(record)) = self.recv() {
                match work(&record) {
                    Ok(()) => record.finish(),
                    Err(cause) => record.fail(cause),
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..threads {
                if let Err(error) = thread::Builder::new().spawn_scoped(scope, worker) {
                    let error = Error::Thread(error.to_string());
                    return self.running.shared.report(|dispatch| dispatch.stop(Err(error)));
                }
            }
        });
        self.recv().map(drop)
    }

    /// Waits for the next record. `None` once the consumer has stopped, committed and left its group.
    ///
    /// # Errors
    /// The error that stopped the consumer, at the same point.
    pub fn recv(&self) -> Result<Option<Record>, Error> {
        let shared = &self.running.shared;
        Ok(shared.wait(Dispatch::take_record)?.map(|work| Record::new(shared, work)))
    }

    /// As [`Self::recv`], for any executor. Cancelling the future loses no record.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub async fn recv_async(&self) -> Result<Option<Record>, Error> {
        let shared = &self.running.shared;
        Ok(shared.wait_async(Dispatch::take_record).await?.map(|work| Record::new(shared, work)))
    }

    /// Begins to stop, and returns at once. The consumer hands out nothing more, waits for the records in work, commits, and
    /// leaves its group.
    pub fn stop(&self) {
        self.running.stop();
    }

    /// The progress of each partition with its oldest unfinished record, and the totals.
    pub fn status(&self) -> Status {
        self.running.status()
    }
}
