//! An HTTP server on loopback, for tests.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// What a client has sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    /// The method and the path.
    pub(crate) line: String,
    pub(crate) authorization: Option<String>,
    pub(crate) body: String,
}

/// A server that answers one request on each connection, each in a thread of its own.
pub(crate) struct Mock {
    pub(crate) port: u16,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Mock {
    /// `respond` returns the whole answer; see [`answer`]. If that is empty, the server only closes the
    /// connection.
    pub(crate) fn new(respond: impl Fn(&Request) -> String + Send + Sync + 'static) -> Self {
        Self::with_tls(None, respond)
    }

    /// Answers with one status after the other. 0 only closes the connection.
    pub(crate) fn with_statuses(statuses: &'static [u16], body: &'static str) -> Self {
        let statuses = Mutex::new(statuses.iter());
        Self::new(move |_| match statuses.lock().unwrap().next().unwrap() {
            0 => String::new(),
            status => answer(*status, body),
        })
    }

    pub(crate) fn with_tls(
        tls: Option<Arc<ServerConfig>>,
        respond: impl Fn(&Request) -> String + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { port: listener.local_addr().unwrap().port(), requests: Arc::default() };
        let requests = Arc::clone(&mock.requests);
        let respond = Arc::new(move |request: Request| {
            requests.lock().unwrap().push(request.clone());
            respond(&request)
        });
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let session = tls.clone().map(|tls| ServerConnection::new(tls).unwrap());
                let respond = Arc::clone(&respond);
                // A client may refuse the certificate, or leave before the end of the answer.
                std::thread::spawn(move || match session {
                    Some(session) => serve(StreamOwned::new(session, stream), &*respond),
                    None => serve(stream, &*respond),
                });
            }
        });
        mock
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.requests().into_iter().map(|request| request.line).collect()
    }
}

fn serve(stream: impl Read + Write, respond: &impl Fn(Request) -> String) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = Request::default();
    let mut length = 0;
    for line in stream.by_ref().lines() {
        let line = line?;
        match line.split_once(": ") {
            Some(("authorization", value)) => request.authorization = Some(value.to_owned()),
            Some(("content-length", value)) => length = value.parse().unwrap(),
            Some(_) => {}
            None if line.is_empty() => break,
            None => request.line = line.replace(" HTTP/1.1", ""),
        }
    }
    stream.by_ref().take(length).read_to_string(&mut request.body)?;
    stream.get_mut().write_all(respond(request).as_bytes())?;
    stream.get_mut().flush()
}

pub(crate) fn answer(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
}
