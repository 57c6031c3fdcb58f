//! Sends requests to many brokers at the same time, so that a broker that does not answer delays no other.

use std::collections::BTreeMap;
use std::thread;

use crate::address::Address;
use crate::cluster::{Cluster, is_idle};
use crate::connection::{Connection, Pool};
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;

/// The maximum number of brokers that are asked at the same time. Each needs a thread, which mostly waits.
const BROKERS_AT_ONCE: usize = 64;

/// The answer of each broker up to its error, if there was one.
pub(crate) type Answers<T> = Vec<(T, Result<(), ClientError>)>;

/// The request to one broker, and its result.
struct Task<'a, W, T> {
    address: &'a Address,
    work: &'a W,
    connection: Option<Connection>,
    /// The deadline for this broker; `None` if it must not be asked now.
    until: Option<Deadline>,
    found: T,
    outcome: Result<(), ClientError>,
}

impl<W, T> Task<'_, W, T> {
    /// Opens a connection if there is none, calls `ask`, and stores the outcome in the task.
    fn run(
        &mut self,
        pool: &Pool,
        options: &Options,
        ask: &impl Fn(&mut Connection, &W, Deadline, &mut T) -> Result<(), ClientError>,
    ) {
        let Some(deadline) = self.until else { return };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => match pool.connect(self.address, options, deadline) {
                Ok(connection) => connection,
                Err(error) => {
                    self.outcome = Err(error);
                    return;
                }
            },
        };
        self.outcome = ask(&mut connection, self.work, deadline, &mut self.found);
        if is_idle(&connection) {
            self.connection = Some(connection);
        }
    }
}

/// Runs the tasks, one for each broker, at the same time.
pub(crate) fn run_at_once<T: Send>(tasks: &mut [T], run: impl Fn(&mut T) + Sync) {
    for chunk in tasks.chunks_mut(BROKERS_AT_ONCE) {
        // A single broker needs no thread.
        if let [task] = chunk {
            run(task);
            continue;
        }
        thread::scope(|scope| {
            for task in chunk {
                scope.spawn(|| run(task));
            }
        });
    }
}

impl Cluster {
    /// Calls `ask` once for each of these brokers. The answers have the order of the brokers.
    ///
    /// # Errors
    /// Only [`ClientError::Stopped`].
    pub(crate) fn at_once<W: Sync, T: Default + Send>(
        &mut self,
        brokers: &BTreeMap<Address, W>,
        deadline: Deadline,
        ask: impl Fn(&mut Connection, &W, Deadline, &mut T) -> Result<(), ClientError> + Sync,
    ) -> Result<Answers<T>, ClientError> {
        let mut tasks: Vec<Task<'_, W, T>> = Vec::with_capacity(brokers.len());
        for (address, work) in brokers {
            let connection = self.connections.remove(address).filter(is_idle);
            let connection = connection.or_else(|| self.pool.existing(address, &self.options));
            let until = match &connection {
                Some(_) => Ok(deadline),
                None => self.known().silent_brokers.ask(address, deadline, self.clock()),
            };
            let (until, outcome) = match until {
                Ok(until) => (Some(until), Ok(())),
                Err(error) => (None, Err(error)),
            };
            tasks.push(Task { address, work, connection, until, found: T::default(), outcome });
        }

        let Self { pool, options, .. } = &*self;
        run_at_once(&mut tasks, |task| task.run(pool, options, &ask));
        pool.close_unusable();

        let mut answers = Vec::with_capacity(tasks.len());
        for task in tasks {
            if let Some(connection) = task.connection {
                self.connections.insert(task.address.clone(), connection);
            }
            if let Err(ClientError::Stopped) = task.outcome {
                return Err(ClientError::Stopped);
            }
            // Another cluster may answer the next connection to this address.
            if task.outcome.as_ref().is_err_and(ClientError::is_connection) {
                self.known().metadata_cache.clear();
            }
            if task.until.is_some() {
                self.known().silent_brokers.note(task.address, &task.outcome, self.options.clock.instant());
            }
            answers.push((task.found, task.outcome));
        }
        Ok(answers)
    }
}
