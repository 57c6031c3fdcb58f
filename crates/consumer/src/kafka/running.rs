//! Starts and ends the threads of a consumer.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rdkafka::{ClientConfig, ClientContext};

use super::context::{Client, Context};
use super::dispatch::Dispatch;
use super::error::Error;
use super::options::Options;
use super::poller::Poller;
use super::settings::{CALL_TIMEOUT, Deadlines, Home, Settings};
use super::shared::Shared;
use super::status::Status;

pub(crate) struct Running {
    pub(crate) shared: Arc<Shared>,
    pub(super) settings: Arc<Settings>,
    thread: Option<JoinHandle<()>>,
}

impl Running {
    pub(crate) fn start<C: ClientContext + 'static>(
        config: &ClientConfig,
        context: C,
        topics: &[&str],
        options: Options,
        home: Home,
    ) -> Result<Self, Error> {
        let settings = Arc::new(Settings::new(config, topics, options, home)?);
        let client: Client<C> = settings.config.create_with_context(Context::new(Arc::new(context)))?;
        let shared =
            Arc::new(Shared::new(Dispatch::new(Arc::clone(&settings.group), settings.options, home)));
        let poller = Poller::new(Arc::new(client), Arc::clone(&shared), Arc::clone(&settings));

        let ended = Arc::clone(&shared);
        let run = move || {
            ended.poller.get_or_init(thread::current);
            let outcome = catch_unwind(AssertUnwindSafe(|| poller.run()));
            ended.end(outcome.unwrap_or_else(|_| Err(Error::Thread("it panicked".to_owned()))));
        };
        let thread = thread::Builder::new().name("consumer-poll".to_owned()).spawn(run);
        Ok(Self { shared, settings, thread: Some(thread.map_err(|error| Error::Thread(error.to_string()))?) })
    }

    pub(crate) fn stop_within(&self, timeout: Duration) {
        let commit = CALL_TIMEOUT.min(timeout / 4);
        let new = Deadlines::after(timeout - commit, commit);
        self.shared.with(|dispatch| {
            dispatch.stop_by = dispatch.stop_by.filter(|old| old.end < new.end).or(Some(new));
        });
        self.stop();
    }

    pub(crate) fn stop(&self) {
        self.shared.with(|dispatch| dispatch.stop(Ok(())));
        self.thread.as_ref().inspect(|poller| poller.thread().unpark());
    }

    pub(crate) fn status(&self) -> Status {
        self.shared.with(|dispatch| dispatch.status())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            log::error!("the polling thread of the consumer panicked");
        }
    }
}
