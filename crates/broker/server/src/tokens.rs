//! The public keys of identity providers, and the checks of tokens with them. Both happen on other threads:
//! nobody waits for an identity provider but its own users.
//!
//! A token with an unknown key lets the server fetch the keys at once, and its client waits for them. So a
//! provider can change its keys at any time, and no client is refused for it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milepost_config::{KeySource, TokenSettings};
use milepost_http::{ANSWER_BYTES_MAX, Authorities, Method, Request};
use milepost_login::{KeySet, TokenError, TokenUser};
use milepost_model::Secret;
use milepost_node::{Job, Worker};
use milepost_properties::input;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::SystemClock;
use super::handshake::Handshakes;

/// How often the server reads a file with keys.
const FILE_INTERVAL: Duration = Duration::from_secs(10);
/// How long an identity provider can take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// The keys for the tokens of one listener.
pub(super) struct TokenKeys {
    settings: Arc<TokenSettings>,
    keys: RefCell<Arc<KeySet>>,
    /// When the last attempt to load them ended. Locked during an attempt.
    last_attempt: Mutex<Option<Instant>>,
    attempts: Cell<u64>,
}

impl TokenKeys {
    /// Reads the keys if they are in a file. An identity provider may be out of reach at the start.
    ///
    /// # Errors
    /// What is wrong with the file, for people.
    pub(super) fn new(settings: Arc<TokenSettings>) -> Result<Self, String> {
        let keys = match &settings.keys {
            KeySource::File(_) => load(&settings)?,
            KeySource::Address(address) => {
                if address.starts_with("http:") {
                    tracing::warn!(
                        "the keys at {address} are not protected: others on the network can replace them"
                    );
                }
                KeySet::default()
            }
        };
        let keys = RefCell::new(Arc::new(keys));
        Ok(Self { settings, keys, last_attempt: Mutex::default(), attempts: Cell::new(0) })
    }

    /// Loads the keys again and again. If that fails, the old ones stay.
    pub(super) async fn follow(self: Rc<Self>, listener: String) {
        let settings = &self.settings;
        let interval = match settings.keys {
            KeySource::Address(_) => Duration::from_millis(settings.refresh_ms),
            KeySource::File(_) => FILE_INTERVAL,
        };
        let mut retry_ms = None;
        loop {
            let result = self.renew(&mut *self.last_attempt.lock().await).await;
            let pause = match result {
                Ok(()) => {
                    retry_ms = None;
                    interval
                }
                Err(why) => {
                    if retry_ms.is_none() {
                        tracing::error!("the listener {listener} cannot renew its keys for tokens: {why}");
                    }
                    let pause_ms = retry_ms.unwrap_or(settings.retry_ms);
                    retry_ms = Some(pause_ms.saturating_mul(2).min(settings.retry_max_ms));
                    Duration::from_millis(pause_ms)
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn renew(&self, last_attempt: &mut Option<Instant>) -> Result<(), String> {
        let settings = Arc::clone(&self.settings);
        let loaded = tokio::task::spawn_blocking(move || load(&settings)).await;
        *last_attempt = Some(Instant::now());
        self.attempts.set(self.attempts.get() + 1);
        let loaded = loaded.map_err(|error| error.to_string())??;
        if loaded != **self.keys.borrow() {
            tracing::info!("the identity provider has {} keys for tokens", loaded.len());
            self.keys.replace(Arc::new(loaded));
        }
        Ok(())
    }

    /// A token has a key that was unknown after this many attempts to load them. Returns whether there may be
    /// new ones now.
    async fn renew_early(&self, attempts: u64) -> bool {
        let mut last_attempt = self.last_attempt.lock().await;
        if self.attempts.get() != attempts {
            return true;
        }
        // Anybody can invent tokens with unknown keys.
        let pause = Duration::from_millis(self.settings.retry_max_ms);
        if last_attempt.is_some_and(|ended| ended.elapsed() < pause) {
            return false;
        }
        self.renew(&mut last_attempt).await.is_ok()
    }

    /// Runs the job of a token, and once more if there may be new keys. `None`: the runtime is being shut
    /// down.
    pub(super) async fn check(&self, threads: &Handshakes, clock: SystemClock, job: Job) -> Option<Job> {
        let attempts = self.attempts.get();
        let job = self.check_once(threads, clock, job).await?;
        if job.lacks_key() && self.renew_early(attempts).await {
            return self.check_once(threads, clock, job).await;
        }
        Some(job)
    }

    async fn check_once(&self, threads: &Handshakes, clock: SystemClock, mut job: Job) -> Option<Job> {
        let checker =
            Checker { settings: Arc::clone(&self.settings), keys: Arc::clone(&self.keys.borrow()), clock };
        let ran = threads.on_thread(move || {
            job.run(&checker);
            job
        });
        ran.await.ok()
    }
}

/// A worker with the keys of one listener.
struct Checker {
    settings: Arc<TokenSettings>,
    keys: Arc<KeySet>,
    clock: SystemClock,
}

impl Worker for Checker {
    fn now(&self) -> milepost_model::Instant {
        self.clock.monotonic()
    }

    fn check_token(&self, token: &Secret) -> Result<TokenUser, TokenError> {
        self.settings.rules.check(token, &self.keys, self.clock.now().wall)
    }
}

fn load(settings: &TokenSettings) -> Result<KeySet, String> {
    let json = match &settings.keys {
        KeySource::File(path) => input::read_text(path, ANSWER_BYTES_MAX)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?
            .into_bytes(),
        KeySource::Address(url) => {
            let authorities = match &settings.authorities {
                None => Authorities::System,
                Some(trusted) => {
                    let found = super::tls::authorities(trusted, &settings.truststore_password)?;
                    Authorities::Pem(milepost_keys::certificates_as_pem(&found))
                }
            };
            let request = Request { url, method: Method::Get, headers: &[("accept", "application/json")] };
            milepost_http::send(request, &authorities, ANSWER_TIME).map_err(|error| error.to_string())?
        }
    };
    KeySet::parse(&json)
}
