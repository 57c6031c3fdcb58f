//! The consumers of NATS JetStream. Each has one lane, its stream, and its position is the floor of its
//! acknowledgements.
//!
//! Stream mirrors and sources do not appear in `group list`. Only `doctor` and the web UI check them.
//!
//! NATS 2.9 can make a stream or consumer look recreated, because it changes their creation times when it
//! restarts after an update. `doctor` can then wrongly report `reader-replaced`, and milepost refuses to
//! restore older snapshots. A reset to a sequence number still works.

mod answers;
mod api;
mod blocked_producers;
mod capacity;
mod keepers;
mod limits;
mod login;
mod look;
mod moves;
mod passed;
mod peek;
mod plan;
mod reader;
mod rules;
mod seek;
mod skip;
mod storage;
#[cfg(test)]
mod tests;
mod unread;

use std::sync::Arc;

use milepost_positions::rules::shared;
use milepost_positions::{
    Adapter, Address, Cause, Effort, Excerpt, LastCopy, Listing, Plan, Problem, Reader, SkipMethod, Target,
    Window,
};

use self::api::{Api, Link};
use crate::retry::{Attempt, Retries};
use crate::shared_link::SharedLink;
use crate::{Context, Moves, Opened, System};

/// NATS's own scheme `tls` is not among the schemes, because Kafka's listeners often have that name.
pub(crate) const SYSTEM: System = System {
    name: "nats",
    schemes: &["nats", "nats+tls"],
    path: &["STREAM", "CONSUMER"],
    has_user: false,
    options: &[
        "domain",
        "creds",
        "nkey",
        "ca",
        "cert",
        "key",
        "tls_first",
        "inbox_prefix",
        storage::MONITOR_OPTION,
    ],
    settings: &[
        "user",
        "password",
        "token",
        "creds",
        "nkey",
        "ca",
        "cert",
        "key",
        "tls_first",
        "inbox_prefix",
    ],
    rules: &[
        rules::BELOW_LOG_START,
        passed::BEYOND_LOG_END,
        shared::SHRINKING_MARGIN,
        shared::NEAR_EXPIRY,
        shared::HOLDS_STORAGE,
        keepers::FORGOTTEN_KEEPER,
        blocked_producers::BLOCKS_PRODUCERS,
        unread::MIRROR_STOPPED,
        unread::JOBS_UNTAKEN,
        passed::GIVES_UP_ON_RECORDS,
        rules::TOO_MANY_OPEN,
        rules::NOBODY_KEEPS_RECORDS,
        rules::SUBJECTS_UNREAD,
        rules::UNREAD_GAP,
        rules::READER_PAUSED,
        rules::REPLICA_OFFLINE,
        rules::STORE_UNPROTECTED,
    ],
    trouble: |_| None,
    moves: Moves::Reset(
        "`earliest`, `latest`, `-100`, a sequence, `@-1h` for the messages of an hour ago, or `position@-1h` for where it was then",
    ),
    open,
};

fn open(address: &Address, context: &Context) -> Opened {
    if address.hosts.is_empty() {
        return Err(Problem::invalid("the address has no server; write nats://HOST/STREAM/CONSUMER"));
    }

    let names =
        [("stream", address.part(0)), ("consumer", address.part(1)), ("domain", address.option("domain"))];
    for (kind, name) in names {
        if let Some(name) = name {
            login::check_name(kind, name)?;
        }
    }

    // Invalid settings fail here, and not only at the first request.
    login::options(address, context)?;

    let server = Address { path: Vec::new(), ..address.clone() };
    let key = format!("{server} {:?} {:?}", context.settings, context.timeout);
    let link = context.connections.share(key, SharedLink::default);
    Ok(Box::new(Nats { address: address.clone(), context: context.clone(), link }))
}

struct Nats {
    address: Address,
    context: Context,
    /// The connection, which all adapters of the command for this server share.
    link: Arc<SharedLink<Link>>,
}

impl Nats {
    /// Does some work on the last connection, or on a new one. The connection is kept for later unless it may
    /// be the reason for a failure.
    fn with_api<T>(&self, work: impl FnOnce(&mut Api) -> Result<T, Problem>) -> Result<T, Problem> {
        let link = self.link.get(|| Link::connect(&self.address, &self.context))?;
        let result = work(&mut Api::new(Arc::clone(&link)));
        // After a denial, a new connection reads the credentials again.
        let cause = result.as_ref().err().map(|problem| problem.cause);
        if link.is_broken() || matches!(cause, Some(Cause::Unreachable | Cause::Denied)) {
            self.link.retire(&link);
        }
        result
    }
}

impl Adapter for Nats {
    fn read(&mut self, effort: Effort) -> Result<Listing, Problem> {
        let address = self.address.clone();
        let context = self.context.clone();

        // Nothing answers the server's pings between two looks, so it may have closed the connection. The
        // look is then repeated.
        Retries::new(&context).run(|| {
            let mut has_lost_connection = false;
            let listing = self.with_api(|api| {
                let listing = look::read(api, &address, &context, effort);
                has_lost_connection = listing.is_err() && api.is_closed;
                listing
            });
            Attempt::again_if(has_lost_connection, listing)
        })
    }

    fn plan(&mut self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        self.with_api(|api| moves::plan(api, reader, target))
    }

    fn peek(&mut self, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
        self.with_api(|api| peek::peek(api, reader, window))
    }

    fn plan_skip(&mut self, reader: &Reader, offset: Option<&str>) -> Result<Plan, Problem> {
        self.with_api(|api| skip::plan(api, reader, offset))
    }

    fn has_record(&mut self, lane: &str, offset: &str) -> Result<bool, Problem> {
        self.with_api(|api| skip::has_message(api, lane, offset))
    }

    fn keep(&mut self, reader: &Reader, plan: &Plan, name: &str) -> Result<(), Problem> {
        self.with_api(|api| moves::keep(api, reader, plan, name))
    }

    fn apply(&mut self, reader: &Reader, target: &Target, plan: &Plan) -> Result<(), Problem> {
        if let Some(skip) = &plan.skip
            && skip.method != SkipMethod::Move
        {
            return self.with_api(|api| skip::apply(api, reader, skip));
        }
        let now = self.context.now();
        self.with_api(|api| moves::apply(api, reader, target, plan, now))
    }

    fn can_write_beside_others(&self, plan: &Plan) -> bool {
        // To recreate a consumer takes a temporary one, and the stream may have room for only one of those.
        plan.recreates.is_none()
    }

    fn last_copy(&mut self) -> Result<Option<LastCopy>, Problem> {
        let (stream, name) = moves::stream_and_consumer(&self.address);
        self.with_api(|api| keepers::last_copy(api, stream, name))
    }

    fn release(&mut self) -> Result<(), Problem> {
        let address = self.address.clone();
        let (stream, name) = moves::stream_and_consumer(&address);
        self.with_api(|api| keepers::release(api, stream, name))
    }
}
