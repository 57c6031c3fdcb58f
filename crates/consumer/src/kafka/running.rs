//! Starts and ends the threads of a consumer.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use rdkafka::consumer::Consumer as _;
use rdkafka::{ClientConfig, ClientContext};

use super::committer::Committer;
use super::context::{Client, Context};
use super::dispatch::Dispatch;
use super::error::Error;
use super::options::Options;
use super::poller::Poller;
use super::settings::{Home, Settings};
use super::shared::Shared;
use super::status::Status;

pub(crate) struct Running {
    pub(crate) shared: Arc<Shared>,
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
        let (settings, config) = Settings::new(config, topics, options, home)?;
        let client: Arc<Client<C>> = Arc::new(config.create_with_context(Context::new(context))?);
        let shared = Arc::new(Shared::new(Dispatch::new(settings.options, home)));
        let no_thread = |error: std::io::Error| Error::Thread(error.to_string());
        let (committer, commit_thread) =
            Committer::start(Arc::clone(&client), Arc::clone(&shared), settings).map_err(no_thread)?;
        let poller = Poller::new(Arc::clone(&client), committer, Arc::clone(&shared), settings);
        client.subscribe(topics)?;
        drop(client);

        let ended = Arc::clone(&shared);
        let run = move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| poller.run())).ok();
            // The thread that drops the client last leaves the group.
            let outcome = outcome.zip(commit_thread.join().ok());
            ended.end(outcome.map_or_else(|| Err(Error::Thread("it panicked".to_owned())), |(it, ())| it));
        };
        let thread = thread::Builder::new().name("consumer-poll".to_owned()).spawn(run).map_err(no_thread)?;
        Ok(Self { shared, thread: Some(thread) })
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
