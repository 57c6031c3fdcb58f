//! The servers of a cluster: who they are, which one owns the journal, and who takes it over.
//!
//! The store decides who owns the journal (`milepost-volumes`). This crate only decides when a server *tries* to take it over: when the
//! owner's process has ended or does not answer. A wrong suspicion costs a short pause and loses nothing.
//!
//! Every server that does not own the journal keeps a *link* to the owner, on which the owner says every tenth of a second that it is alive.
//! Both prove on it that they can read the store. All functions wait for the network, so they need threads that may wait.

mod claims;
mod link;
mod member;
mod succession;
#[cfg(test)]
mod tests;
mod warm;

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use milepost_storage::{AcquireError, Engine, LocalEngine, RealFileSystem};
use milepost_store::Store;
use milepost_volumes::VolumeSettings;

pub use claims::JoinError;
pub use member::{Address, Member};

/// Opens a connection to the store of the cluster.
pub type Connect = Arc<dyn Fn() -> Box<dyn Store> + Send + Sync>;

/// What a server brings into its cluster.
#[derive(Clone, Debug)]
pub struct JoinSettings {
    /// Its name, which no other server of the cluster has.
    pub name: String,
    /// Its id for Kafka's clients; `None` for the first free one.
    pub broker_id: Option<i32>,
    /// Where it listens for links, without a port.
    pub link_host: String,
    /// The host at which other servers reach it.
    pub advertised_host: String,
    /// Where clients reach it.
    pub addresses: Vec<Address>,
    /// A folder for copies of segment files. Everything in it can be deleted while the server does not run.
    pub cache_folder: PathBuf,
    /// How it uses the store.
    pub volumes: VolumeSettings,
}

/// This server as a member of its cluster. Clones share it.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    connect: Connect,
    me: Member,
    secret: Vec<u8>,
    cache_folder: PathBuf,
    volumes: VolumeSettings,
    state: Mutex<State>,
}

/// What this server has to do with the journal, as far as it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Waiting,
    /// It may own the journal already, but has not read everything yet.
    TakingOver,
    Owner,
}

#[derive(Default)]
struct State {
    role: Role,
    /// The owner, if it is another server that answers.
    owner: Option<Member>,
    /// The servers with a link to this one.
    linked: Vec<Member>,
    /// How often this process took the journal from a server that it had never reached.
    blind_takeovers: u32,
    /// The newest folder with copies that this process created.
    cache: Option<PathBuf>,
    /// Whether the copies in it are complete.
    is_warm: Arc<AtomicBool>,
}

impl Cluster {
    /// Checks the store, takes the id of this server, and begins to answer links.
    ///
    /// # Errors
    /// [`JoinError`].
    pub fn join(connect: Connect, settings: JoinSettings) -> Result<Self, JoinError> {
        // People would expect that the cluster has the data in it.
        if LocalEngine::exists(&RealFileSystem::new(&settings.cache_folder)).map_err(JoinError::Folder)? {
            return Err(JoinError::DataFolder(settings.cache_folder));
        }
        let run = getrandom::u64()?;
        milepost_store::check(&mut || connect(), run).map_err(JoinError::Store)?;
        let secret = claims::secret(&mut *connect())?;
        let id = claims::claim_id(&mut *connect(), &settings.name, settings.broker_id)?;
        let links = TcpListener::bind((settings.link_host.as_str(), 0)).map_err(JoinError::Link)?;
        let port = links.local_addr().map_err(JoinError::Link)?.port();
        let link = Address { listener: String::new(), host: settings.advertised_host, port };
        let me = Member { name: settings.name, id, link, addresses: settings.addresses };
        let shared = Arc::new(Shared {
            connect,
            me,
            secret,
            cache_folder: settings.cache_folder,
            volumes: settings.volumes,
            state: Mutex::default(),
        });
        succession::refuse_second_process(&shared)?;
        link::answer(&shared, links).map_err(JoinError::Link)?;
        Ok(Self(shared))
    }

    /// This server.
    #[must_use]
    pub fn me(&self) -> &Member {
        &self.0.me
    }

    /// Waits until the journal has no owner that answers, then takes it over and opens it.
    ///
    /// # Errors
    /// Those of [`milepost_volumes::take_over`], except for [`AcquireError::Owned`]: then this waits for the next occasion.
    pub fn open_engine(&self) -> Result<Engine, AcquireError> {
        succession::open_engine(&self.0)
    }

    /// The owner of the journal, if it is another server that answers.
    #[must_use]
    pub fn owner(&self) -> Option<Member> {
        self.0.state().owner.clone()
    }

    /// Whether this server, while it waits for the journal, has copies of everything that a takeover reads.
    #[must_use]
    pub fn is_warm(&self) -> bool {
        self.0.state().is_warm.load(Ordering::Relaxed)
    }

    /// The other servers that are ready to take over from this one.
    #[must_use]
    pub fn linked(&self) -> Vec<Member> {
        self.0.state().linked.clone()
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
