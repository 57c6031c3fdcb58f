//! The life of a client's connection in a cluster. It outlasts hand-overs: this server answers its requests
//! while it owns the journal, and forwards them otherwise.
//!
//! The server that accepted the connection does the handshake of TLS. The owner does the login and applies
//! all rules, with the client's address and listener. Requests are never forwarded twice: an owner that has
//! handed over returns the connection (`relay`). After a failure of the owner, only a connection without a
//! login and without open requests goes on.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use milepost_cluster::{Channel, Client, Login, Member, Server};
use milepost_engine::{descriptors_for_clients, open_files_max};
use milepost_login::{Mechanism, MovedLogin};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};

use super::admission::{self, Admitted};
use super::cluster::Clustered;
use super::handshake::CLIENT_TIME;
use super::listen::Entrance;
use super::relay::{self, Relayed};
use super::transport::Stream;
use super::{Shared, connection, outage};

/// How long a client waits for an owner before its connection is closed.
const OWNER_TIME: Duration = Duration::from_secs(30);
/// The pause after the owner could not be reached.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long an owner that has handed over may take to return a connection.
const RETURN_TIME: Duration = Duration::from_secs(10);
/// If the owner still answers this long after it has closed a channel, it meant to close the connection.
const FAILURE_TIME: Duration = Duration::from_millis(500);
/// A server that stops forwards for this long, and closes its connections over the same time again, in
/// milliseconds.
const LINGER_MS: u64 = 500;
/// After this time without an owner, the requests of a client that has left are dropped. Before, it may just
/// expect no response.
const HOLD_TIME: Duration = Duration::from_millis(500);
/// How much is read from a client that waits for an owner.
const HELD_BYTES_MAX: usize = 64 << 10;
/// How many forwarded connections may wait for the event loop. In a hand-over, thousands arrive each second
/// while the loop opens the logs.
const ARRIVALS_MAX: usize = 16_384;

/// How a connection reached this server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Client,
    OtherServer,
}

/// A connection. It counts towards the limits until it is dropped.
struct Visit {
    shared: Rc<Shared>,
    clustered: Rc<Clustered>,
    entrance: Rc<Entrance>,
    origin: Origin,
    client: Client,
    /// When the lifetime in the client's login was measured.
    moved_at: Instant,
    admitted: Admitted,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.clustered.clients.set(self.clustered.clients.get() - 1);
        self.shared.work.notify_one();
    }
}

/// Serves a client that has connected to this server.
pub(super) fn begin(
    shared: Rc<Shared>,
    clustered: Rc<Clustered>,
    entrance: Rc<Entrance>,
    stream: Stream,
    admitted: Admitted,
) {
    let client = Client {
        listener: entrance.name.clone(),
        is_encrypted: entrance.tls.is_some(),
        address: admitted.peer,
        user: admitted.principal.name().to_owned(),
        login: None,
        was_served: false,
    };
    Visit { shared, clustered, entrance, origin: Origin::Client, client, moved_at: Instant::now(), admitted }
        .spawn(stream);
}

/// The way from the threads of the cluster to the event loop.
struct Inbox {
    work: Arc<Notify>,
    arrivals: mpsc::Sender<(Client, Channel)>,
}

impl Server for Inbox {
    fn wake(&self) {
        self.work.notify_one();
    }

    fn serve(&self, client: Client, channel: Channel) {
        let peer = client.address;
        if let Err(error) = self.arrivals.try_send((client, channel)) {
            tracing::warn!("closing the forwarded connection from {peer}: {error}");
        }
    }
}

/// Serves the clients that other servers forward, as long as the server runs.
pub(super) async fn receive(shared: Rc<Shared>, clustered: Rc<Clustered>, entrances: Vec<Rc<Entrance>>) {
    // Each waiting connection has a socket, and the storage needs file descriptors too.
    let sockets_max = open_files_max().map_or(ARRIVALS_MAX, descriptors_for_clients);
    let (arrivals, mut arrived) = mpsc::channel(sockets_max.clamp(1, ARRIVALS_MAX));
    clustered.cluster.attach(Inbox { work: Arc::clone(&shared.work), arrivals });
    let begin = |client: Client, channel| -> Result<(), String> {
        let is_same = |entrance: &&Rc<Entrance>| {
            entrance.name == client.listener && entrance.tls.is_some() == client.is_encrypted
        };
        let entrance = entrances.iter().find(is_same).cloned().ok_or_else(|| {
            format!("this server has no such listener as {}; give all servers the same", client.listener)
        })?;
        let admitted = admission::admit_forwarded(&shared, &entrance, &client)?;
        let stream = stream_of(&shared, channel).map_err(|error| error.to_string())?;
        let shared = Rc::clone(&shared);
        let clustered = Rc::clone(&clustered);
        Visit {
            shared,
            clustered,
            entrance,
            origin: Origin::OtherServer,
            client,
            moved_at: Instant::now(),
            admitted,
        }
        .spawn(stream);
        Ok(())
    };
    while let Some((client, channel)) = arrived.recv().await {
        let peer = client.address;
        if let Err(why) = begin(client, channel) {
            shared.log(
                milepost_node::Notice::about_connection(peer, "closing a new connection", &why).warning(),
            );
        }
    }
}

fn stream_of(shared: &Shared, channel: Channel) -> io::Result<Stream> {
    let (socket, session) = channel.into_parts();
    socket.set_nonblocking(true)?;
    Stream::open(&shared.network, TcpStream::from_std(socket)?, Some(session))
}

/// Resolves when a client that waits for an owner has closed its connection.
async fn has_left(stream: &mut Stream) -> io::Result<()> {
    sleep(HOLD_TIME).await;
    while stream.unread.len() < HELD_BYTES_MAX {
        if stream.incoming.read(&mut stream.unread).await? == 0 {
            return Ok(());
        }
    }
    std::future::pending().await
}

/// The login of a client, with the lifetime that is left now. Its lifetime was measured at `moved_at`.
fn remaining_login(client: &Client, moved_at: Instant) -> Option<Login> {
    let passed_ms = u64::try_from(moved_at.elapsed().as_millis()).unwrap_or(u64::MAX);
    let login = client.login.clone()?;
    Some(Login { left_ms: login.left_ms.map(|ms| ms.saturating_sub(passed_ms)), ..login })
}

/// Where the requests of a connection go.
enum Way {
    Here,
    /// To the server that forwarded them.
    Back,
    To(Box<Member>, Stream),
}

/// Whether a connection goes on.
enum Next {
    FindOwner,
    Close,
}

impl Visit {
    fn spawn(mut self, mut stream: Stream) {
        self.clustered.clients.set(self.clustered.clients.get() + 1);
        tokio::task::spawn_local(async move {
            loop {
                match self.with_next_owner(&mut stream).await {
                    Ok(Next::FindOwner) => self.client.was_served = true,
                    Ok(Next::Close) => break,
                    Err(why) => {
                        break tracing::info!("closing the connection from {}: {why}", self.client.address);
                    }
                }
            }
            // Towards another server, an orderly end would mean that all bytes were returned.
            if self.origin == Origin::Client {
                stream.outgoing.finish();
            }
            if self.clustered.is_closing.get() {
                stream.part().await;
            }
        });
    }

    /// Serves the connection as long as one server owns the journal.
    async fn with_next_owner(&mut self, stream: &mut Stream) -> io::Result<Next> {
        if !self.until_needed(stream).await? {
            return Ok(Next::Close);
        }
        if outage::is_question(&stream.unread)
            && let Some(outage) = self.clustered.cluster.outage()
        {
            // Only an owner knows the passwords and the ACLs.
            let is_guarded = self.entrance.request_max.is_some()
                || self.shared.node.borrow().settings().protection().authorizer;
            let outage = if is_guarded { outage::without_details(outage) } else { outage };
            timeout(CLIENT_TIME, outage::answer(stream, &outage)).await??;
            return Ok(Next::Close);
        }
        let way = tokio::select! {
            biased;
            way = timeout(OWNER_TIME, self.find_way()) => way,
            // The client may have committed newer offsets elsewhere since, so its requests must not take
            // effect later.
            left = has_left(stream) => return left.map(|()| Next::Close),
        };
        match way.map_err(|_| io::Error::other("no server that answers owns the journal"))? {
            Way::Here => self.serve(stream).await,
            Way::Back => self.give_back(stream).await,
            Way::To(owner, channel) => self.forward(stream, channel, &owner).await,
        }
    }

    /// Waits until there is an owner. The handshake with a named successor runs while it waits for the store.
    async fn find_way(&self) -> Way {
        loop {
            let owner = self.clustered.view.borrow().destination().cloned();
            if self.clustered.is_serving.get() {
                return Way::Here;
            }
            match owner {
                Some(_) if self.origin == Origin::OtherServer => return Way::Back,
                Some(owner) => match self.open_channel(&owner).await {
                    Ok(channel) if self.becomes_owner(&owner).await => {
                        return Way::To(Box::new(owner), channel);
                    }
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!("cannot forward a connection to {}: {error}", owner.name);
                        sleep(RETRY_PAUSE).await;
                    }
                },
                None => self.clustered.changed.notified().await,
            }
        }
    }

    /// Waits for the end of a server's takeover. Requests stay here meanwhile, so that they outlast its
    /// failure.
    async fn becomes_owner(&self, server: &Member) -> bool {
        let view = &self.clustered.view;
        self.clustered.until(|| view.borrow().successor.as_ref() != Some(server)).await;
        view.borrow().owner.as_ref() == Some(server)
    }

    /// Waits for a request: a silent client needs no channel to the owner, and a silent channel may announce
    /// a hand-over to this server. `false`: none will come.
    async fn until_needed(&self, stream: &mut Stream) -> io::Result<bool> {
        if !stream.unread.is_empty() {
            return Ok(true);
        }
        let idle = Duration::from_millis(self.shared.idle_max_ms);
        let must_log_in = self.entrance.request_max.is_some() && self.client.login.is_none();
        let idle_timeout =
            if must_log_in && self.origin == Origin::Client { idle.min(CLIENT_TIME) } else { idle };
        tokio::select! {
            biased;
            () = self.clustered.until(|| self.clustered.is_serving.get()) => Ok(true),
            read = timeout(idle_timeout, stream.incoming.read(&mut stream.unread)) => {
                Ok(read.map_err(|_| io::Error::other(format!("the client sent nothing for {idle_timeout:?}")))?? > 0)
            }
            () = self.turn_to_close() => Ok(false),
        }
    }

    /// Resolves when this server stops. Connections have different turns, so that the other servers do not
    /// get all clients at once.
    async fn turn_to_close(&self) {
        self.clustered.until(|| self.clustered.is_closing.get()).await;
        sleep(Duration::from_millis(LINGER_MS + u64::from(self.client.address.port()) % LINGER_MS)).await;
    }

    /// Lets the node of this server answer.
    async fn serve(&mut self, stream: &mut Stream) -> io::Result<Next> {
        let shared = Rc::clone(&self.shared);
        let clustered = Rc::clone(&self.clustered);
        let sender = connection::register(&shared, &self.entrance, stream, &mut self.admitted);
        if let Some(Login { user, mechanism, left_ms, salt }) = remaining_login(&self.client, self.moved_at) {
            let moved =
                Mechanism::named(&mechanism).map(|mechanism| MovedLogin { user, mechanism, left_ms, salt });
            let mut node = shared.node.borrow_mut();
            // A client whose login the node does not accept is disconnected at its next request.
            if let Some(login) = moved {
                node.notify(shared.clock.now(), milepost_node::Event::LoginMoved(sender.id(), login));
            }
            sender.note_login(&node);
        }
        let is_moving = tokio::select! {
            () = connection::serve(&shared, &sender, stream, self.client.address) => false,
            () = clustered.until(|| !clustered.is_serving.get()) => true,
        };
        let is_moving = is_moving && timeout(RETURN_TIME, sender.release(&shared)).await == Ok(true);
        let login = shared.node.borrow().login_to_move(shared.clock.now(), sender.id());
        connection::unregister(&shared, &sender);
        if !is_moving {
            return Ok(Next::Close);
        }
        self.client.login =
            login.map_err(io::Error::other)?.map(|MovedLogin { user, mechanism, left_ms, salt }| Login {
                user,
                mechanism: mechanism.name().to_owned(),
                left_ms,
                salt,
            });
        self.moved_at = Instant::now();
        match self.origin {
            Origin::Client => Ok(Next::FindOwner),
            Origin::OtherServer => self.give_back(stream).await,
        }
    }

    async fn give_back(&self, stream: &mut Stream) -> io::Result<Next> {
        let login = remaining_login(&self.client, self.moved_at);
        timeout(RETURN_TIME, relay::give_back(stream, login, self.shared.request_max.bytes)).await??;
        Ok(Next::Close)
    }

    async fn open_channel(&self, owner: &Member) -> io::Result<Stream> {
        let client = self.client.clone();
        let moved_at = self.moved_at;
        let cluster = self.clustered.cluster.clone();
        let owner = owner.clone();
        let open = move || {
            // Thousands of connections may have had their turn first.
            if cluster.view().destination() != Some(&owner) {
                return Err(io::Error::other("it does not own the journal any more"));
            }
            let login = remaining_login(&client, moved_at);
            cluster.forward(&owner, Client { login, ..client })
        };
        let channel = self.clustered.threads.run(open).await??;
        stream_of(&self.shared, channel)
    }

    async fn forward(&mut self, stream: &mut Stream, channel: Stream, owner: &Member) -> io::Result<Next> {
        // The owner limits the clients that have not logged in.
        self.admitted.unproven = None;
        let clustered = &self.clustered;
        let idle = Duration::from_millis(self.shared.idle_max_ms);
        // A machine that vanished closes no connection, so its clients would wait for long.
        let gone = async {
            clustered.until(|| clustered.view.borrow().owner.as_ref() != Some(owner)).await;
            if clustered.view.borrow().lost != Some(owner.run) {
                sleep(RETURN_TIME).await;
            }
            io::Error::other(format!("the owner {} is gone", owner.name))
        };
        // The link between the servers reports a hand-over or a failure a moment after the forwarding channel
        // has ended.
        let owner_changed = clustered.until(|| clustered.view.borrow().owner.as_ref() != Some(owner));
        let relayed = relay::relay(stream, channel, idle, self.turn_to_close(), gone).await?;
        match relayed {
            Relayed::Returned(login) => {
                self.client.login = login;
                self.moved_at = Instant::now();
                let _still_owner = timeout(RETRY_PAUSE, owner_changed).await;
                Ok(Next::FindOwner)
            }
            // A client that loses all connections at once assumes that the cluster is down, so its connection
            // waits for the next owner. On a listener with logins it cannot wait, because a login ends with
            // the owner that knew it.
            Relayed::Interrupted if self.entrance.request_max.is_none() => {
                Ok(timeout(FAILURE_TIME, owner_changed).await.map_or(Next::Close, |()| Next::FindOwner))
            }
            Relayed::Interrupted | Relayed::Closed => Ok(Next::Close),
        }
    }
}
