//! Gets tickets from a keytab with `kinit`, and renews them for the whole process.
//!
//! If the KDC refuses the key, milepost waits ten minutes or until the keytab changes, so that failed
//! attempts do not lock the principal.

use std::fs::File;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use milepost_client::{Clock, Deadline, Lease, Renewed};

use super::channel::TOO_SLOW;
use super::helper::{Helper, Programs};
use super::private_cache::{PrivateCache, in_file};
use crate::credentials::{process, read_file};

/// How `kinit` of MIT and of Heimdal reports a wrong key.
const WRONG_KEY: [&str; 2] = ["Preauthentication failed", "Password incorrect"];
/// Common policies lock a principal after five failures in half an hour.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10 * 60);
/// `krb5.conf` can name another, whose renewal is then noticed only after the pause.
const DEFAULT_KEYTAB: &str = "/etc/krb5.keytab";

/// A principal with its keytab. Without a path, that is the system's default.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Keytab {
    pub(super) path: Option<String>,
    pub(super) principal: String,
    pub(super) programs: Programs,
}

/// The content of a ticket cache. Each login to another broker adds a ticket to it.
type CacheBytes = Arc<Mutex<Vec<u8>>>;

/// The tickets from one keytab. Clones share them.
#[derive(Clone)]
pub(super) struct Tickets {
    keytab: Keytab,
    cache: Renewed<CacheBytes>,
}

impl Tickets {
    pub(super) fn new(keytab: Keytab) -> Self {
        let source = keytab.clone();
        let last_refusal = Mutex::default();
        let cache = Renewed::new(move |timeout| {
            let mut last_refusal = last_refusal.lock().unwrap_or_else(PoisonError::into_inner);
            unless_refused(&mut last_refusal, source.modified(), || {
                source.new_cache(Deadline::after(&Clock::default(), timeout))
            })
        });
        Self { keytab, cache }
    }

    /// Runs `work` with a helper that has a copy of the tickets, and keeps the ticket that the helper adds.
    pub(super) fn with_helper<T>(
        &self,
        deadline: Deadline,
        work: impl FnOnce(Helper) -> Result<T, String>,
    ) -> Result<T, String> {
        let explain = |why: String| self.keytab.explain(&why);
        let shared = self.cache.get(deadline.left(&Clock::default()).unwrap_or_default()).map_err(explain)?;
        let lock = || shared.lock().unwrap_or_else(PoisonError::into_inner);
        let copy = PrivateCache::new(&self.keytab.programs, deadline).map_err(explain)?;
        copy.write(&lock()).map_err(explain)?;

        // A ticket can end before its time, for example while the machine sleeps. The next login then runs
        // `kinit`.
        let started = Helper::start(&self.keytab.programs, Some(&copy.name()), None, deadline);
        let (helper, _) = started.map_err(explain).inspect_err(|_| self.forget())?;
        // While the KDC is down, the tickets for the other brokers still work.
        let outcome = work(helper).inspect_err(|_| self.cache.doubt())?;

        // Of two logins at once, the later one wins. The ticket of the other is then fetched once more.
        *lock() = copy.read().map_err(explain)?;
        Ok(outcome)
    }

    /// Makes the next login get new tickets.
    pub(super) fn forget(&self) {
        self.cache.forget();
    }
}

/// The KDC has refused the key in a keytab.
struct Refusal {
    why: String,
    keytab_modified: Option<SystemTime>,
    retry: Instant,
}

/// Logs in, unless the KDC has lately refused this keytab. A few failed logins lock the principal, also for
/// the consumers that share it.
fn unless_refused<T>(
    last_refusal: &mut Option<Refusal>,
    keytab_modified: Option<SystemTime>,
    log_in: impl FnOnce() -> Result<T, String>,
) -> Result<T, String> {
    if let Some(refusal) = last_refusal
        && refusal.keytab_modified == keytab_modified
        && Instant::now() < refusal.retry
    {
        return Err(refusal.why.clone());
    }

    let outcome = log_in();
    if let Err(why) = &outcome
        && WRONG_KEY.iter().any(|words| why.contains(words))
    {
        *last_refusal =
            Some(Refusal { why: why.clone(), keytab_modified, retry: Instant::now() + REFUSAL_PAUSE });
    }
    outcome
}

/// The file of a keytab, whose name may begin with its type.
fn keytab_file(name: Option<&str>) -> &str {
    let Some(name) = name else { return DEFAULT_KEYTAB };
    name.strip_prefix("FILE:").or_else(|| name.strip_prefix("WRFILE:")).unwrap_or(name)
}

impl Keytab {
    fn modified(&self) -> Option<SystemTime> {
        let name = self.path.clone().or_else(|| std::env::var("KRB5_KTNAME").ok());
        std::fs::metadata(keytab_file(name.as_deref())).ok()?.modified().ok()
    }

    fn new_cache(&self, deadline: Deadline) -> Result<Lease<CacheBytes>, String> {
        let cache = PrivateCache::new(&self.programs, deadline)?;
        self.run_kinit(&cache, deadline)?;
        let (_, holder) = Helper::start(&self.programs, Some(&cache.name()), None, deadline)?;
        Ok(Lease { value: Arc::new(Mutex::new(cache.read()?)), lasts: Some(holder.lasts) })
    }

    fn run_kinit(&self, cache: &PrivateCache, deadline: Deadline) -> Result<(), String> {
        let errors_path = cache.folder.join("errors");
        let errors = File::create(&errors_path).map_err(|error| in_file(&errors_path, &error))?;
        let mut kinit = self.programs.command("kinit", Some(&cache.name()));
        kinit.args(["-c", &cache.name(), "-k"]);
        if let Some(path) = &self.path {
            kinit.args(["-t", path]);
        }
        kinit.args(["--", &self.principal]).stdin(Stdio::null()).stderr(errors);
        kinit.env("LC_ALL", "C");

        let mut kinit = kinit.spawn().map_err(|error| {
            format!("cannot run kinit, which is in the package krb5-user or krb5-workstation: {error}")
        })?;
        let status = process::wait_or_kill(&mut kinit, deadline.left(&Clock::default()).unwrap_or_default())
            .ok_or(TOO_SLOW)?;
        if status.success() {
            return Ok(());
        }

        let errors = read_file(&errors_path).map_err(|error| in_file(&errors_path, &error))?;
        Err(errors.lines().next_back().map_or(format!("kinit ended with {status}"), str::to_owned))
    }

    fn explain(&self, why: &str) -> String {
        let principal = &self.principal;
        let (keytab, klist) = match &self.path {
            Some(path) => (format!("the keytab {path}"), format!("klist -k {path}")),
            None => ("the default keytab".to_owned(), "klist -k".to_owned()),
        };
        format!(
            "{principal} got no Kerberos ticket with {keytab} ({why}); check that `{klist}` shows the current key of this \
             principal, and the realm and KDC in krb5.conf"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_keytab_is_its_name_without_the_type() {
        let names = [Some("/a.keytab"), Some("FILE:/a.keytab"), Some("WRFILE:/a.keytab"), None];
        assert_eq!(names.map(keytab_file), ["/a.keytab", "/a.keytab", "/a.keytab", "/etc/krb5.keytab"]);
    }

    #[test]
    fn a_refused_keytab_is_tried_again_only_when_it_has_changed() {
        let old = Some(SystemTime::UNIX_EPOCH);
        let new = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1));
        let fail = |why: &str| Err::<(), _>(why.to_owned());
        let mut refusal = None;

        assert!(unless_refused(&mut refusal, old, || fail("Cannot contact any KDC")).is_err());
        assert_eq!(unless_refused(&mut refusal, old, || Ok(())), Ok(()));

        assert!(unless_refused(&mut refusal, old, || fail(WRONG_KEY[0])).is_err());
        assert_eq!(unless_refused(&mut refusal, old, || Ok(())), fail(WRONG_KEY[0]));
        assert_eq!(unless_refused(&mut refusal, new, || Ok(())), Ok(()));
    }
}
