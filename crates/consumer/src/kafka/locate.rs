//! Subscribes, and seeks each assigned partition to its start. A partition stays paused until that has succeeded.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::{ClientContext, Offset, TopicPartitionList};

use super::call::Call;
use super::context::Client;
use super::dispatch::Located;
use super::error::{Error, is_fatal};
use super::lists::{entries, list_of};
use super::lookup::{self, Offsets};
use super::problem_log::Subject;
use super::settings::{CALL_TIMEOUT, Settings};
use super::shared::Shared;

/// The pause after a failed lookup.
const BACKOFF: Duration = Duration::from_millis(500);
/// How long the starts count after the first assignment. The group has committed them by then, and a partition that lacks a
/// position later may have another log.
const STARTS_LIFETIME: Duration = Duration::from_secs(300);

enum Answer {
    Starts(Offsets),
    Positions((Vec<Located>, TopicPartitionList)),
}

pub(super) struct Locator<C: ClientContext> {
    client: Arc<Client<C>>,
    shared: Arc<Shared>,
    settings: Arc<Settings>,
    /// `None` until the member has subscribed.
    starts: Option<Arc<Offsets>>,
    first_located: Option<Instant>,
    in_flight: Option<Call<Result<Answer, Error>>>,
    due: Instant,
}

impl<C: ClientContext + 'static> Locator<C> {
    pub(super) fn new(client: Arc<Client<C>>, shared: Arc<Shared>, settings: Arc<Settings>) -> Self {
        Self {
            client,
            shared,
            settings,
            starts: None,
            first_located: None,
            in_flight: None,
            due: Instant::now(),
        }
    }

    /// Begins a lookup if one is needed.
    pub(super) fn ask(&mut self) -> Result<(), Error> {
        let (waiting, is_outdated) = self.shared.with(|it| (it.to_locate(), it.has_deleted_offsets));
        if self.in_flight.is_some()
            || Instant::now() < self.due
            || (waiting.is_empty() && self.starts.is_some())
        {
            return Ok(());
        }
        if is_outdated || self.first_located.is_some_and(|at| at.elapsed() > STARTS_LIFETIME) {
            self.starts = Some(Arc::default());
        }
        let (client, settings, starts) =
            (Arc::clone(&self.client), Arc::clone(&self.settings), self.starts.clone());
        self.in_flight = Some(Call::start("consumer-lookup", move || match starts {
            None => Ok(Answer::Starts(lookup::starts(&client, &settings)?)),
            Some(starts) => lookup::positions(&client, &settings, &starts, waiting).map(Answer::Positions),
        })?);
        Ok(())
    }

    /// Acts on the answer, if it has come. Returns the assignments that the client reads from now on.
    pub(super) fn collect(&mut self) -> Result<Vec<Located>, Error> {
        let result = match Call::take(&mut self.in_flight)? {
            None => Ok(Vec::new()),
            Some(Ok(Answer::Starts(starts))) => {
                self.starts = Some(Arc::new(starts));
                self.client.subscribe(&Vec::from_iter(self.settings.topics.iter().map(String::as_str)))?;
                Ok(Vec::new())
            }
            Some(Ok(Answer::Positions((located, list)))) => {
                self.first_located.get_or_insert_with(Instant::now);
                self.seek(located, list)
            }
            Some(Err(error)) => Err(error),
        };
        match result {
            Err(Error::Kafka(error)) if !is_fatal(&error) => {
                self.shared.warn(
                    Subject::Group,
                    format!("the consumer will ask again where its partitions start: {error}"),
                );
                self.due = Instant::now() + BACKOFF;
                Ok(Vec::new())
            }
            result => result,
        }
    }

    fn seek(&self, mut located: Vec<Located>, list: TopicPartitionList) -> Result<Vec<Located>, Error> {
        // After a rebalance the answer may be outdated.
        if located.iter().any(|it| it.lease.is_ending()) {
            return Ok(Vec::new());
        }
        // A seek asks no broker. It fails until the client has started the partition.
        let sought = entries(&self.client.seek_partitions(list, CALL_TIMEOUT)?);
        self.client.resume(&list_of(sought.iter().map(|(partition, _)| (partition, Offset::Invalid)))?)?;
        located.retain(|it| sought.iter().any(|(partition, _)| *partition == it.lease.partition));
        Ok(located)
    }
}
