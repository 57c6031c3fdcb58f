//! Ties a server to one cluster, so that a wrong address or a lost store never becomes a new cluster, or a
//! part of another one.
//!
//! The id of a cluster is in its metadata log, which only the owner reads. So the first owner copies it to an
//! object, and each server copies that to its cache. A starting server compares both, and its setting, before
//! it writes anything. A running one compares the secret instead: every store has one from its first moment,
//! and a restored store has another.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use milepost_engine::{AcquireError, FileSystem as _, OpenMode, RealFileSystem};
use milepost_engine_shared::{ImportError, Owner, require_new};
use milepost_shared_store::{Failure, Key, Reply, Request, Store, ask};

use crate::claims::{self, ATTEMPTS, JoinError, SECRET};
use crate::{Connect, JoinSettings, Shared};

/// The object with the id.
const IDENTITY: &str = "cluster/identity";
/// The file with the id, in the cache.
const ID_FILE: &str = "cluster-id";
/// The longest id that is read from that file. Kafka's have 22 bytes, and the metadata log takes none above
/// this.
const ID_BYTES_MAX: usize = 1 << 15;
/// The first and the longest pause between two looks for the object.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// What a server knows of the cluster that it belongs to.
pub(crate) struct Identity {
    secret: Vec<u8>,
    /// The id in the store when the server joined.
    named: Option<String>,
    expected: Option<Expected>,
    /// The id in the journal, once this server has owned it.
    owned: OnceLock<String>,
    has_seen_journal: AtomicBool,
    is_founder: AtomicBool,
}

/// The cluster that a server belonged to before it started.
struct Expected {
    id: String,
    /// The cache that says so; `None` if the setting does.
    cache: Option<PathBuf>,
}

impl Expected {
    fn from_settings(settings: &JoinSettings) -> Result<Option<Self>, JoinError> {
        let folder = &settings.cache_folder;
        let cached = read_cached(folder).map_err(|error| cache_failed(folder, error))?;
        match (settings.cluster_id.clone(), cached) {
            (Some(set), Some(cached)) if set != cached => Err(JoinError::OtherCluster(format!(
                "milepost.cluster.id is {set}, but the cache {} belongs to the cluster {cached}; correct the setting, or delete that folder",
                folder.display()
            ))),
            (Some(id), _) => Ok(Some(Self { id, cache: None })),
            (None, cached) => Ok(cached.map(|id| Self { id, cache: Some(folder.clone()) })),
        }
    }

    /// Why the server refuses a store with this cluster, or with none.
    fn refusal(&self, found: Option<&str>) -> String {
        let (source, remedy) = match &self.cache {
            Some(folder) => {
                (format!("the cache {} belongs to the cluster", folder.display()), "delete that folder")
            }
            None => ("milepost.cluster.id is".to_owned(), "leave the setting out and delete the cache"),
        };
        let id = &self.id;
        match found {
            Some(found) => {
                format!(
                    "the store has the cluster {found}, but {source} {id}; check --store. To join {found}, {remedy}"
                )
            }
            None => format!(
                "the store is empty, but {source} {id}; check --store, or import a backup of that cluster. To found a new cluster, {remedy}"
            ),
        }
    }
}

impl Identity {
    /// Refuses a store that does not have the cluster of this server. `check` tests the store by writing to
    /// it.
    pub(crate) fn admit(
        connect: &Connect,
        settings: &JoinSettings,
        check: impl FnOnce() -> Result<(), JoinError>,
    ) -> Result<Self, JoinError> {
        let expected = Expected::from_settings(settings)?;
        // If the store fails, the check says better why.
        if expected.is_some()
            && let Ok(named) = read(&mut *connect(), IDENTITY)
        {
            compare(&mut *connect(), named.as_deref().map(text).as_deref(), expected.as_ref())?;
        }
        check()?;
        let named = named_cluster(&mut *connect())?;
        let has_journal = compare(&mut *connect(), named.as_deref(), expected.as_ref())?;
        Ok(Self {
            secret: claims::secret(&mut *connect())?,
            named,
            expected,
            owned: OnceLock::new(),
            has_seen_journal: AtomicBool::new(has_journal),
            is_founder: AtomicBool::new(false),
        })
    }

    pub(crate) fn secret(&self) -> &[u8] {
        &self.secret
    }

    pub(crate) fn expected_id(&self) -> Option<&str> {
        self.named.as_deref().or(self.expected.as_ref().map(|expected| expected.id.as_str()))
    }

    /// Returns whether the id is news.
    pub(crate) fn note_owned(&self, id: &str) -> bool {
        self.owned.get().is_none() && self.owned.set(id.to_owned()).is_ok()
    }

    /// This server has taken the journal over. Only a new journal has the first epoch.
    pub(crate) fn note_takeover(&self, epoch: u32) {
        self.has_seen_journal.store(true, Ordering::Relaxed);
        self.is_founder.fetch_or(epoch == 1, Ordering::Relaxed);
    }

    /// Fails unless this is the store that the server joined.
    pub(crate) fn confirm(&self, store: &mut dyn Store) -> Result<(), Failure> {
        if read(store, SECRET)?.is_some_and(|secret| secret == self.secret) {
            return Ok(());
        }
        Err(Failure { reason: "it is not the store that this server joined".to_owned() })
    }

    /// The id in the store. An owner writes it if it is missing.
    fn look(&self, store: &mut dyn Store) -> Result<Option<String>, JoinError> {
        self.confirm(store)?;
        match self.owned.get() {
            Some(id) => name_cluster(store, id).map(Some),
            None => Ok(read(store, IDENTITY)?.as_deref().map(text)),
        }
    }
}

/// Refuses a store with this id, unless it has the expected cluster. Returns whether it has a journal.
fn compare(
    store: &mut dyn Store,
    named: Option<&str>,
    expected: Option<&Expected>,
) -> Result<bool, JoinError> {
    // The id was read first, and is written after the journal. So a store with the id and no journal has lost
    // it.
    let has_journal = match require_new(store) {
        Ok(()) => false,
        Err(ImportError::Store(error)) => return Err(error.into()),
        Err(_) => true,
    };
    let why = match (named, expected) {
        (Some(found), Some(expected)) if found != expected.id => expected.refusal(named),
        (Some(found), _) if !has_journal => format!(
            "the store has lost the journal of the cluster {found}; restore it, or import a backup into a new path or database"
        ),
        (None, Some(expected)) if !has_journal => expected.refusal(None),
        _ => return Ok(has_journal),
    };
    Err(JoinError::OtherCluster(why))
}

/// The id of the cluster in this store. `None` if it is empty, or no owner has written the id yet.
///
/// # Errors
/// If the store fails several times.
pub fn named_cluster(store: &mut dyn Store) -> Result<Option<String>, JoinError> {
    let first = read(store, IDENTITY);
    let found = (1..ATTEMPTS).fold(first, |last, _| last.or_else(|_| read(store, IDENTITY)))?;
    Ok(found.as_deref().map(text))
}

/// Records the id of the cluster whose journal is in this store, unless it has one. Returns the one that it
/// has.
///
/// # Errors
/// If the store fails several times.
pub fn name_cluster(store: &mut dyn Store, id: &str) -> Result<String, JoinError> {
    Ok(text(&claims::create_or_read(store, IDENTITY, &Bytes::copy_from_slice(id.as_bytes()))?))
}

/// Logs the cluster that this server has joined, and writes its id into the cache. If the store does not name
/// it yet, a thread does so later.
pub(crate) fn learn(shared: &Arc<Shared>) -> io::Result<()> {
    let identity = &shared.identity;
    if let Some(id) = &identity.named {
        adopt(shared, id);
        return Ok(());
    }
    if identity.has_seen_journal.load(Ordering::Relaxed) {
        tracing::info!(
            "joining a cluster whose id is not known until a server of this version owns its journal"
        );
    }
    let shared = Arc::clone(shared);
    thread::Builder::new().name("milepost-identity".into()).spawn(move || wait_for_id(&shared)).map(drop)
}

fn wait_for_id(shared: &Shared) {
    let identity = &shared.identity;
    let mut store = (shared.connect)();
    let mut pause = PAUSE_MIN;
    let id = loop {
        let version = shared.version();
        match identity.look(&mut *store) {
            Ok(Some(id)) => break id,
            Ok(None) => {}
            Err(error) => tracing::debug!("cannot look for the id of the cluster: {error}"),
        }
        shared.wait_for_change(version, pause);
        // After a change, a new owner may be about to write it.
        pause = if shared.version() == version { (pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
    };
    match identity.expected.as_ref().filter(|expected| expected.id != id) {
        Some(expected) => expel(shared, expected.refusal(Some(&id))),
        None => adopt(shared, &id),
    }
}

fn adopt(shared: &Shared, id: &str) {
    let verb = if shared.identity.is_founder.load(Ordering::Relaxed) { "founded" } else { "joined" };
    tracing::info!("{verb} the cluster {id}");
    if let Err(error) = write_cached(shared, id) {
        let error = cache_failed(&shared.cache_folder, error);
        tracing::warn!("the next start will accept any store: {error}");
    }
}

/// Calls `find`, and checks meanwhile that the store is the one that this server joined. If not, the server
/// must end.
pub(crate) fn find_owner(
    shared: &Shared,
    find: impl FnOnce() -> Result<Option<Owner>, AcquireError>,
) -> Result<Option<Owner>, AcquireError> {
    let identity = &shared.identity;
    let mut store = (shared.connect)();
    // Clients wait during a takeover, so this costs no round trip of its own.
    store.begin(get(SECRET));
    let owner = find();
    let reply = loop {
        match store.take_ended().pop() {
            Some(ended) => break ended.result,
            None => store.wait(PAUSE_MAX),
        }
    };
    let place = store.place();
    let reply = reply.map_err(|failure| AcquireError::Io {
        action: format!("use the store {place}"),
        source: io::Error::other(failure.reason),
    })?;
    let is_same = matches!(reply, Reply::Found(secret) if secret == identity.secret);
    let had_journal = identity.has_seen_journal.fetch_or(matches!(owner, Ok(Some(_))), Ordering::Relaxed);
    if is_same && !(had_journal && matches!(owner, Ok(None))) {
        return owner;
    }
    let why = format!(
        "the store {place} was emptied or replaced since this server joined its cluster; check the store, then start the server again"
    );
    expel(shared, why.clone());
    Err(AcquireError::NotDataFolder { why })
}

fn expel(shared: &Shared, why: String) {
    shared.change(|state| {
        state.expulsion = Some(why);
        state.is_leaving = true;
    });
}

fn get(key: &str) -> Request {
    Request::Get { key: Key::new(key).expect("fixed words"), part: None }
}

fn read(store: &mut dyn Store, key: &str) -> Result<Option<Bytes>, Failure> {
    Ok(if let Reply::Found(bytes) = ask(store, get(key))? { Some(bytes) } else { None })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn cache_failed(folder: &Path, source: io::Error) -> JoinError {
    JoinError::Folder(AcquireError::Io { action: format!("use {}", folder.join(ID_FILE).display()), source })
}

fn read_cached(folder: &Path) -> io::Result<Option<String>> {
    let file = match RealFileSystem::new(folder).open(ID_FILE, OpenMode::Existing) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut line = vec![0; ID_BYTES_MAX + 1];
    let count = file.read_at(&mut line, 0)?;
    // Without its end, a crash has interrupted the write.
    Ok(line[..count].strip_suffix(b"\n").map(text))
}

fn write_cached(shared: &Shared, id: &str) -> io::Result<()> {
    if read_cached(&shared.cache_folder)?.as_deref() == Some(id) {
        return Ok(());
    }
    let folder = RealFileSystem::new(&shared.cache_folder);
    let line = format!("{id}\n");
    folder.create_directory("")?;
    let file = folder.open(ID_FILE, OpenMode::Emptied)?;
    if file.write_at(line.as_bytes(), 0)? < line.len() {
        return Err(io::ErrorKind::WriteZero.into());
    }
    file.sync_data()?;
    folder.sync_directory("")
}
