//! The port for other servers, and the owner's side of a link.

use std::io;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use crate::Shared;
use crate::channel::Channel;
use crate::member::Member;
use crate::messages::{Hello, Role};
use crate::places::Places;

/// How often the owner says that it is alive.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long another server may take for its handshake, and for each report, at least.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Answers other servers on threads of their own, as long as the process lives.
pub(crate) fn answer(shared: &Arc<Shared>, port: TcpListener) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let accept = move || {
        let mut places = Places::default();
        for (number, socket) in (0..).zip(port.incoming()) {
            let shared = Arc::clone(&shared);
            let answered = socket.and_then(|socket| {
                // A connection without an address has ended already.
                let Some(place) = socket.peer_addr().ok().and_then(|peer| places.take(peer.ip())) else {
                    return Ok(());
                };
                thread::Builder::new()
                    .name("milepost-link".into())
                    .spawn(move || {
                        if let Err(error) = serve(&shared, socket, number) {
                            tracing::debug!("a connection to the port for links ended: {error}");
                        }
                        drop(place);
                    })
                    .map(drop)
            });
            if let Err(error) = answered {
                tracing::warn!("cannot answer another server of the cluster: {error}");
                thread::sleep(INTERVAL);
            }
        }
    };
    thread::Builder::new().name("milepost-links".into()).spawn(accept).map(drop)
}

fn serve(shared: &Shared, socket: TcpStream, number: u64) -> io::Result<()> {
    let mut channel = Channel::accept(&shared.keys, socket, TIMEOUT.max(shared.failover_time))?;
    match channel.receive()? {
        Hello::Ask => {
            let beat = shared.state().beat(&shared.me);
            channel.send(&beat)
        }
        Hello::Forward(client) => {
            let server = shared.server.get().ok_or(io::ErrorKind::NotConnected)?;
            server.serve(client, channel);
            Ok(())
        }
        Hello::Watch(member) => {
            let ended = beat(shared, channel, &member, number);
            shared.change(|state| state.links.remove(&number));
            ended
        }
    }
}

fn beat(shared: &Shared, mut channel: Channel, member: &Member, number: u64) -> io::Result<()> {
    let mut last = None;
    let mut told = Role::Waiting;
    loop {
        let version = shared.version();
        let mut beat = shared.state().beat_after(told, &shared.me);
        if beat.role == Role::TakingOver {
            // The servers that wait for this one write nothing, so a full store gives them no error.
            beat.store_error = shared.requests.present_error();
        }
        told = beat.role;
        channel.send(&beat)?;
        let report = channel.receive()?;
        if last.replace(report) != Some(report) {
            shared.change(|state| state.note_report(number, member, report));
        }
        shared.wait_for_change(version, INTERVAL);
    }
}
