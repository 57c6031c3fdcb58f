//! The waits of one connection.

use milepost_storage::MemoryDisk;
use milepost_wire::encode_request;
use milepost_wire::messages::metadata::MetadataRequest;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// A connection of a client that reads and sends nothing.
async fn silent() -> (Sender, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (stream, _) = listener.accept().await.unwrap();
    let outgoing = super::super::transport::plaintext(stream).outgoing;
    (Sender::new(ConnectionId(1), outgoing), client)
}

/// The server reads nothing from a connection while it opens a large batch, which may take longer than a connection can be idle.
#[tokio::test]
async fn a_connection_is_not_idle_while_the_server_does_not_read_from_it() {
    let (sender, _client) = silent().await;
    let (opened, accepts) = (sender.active.get(), Cell::new(false));
    sender.wake_reader();
    until_accepted(&sender, u64::from(u32::MAX), || accepts.replace(true)).await.unwrap();
    assert!(sender.active.get() > opened);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_log_in_is_disconnected() {
    let (sender, _client) = silent().await;
    let request_max = RequestMax { bytes: 1, setting: "sasl.server.max.receive.size" };
    sender.before_login.set(Some(BeforeLogin { request_max, until: Instant::now() + CLIENT_TIME }));
    let why = until_accepted(&sender, u64::from(u32::MAX), || false).await.unwrap_err();
    assert_eq!(why, "the client did not log in within 30s");
}

/// The client reads after each turn, so its socket grows and takes more than one turn may send.
#[tokio::test]
async fn a_large_response_takes_several_turns_and_stays_in_its_place() {
    let (sender, mut client) = silent().await;
    let response: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(24 * SEND_BYTES / 251);
    sender.unsent.borrow_mut().clone_from(&response);
    let mut received = vec![0; response.len()];
    let mut sent = 0;
    while sent < response.len() {
        assert_eq!(sender.unsent.borrow().len(), response.len(), "the rest is not moved");
        sender.outgoing.writable().await.unwrap();
        let count = sender.push().unwrap();
        assert!(count < 3 * SEND_BYTES, "{count}");
        client.read_exact(&mut received[sent..sent + count]).await.unwrap();
        sent += count;
    }
    assert!(received == response && sender.unsent.borrow().is_empty());
}

#[tokio::test]
async fn an_answer_ends_the_idle_time_of_a_connection() {
    let (sender, _client) = silent().await;
    let opened = sender.active.get();
    sender.unsent.borrow_mut().extend(b"answer");
    sender.push().unwrap();
    assert!(sender.active.get() > opened);
}

#[tokio::test]
async fn requests_that_arrive_together_wait_when_the_turn_of_their_connection_has_ended() {
    let shared = driver::tests::start(&MemoryDisk::new(), &[]);
    let (mut sender, _client) = silent().await;
    sender.id = shared.node.borrow_mut().connect(Session::default());
    let mut frame = Vec::new();
    encode_request(&mut frame, &MetadataRequest::default(), 12, 1, None).unwrap();
    let mut buffer = frame.repeat(4);
    let admitted = [0, u64::MAX].map(|turn_us| admit_frames(&shared, &sender, &mut buffer, turn_us));
    assert_eq!(admitted, [Ok(frame.len()), Ok(3 * frame.len())]);
}
