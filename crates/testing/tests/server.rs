//! The server as a Rust test holds it. The stories `test_verdict_*.py` test faults and findings with clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use milepost_testing::{Error, Fault, Options, Question, Server};

#[tokio::test]
async fn servers_are_independent_and_work_inside_an_async_runtime() {
    let (first, second) = (Server::start().unwrap(), Server::start().unwrap());
    let faults = |server: &Server| server.verdict(Question::default()).unwrap().faults.len();
    first.inject(Fault::AdvanceClock { ms: 1 }).unwrap();
    assert!(matches!(second.rebalance("g"), Err(Error::Refused(_))));
    assert_eq!((faults(&first), faults(&second)), (1, 0));
    first.reset().unwrap();
    assert_eq!(faults(&first), 0);
}

#[test]
fn a_connection_takes_several_commands_and_ends_with_the_server() {
    let server = Server::start().unwrap();
    let mut stream = TcpStream::connect(server.control_url().trim_start_matches("http://")).unwrap();
    stream.write_all(&b"POST /reset HTTP/1.1\r\n\r\n".repeat(2)).unwrap();
    let expected =
        b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 3\r\n\r\n{}\n".repeat(2);
    let mut answers = vec![0; expected.len()];
    stream.read_exact(&mut answers).unwrap();
    assert_eq!(answers, expected);
    drop(server);
    assert_eq!(stream.read(&mut answers).unwrap(), 0);
}

#[test]
fn a_start_that_fails_says_why() {
    let running = Server::start().unwrap();
    let port = running.bootstrap_servers().rsplit_once(':').unwrap().1.parse().unwrap();
    let existing = Some(env!("CARGO_TARGET_TMPDIR").into());
    for (options, why) in [
        (Options::default().set("num.partition", 3), "num.partitions"),
        (Options::default().set("listeners", "0.0.0.0:9092"), "127.0.0.1"),
        (Options::default().set("milepost.metrics.listen", 0), "milepost serve"),
        (Options { port, ..Options::default() }, "cannot listen"),
        (Options { folder: existing, ..Options::default() }, "cannot create"),
    ] {
        let error = Server::start_with(options).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}
