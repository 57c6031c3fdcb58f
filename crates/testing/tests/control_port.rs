//! The HTTP of the control port.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use milepost_testing::Server;

/// Sends these bytes, closes its side, and returns all that the server answers.
fn exchange(server: &Server, request: &str) -> String {
    let mut stream = TcpStream::connect(server.control_url().trim_start_matches("http://")).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn a_body_may_have_a_length_or_chunks_and_a_connection_several_requests() {
    let server = Server::start().unwrap();
    let requests = [
        "content-length: 8\r\n\r\n{\"ms\":5}",
        "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n7\r\n\"ms\":5}\r\n0\r\n\r\n",
        "Content-Length: 8\r\nExpect: 100-continue\r\n\r\n{\"ms\":5}",
    ];
    let all = requests.map(|rest| format!("POST /faults/advance-clock HTTP/1.1\r\n{rest}")).concat();
    let answer = exchange(&server, &all);
    assert_eq!(answer.matches("HTTP/1.1 200 OK\r\n").count(), 3, "{answer}");
}

#[test]
fn web_pages_and_invalid_requests_are_refused() {
    let server = Server::start().unwrap();
    let large = format!("POST /reset HTTP/1.1\r\nContent-Length: 999999999\r\n\r\n{}", " ".repeat(2 << 20));
    for (request, status) in [
        ("POST /reset HTTP/1.1\r\nOrigin: null\r\n\r\n", "403"),
        ("GET /reset HTTP/1.1\r\n\r\n", "405"),
        ("POST /reset/ HTTP/1.1\r\n\r\n", "404"),
        ("POST /reset HTTP/1.1\r\nContent-Length: -1\r\n\r\n", "400"),
        ("\0\0\0\x12\0\x12", "400"),
        (&large, "413"),
    ] {
        assert_eq!(exchange(&server, request).get(9..12), Some(status));
    }
}

#[test]
fn a_verdict_does_not_wait_for_a_client_that_has_gone() {
    let server = Server::start().unwrap();
    let body = r#"{"wait_ms":86400000}"#;
    assert_eq!(
        exchange(&server, &format!("POST /verdict HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}", body.len())),
        ""
    );
}
