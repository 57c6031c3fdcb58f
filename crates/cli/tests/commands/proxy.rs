//! A proxy for a server that loses or changes chosen requests or answers.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use crate::commands::support::Server;

/// The API keys of some requests.
pub(crate) const FETCH: i16 = 1;
pub(crate) const LIST_OFFSETS: i16 = 2;
pub(crate) const METADATA: i16 = 3;
pub(crate) const OFFSET_COMMIT: i16 = 8;
pub(crate) const OFFSET_FETCH: i16 = 9;
pub(crate) const LEAVE_GROUP: i16 = 13;
pub(crate) const LIST_GROUPS: i16 = 16;
pub(crate) const API_VERSIONS: i16 = 18;
pub(crate) const CREATE_PARTITIONS: i16 = 37;
pub(crate) const DELETE_GROUPS: i16 = 42;
pub(crate) const OFFSET_DELETE: i16 = 47;

/// The lost part of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Request,
    Answer,
}

/// Bytes of a request that the server gets in another form, and that the client gets back in its own.
#[derive(Debug)]
struct Disguise {
    of_client: Vec<u8>,
    of_server: Vec<u8>,
}

/// The parts to lose by API key, and the number of lost frames.
#[derive(Clone, Debug, Default)]
struct Losses {
    by_api: Arc<Mutex<BTreeMap<i16, Loss>>>,
    count: Arc<AtomicUsize>,
    /// The API keys of all requests, lost or not.
    requests: Arc<Mutex<Vec<i16>>>,
    disguises: Arc<Mutex<BTreeMap<i16, Disguise>>>,
    fetched_bytes_per_second: Arc<OnceLock<f64>>,
    commit_pause: Arc<OnceLock<Duration>>,
    remote_readers: Arc<Mutex<Option<RemoteReaders>>>,
}

/// Stands for the queue of a broker with tiered storage, which rejects the searches by time that find no
/// place.
#[derive(Debug)]
struct RemoteReaders {
    /// The timestamp that the searches find.
    found_ms: i64,
    /// The free places for each of the next requests. The last number stays.
    free_places: Vec<usize>,
}

impl RemoteReaders {
    /// Sets the error UNKNOWN_SERVER_ERROR, which precedes the timestamp, in the rejected results of an
    /// answer. Returns their number.
    fn reject(&mut self, answer: &mut [u8]) -> usize {
        let result = [&[0, 0], &self.found_ms.to_be_bytes()[..]].concat();
        let starts: Vec<usize> =
            (0..answer.len()).filter(|start| answer[*start..].starts_with(&result)).collect();
        let rejected = starts.get(self.free_places[0]..).unwrap_or_default();
        for start in rejected {
            answer[*start..start + 2].fill(0xff);
        }
        if !starts.is_empty() && self.free_places.len() > 1 {
            self.free_places.remove(0);
        }
        rejected.len()
    }
}

impl Losses {
    /// Whether to lose this frame. Counts it if so.
    fn take(&self, api: i16, what: Loss) -> bool {
        let is_lost = self.by_api.lock().unwrap().get(&api) == Some(&what);
        self.count.fetch_add(usize::from(is_lost), Ordering::SeqCst);
        is_lost
    }
}

/// A server that is reached only through the proxy.
pub(crate) struct Proxied {
    pub(crate) server: Server,
    losses: Losses,
}

impl Proxied {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(crate) fn start_with(flags: &[&str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let advertised = format!("advertised.listeners=PLAINTEXT://127.0.0.1:{port}");
        let flags = [flags, &["--set", &advertised]].concat();
        let mut server = Server::start_with(tempfile::tempdir().unwrap(), &flags);
        let behind = std::mem::replace(&mut server.bootstrap, format!("127.0.0.1:{port}"));
        let losses = Losses::default();
        let of_threads = losses.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let Ok(server) = TcpStream::connect(&behind) else { return };
                join(client, server, &of_threads);
            }
        });
        Self { server, losses }
    }

    /// Loses these requests or answers from now on.
    pub(crate) fn lose(&self, api: i16, loss: Loss) {
        self.losses.by_api.lock().unwrap().insert(api, loss);
    }

    /// Exchanges these bytes, which have the same length, in all requests and answers of an API from now on.
    pub(crate) fn disguise(&self, api: i16, of_client: &[u8], of_server: &[u8]) {
        let disguise = Disguise { of_client: of_client.to_vec(), of_server: of_server.to_vec() };
        self.losses.disguises.lock().unwrap().insert(api, disguise);
    }

    /// Delays each answer to a Fetch from now on, as a slow line would.
    pub(crate) fn slow_down_fetches(&self, bytes_per_second: f64) {
        self.losses.fetched_bytes_per_second.set(bytes_per_second).unwrap();
    }

    /// Passes each commit on only after a pause from now on, also if its client has gone meanwhile.
    pub(crate) fn slow_down_commits(&self, pause: Duration) {
        self.losses.commit_pause.set(pause).unwrap();
    }

    /// Limits the searches that find this timestamp to the free places of a queue from now on.
    pub(crate) fn limit_searches(&self, found_ms: i64, free_places: &[usize]) {
        let readers = RemoteReaders { found_ms, free_places: free_places.to_vec() };
        *self.losses.remote_readers.lock().unwrap() = Some(readers);
    }

    /// The API keys of the requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<i16> {
        std::mem::take(&mut self.losses.requests.lock().unwrap())
    }

    /// The number of lost frames and rejected searches.
    pub(crate) fn lost(&self) -> usize {
        self.losses.count.load(Ordering::SeqCst)
    }

    pub(crate) fn lose_nothing(&self) {
        self.losses.by_api.lock().unwrap().clear();
    }
}

/// Forwards frames in both directions, until one side closes the connection. As TCP leaves no gap, the frames
/// behind a lost one never arrive either.
fn join(client: TcpStream, server: TcpStream, losses: &Losses) {
    let asked = Arc::new(Mutex::new(BTreeMap::<i32, i16>::new()));
    let (mut from_client, mut to_server) = (client.try_clone().unwrap(), server.try_clone().unwrap());
    let (losses, losses_too, asked_too) = (losses.clone(), losses.clone(), Arc::clone(&asked));
    thread::spawn(move || {
        let mut is_cut = false;
        while let Ok(mut frame) = frame(&mut from_client) {
            let api = i16::from_be_bytes(frame[4..6].try_into().unwrap());
            losses.requests.lock().unwrap().push(api);
            asked.lock().unwrap().insert(number(&frame[8..12]), api);
            if let Some(disguise) = losses.disguises.lock().unwrap().get(&api) {
                replace(&mut frame, &disguise.of_client, &disguise.of_server);
            }
            if let (OFFSET_COMMIT, Some(pause)) = (api, losses.commit_pause.get()) {
                thread::sleep(*pause);
            }
            is_cut |= losses.take(api, Loss::Request);
            if !is_cut && to_server.write_all(&frame).is_err() {
                break;
            }
        }
        let _ = to_server.shutdown(std::net::Shutdown::Both);
    });
    let (mut from_server, mut to_client) = (server, client);
    thread::spawn(move || {
        let mut is_cut = false;
        while let Ok(mut frame) = frame(&mut from_server) {
            let api = asked_too.lock().unwrap().remove(&number(&frame[4..8])).unwrap();
            if let Some(disguise) = losses_too.disguises.lock().unwrap().get(&api) {
                replace(&mut frame, &disguise.of_server, &disguise.of_client);
            }
            if let (LIST_OFFSETS, Some(readers)) = (api, &mut *losses_too.remote_readers.lock().unwrap()) {
                losses_too.count.fetch_add(readers.reject(&mut frame), Ordering::SeqCst);
            }
            if let (FETCH, Some(rate)) = (api, losses_too.fetched_bytes_per_second.get()) {
                thread::sleep(Duration::from_secs_f64(frame.len() as f64 / rate));
            }
            is_cut |= losses_too.take(api, Loss::Answer);
            if !is_cut && to_client.write_all(&frame).is_err() {
                break;
            }
        }
        let _ = to_client.shutdown(std::net::Shutdown::Both);
    });
}

fn replace(frame: &mut [u8], old: &[u8], new: &[u8]) {
    if let Some(start) = frame.windows(old.len()).position(|window| window == old) {
        frame[start..start + old.len()].copy_from_slice(new);
    }
}

/// Reads a frame with its length.
fn frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    stream.read_exact(&mut frame)?;
    let length = usize::try_from(number(&frame)).map_err(io::Error::other)?;
    frame.resize(4 + length, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn number(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(bytes.try_into().unwrap())
}
