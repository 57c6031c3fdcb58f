//! Reads `/consumers/GROUP/ids` and `/consumers/GROUP/offsets/TOPIC/PARTITION`.
//!
//! Each look has a session of its own, because no thread keeps a session alive between looks.

use std::cell::Cell;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use milepost_positions::{Cause, Problem};
use zookeeper_client::{Client, Error, SaslOptions};

use crate::retry::{Attempt, Retries};

/// The most nodes in one look.
const NODES_MAX: usize = 1_000_000;
/// The product of these two limits stays below 1,000, the number of open requests at which a server slows all
/// its clients down.
const GROUPS_AT_ONCE: usize = 8;
const NODES_AT_ONCE: usize = 32;
/// An offset has at most twenty characters, so the rest of a larger node is not kept.
const DATA_BYTES_MAX: usize = 64;
/// How long the end of a session may take. After that, the server ends it by itself.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// How milepost logs in. The type has no `Debug`, because it holds a password.
pub(super) enum Login {
    None,
    /// `USER:PASSWORD`, for ACLs of the scheme `digest`.
    Digest(String),
    /// SASL's DIGEST-MD5.
    Sasl {
        user: String,
        password: String,
    },
}

/// The servers of one ZooKeeper, and the way to them.
pub(super) struct Ensemble {
    pub(super) hosts: String,
    /// The path of the node `consumers`.
    pub(super) root: String,
    pub(super) login: Login,
    pub(super) timeout: Duration,
    pub(super) retries: Retries,
}

/// The nodes of a group.
pub(super) struct Group {
    pub(super) name: String,
    /// The ids of its running consumers.
    pub(super) consumers: Result<Vec<String>, Problem>,
    pub(super) offsets: Result<Vec<OffsetNode>, Problem>,
}

/// The node `offsets/TOPIC/NAME` of a group. Its name should be the index of a partition, and its data a
/// decimal offset.
pub(super) struct OffsetNode {
    pub(super) topic: String,
    pub(super) name: String,
    pub(super) data: Vec<u8>,
    pub(super) modified_ms: i64,
}

impl Ensemble {
    /// Reads the group with the name in `only`, or else all groups.
    pub(super) fn read_groups(&self, only: Option<&str>) -> Result<Vec<Group>, Problem> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| Problem::other(format!("cannot start a runtime: {error}")))?;
        let groups = self.retries.run(|| runtime.block_on(self.read_in_new_session(only)));

        // The lookup of a host name may still block a thread, and dropping the runtime would wait for that
        // thread.
        runtime.shutdown_background();
        groups
    }

    /// Makes one attempt. It is worth repeating only if a connection was made and then lost.
    async fn read_in_new_session(&self, only: Option<&str>) -> Attempt<Result<Vec<Group>, Problem>> {
        let session = match self.connect().await {
            Ok(client) => Session { ensemble: self, client, listed_nodes: Cell::new(0) },
            Err(problem) => return Attempt::Done(Err(problem)),
        };
        let groups = session.read_groups(only).await;

        // Dropping the client only begins to close the session, so the runtime must go on for a moment.
        let mut states = session.client.state_watcher();
        drop(session);
        let closed = async {
            while !states.peek_state().is_terminated() {
                states.changed().await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;

        let was_cut_off = groups.as_ref().is_err_and(|problem| problem.cause == Cause::Unreachable);
        Attempt::again_if(was_cut_off, groups)
    }

    async fn connect(&self) -> Result<Client, Problem> {
        let connector = Client::connector().with_session_timeout(self.timeout).with_fail_eagerly();
        let connector = match &self.login {
            Login::None => connector,
            Login::Digest(credentials) => connector.with_auth("digest", credentials.as_bytes()),
            Login::Sasl { user, password } => {
                connector.with_sasl(SaslOptions::digest_md5(user.clone(), password.clone()))
            }
        };
        self.with_timeout(connector.connect(&self.hosts))
            .await
            .map_err(|error| self.to_problem(&self.root, &error))
    }

    async fn with_timeout<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        tokio::time::timeout(self.timeout, request).await.unwrap_or(Err(Error::Timeout))
    }

    /// Explains the error of a request for the node at `path`.
    fn to_problem(&self, path: &str, error: &Error) -> Problem {
        let hosts = &self.hosts;
        match error {
            Error::AuthFailed => Problem::denied(format!(
                "ZooKeeper at {hosts} refused the credentials; check the user, the password and the option login"
            )),
            Error::NoAuth => Problem::denied(format!(
                "no permission to read {path}; connect as a user to whom its ACL gives READ"
            )),
            Error::BadArguments(why) => Problem::invalid(format!("invalid path {path:?}: {why}")),
            Error::NoHosts
            | Error::Timeout
            | Error::ConnectionLoss
            | Error::SessionExpired
            | Error::Custom(_) => Problem::unreachable(format!(
                "ZooKeeper at {hosts} does not answer ({error}); check the address, and that the port is not one for TLS"
            )),
            _ => Problem::other(format!("cannot read {path}: {error}")),
        }
    }
}

struct Session<'a> {
    ensemble: &'a Ensemble,
    client: Client,
    /// How many nodes this session has listed so far.
    listed_nodes: Cell<usize>,
}

impl Session<'_> {
    async fn read_groups(&self, only: Option<&str>) -> Result<Vec<Group>, Problem> {
        let root = &self.ensemble.root;
        let path = match only {
            Some(name) => format!("{root}/{name}"),
            None => root.clone(),
        };

        // For a single group, this request only checks that the group exists.
        let children = self.list_children(&path).await?.ok_or_else(|| {
            Problem::not_found(format!("ZooKeeper has no node {path}; if Kafka's zookeeper.connect ends with a path, add it as ?chroot=/PATH"))
        })?;
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => children,
        };
        stream::iter(names).map(|name| self.read_group(name)).buffered(GROUPS_AT_ONCE).try_collect().await
    }

    /// Reads one group. A missing right concerns only this group, and stays in the result. Any other problem
    /// ends the look.
    async fn read_group(&self, name: String) -> Result<Group, Problem> {
        let path = format!("{}/{name}", self.ensemble.root);
        let consumers = match self.list_children(&format!("{path}/ids")).await {
            Err(problem) if problem.cause != Cause::Denied => return Err(problem),
            ids => ids.map(Option::unwrap_or_default),
        };
        let offsets = match self.read_offsets(&format!("{path}/offsets")).await {
            Err(problem) if problem.cause != Cause::Denied => return Err(problem),
            offsets => offsets,
        };
        Ok(Group { name, consumers, offsets })
    }

    /// Reads the nodes of all partitions of all topics below a group's node `offsets`. Nodes that vanish
    /// meanwhile are left out.
    async fn read_offsets(&self, path: &str) -> Result<Vec<OffsetNode>, Problem> {
        let topics = self.list_children(path).await?.unwrap_or_default();
        let lists =
            stream::iter(&topics).map(async |topic| self.list_children(&format!("{path}/{topic}")).await);
        let lists: Vec<Option<Vec<String>>> = lists.buffered(NODES_AT_ONCE).try_collect().await?;

        let mut partitions = Vec::new();
        for (topic, names) in topics.iter().zip(lists) {
            partitions.extend(names.into_iter().flatten().map(|name| (topic, name)));
        }
        let reads = stream::iter(partitions).map(|(topic, name)| self.read_offset(path, topic, name));
        let nodes: Vec<Option<OffsetNode>> = reads.buffered(NODES_AT_ONCE).try_collect().await?;
        Ok(nodes.into_iter().flatten().collect())
    }

    async fn read_offset(
        &self,
        offsets_path: &str,
        topic: &str,
        name: String,
    ) -> Result<Option<OffsetNode>, Problem> {
        let path = format!("{offsets_path}/{topic}/{name}");
        let Some((data, stat)) = self.ask(&path, self.client.get_data(&path)).await? else { return Ok(None) };
        let data = data[..data.len().min(DATA_BYTES_MAX)].to_vec();
        Ok(Some(OffsetNode { topic: topic.to_owned(), name, data, modified_ms: stat.mtime }))
    }

    /// Returns the sorted names of a node's children, or `None` if the node does not exist.
    async fn list_children(&self, path: &str) -> Result<Option<Vec<String>>, Problem> {
        let Some(mut names) = self.ask(path, self.client.list_children(path)).await? else { return Ok(None) };
        self.listed_nodes.set(self.listed_nodes.get() + names.len());
        if self.listed_nodes.get() > NODES_MAX {
            return Err(Problem::other(format!(
                "the groups have more than {NODES_MAX} nodes; name one group"
            )));
        }
        names.sort_unstable();
        Ok(Some(names))
    }

    /// Waits for the answer to a request about the node at `path`. Returns `None` if the node does not exist.
    async fn ask<T>(
        &self,
        path: &str,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Problem> {
        match self.ensemble.with_timeout(request).await {
            Ok(answer) => Ok(Some(answer)),
            Err(Error::NoNode) => Ok(None),
            Err(error) => Err(self.ensemble.to_problem(path, &error)),
        }
    }
}
