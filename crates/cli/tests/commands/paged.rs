//! The start of the web page: its flags, its logins, and the servers that have one. `interop/stories/test_ui.py` drives its views.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::support::Server;

fn exchange(url: &str, line: &str, body: &str) -> String {
    let address = url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!(
        "{line} HTTP/1.1\r\nHost: {address}\r\nOrigin: {url}\r\nConnection: close\r\nContent-Length: {}",
        body.len()
    );
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn the_page_does_not_start_where_others_could_reach_it_unprotected() {
    let server = Server::start();
    let data = server.folder.path().join("other").to_string_lossy().into_owned();
    for (words, said) in [
        ("ui --listen 0.0.0.0:0".to_owned(), "use --tls-cert with --login"),
        ("ui --listen 0.0.0.0:0 --login".to_owned(), "needs TLS and a login"),
        ("ui --listen 0.0.0.0:0 --tls-cert missing.pem".to_owned(), "needs TLS and a login"),
        ("ui --listen 0 --tls-cert missing.pem".to_owned(), "missing.pem"),
        ("ui --listen 0 --login nats://127.0.0.1:1".to_owned(), "a single Kafka cluster"),
        ("ui --listen many".to_owned(), "expected PORT or HOST:PORT"),
        ("ui --behind-proxy example.test".to_owned(), "https://"),
        ("ui --listen 0 billing".to_owned(), "not an address"),
        (format!("serve --listen 127.0.0.1:0 --data-dir {data} --ui 0.0.0.0:0"), "--ui-behind-proxy"),
    ] {
        let ran = server.run(&words.split(' ').collect::<Vec<_>>());
        assert!(ran.code == 2 && ran.stderr.contains(said), "{words}: {ran:?}");
    }
    assert!(!std::path::Path::new(&data).exists());
}

#[test]
fn the_people_in_a_file_log_in() {
    let server = Server::start();
    let users = server.folder.path().join("users");
    std::fs::write(&users, "ann=päss word\n").unwrap();
    let mut page = server.spawn(&["ui", "--listen", "0", "--users", &users.to_string_lossy()]);
    let ready = page.line();
    let url = ready.trim().strip_prefix("milepost ready ui=").unwrap();
    let status = |line, body| exchange(url, line, body)[9..12].to_owned();
    assert_eq!(status("GET /api/list", ""), "401");
    assert_eq!(status("POST /login", "user=ann&password="), "401");
    assert_eq!(status("POST /login", "user=ann&password=p%C3%A4ss+word"), "303");
}

#[test]
fn a_server_for_tests_has_a_read_only_page() {
    let server = Server::start();
    let mut test = server.spawn_with_input(&["test", "--until-eof", "--ui", "0"]);
    let ready = test.line();
    let named = |name| ready.split_whitespace().find_map(|word| word.strip_prefix(name)).unwrap();
    let list = exchange(named("ui="), "GET /", "");
    assert!(list.contains(named("listen=")) && list.contains("read-only"), "{list}");
}
