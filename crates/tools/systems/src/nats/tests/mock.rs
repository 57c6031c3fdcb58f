//! A server on loopback that speaks enough of the protocol for requests.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use milepost_positions::{Adapter, Address};
use serde_json::Value;

use crate::Context;

pub(super) enum Reply {
    Json(Value),
    /// The answer is sent only after the next one that is not held.
    Held(Value),
    Denied,
    Silence,
    Close,
}

pub(super) struct Mock {
    port: u16,
    calls: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `answer` gets the subject without `$JS.API.`, and the body.
    pub(super) fn new(mut answer: impl FnMut(&str, &Value) -> Reply + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Self { port: listener.local_addr().unwrap().port(), calls: Arc::default() };
        let calls = Arc::clone(&mock.calls);
        std::thread::spawn(move || {
            for socket in listener.incoming() {
                let mut counted = |call: &str, body: &Value| {
                    calls.lock().unwrap().push(call.to_owned());
                    answer(call, body)
                };
                // A client may leave at any time.
                serve(socket.unwrap(), &mut counted).ok();
            }
        });
        mock
    }

    pub(super) fn open(&self, path: &str, context: &Context) -> Box<dyn Adapter> {
        let address = Address::parse(&format!("nats://127.0.0.1:{}{path}", self.port)).unwrap();
        super::super::open(&address, context).unwrap()
    }

    pub(super) fn calls(&self) -> Vec<String> {
        self.calls.lock().unwrap().clone()
    }
}

fn serve(mut socket: TcpStream, answer: &mut dyn FnMut(&str, &Value) -> Reply) -> std::io::Result<()> {
    socket.set_nodelay(true)?;
    socket.write_all(b"INFO {\"version\":\"2.9.10\",\"max_payload\":1048576,\"headers\":true}\r\n")?;
    let (mut input, mut line, mut sid) = (BufReader::new(socket.try_clone()?), String::new(), String::new());
    let mut held = String::new();
    while input.read_line(&mut line)? > 0 {
        let reply = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["PING"] => "PONG\r\n".to_owned(),
            ["SUB", _, id] => {
                id.clone_into(&mut sid);
                String::new()
            }
            ["PUB", subject, inbox, size] => {
                let mut body = vec![0; size.parse::<usize>().unwrap() + 2];
                input.read_exact(&mut body)?;
                let message = |json: Value| {
                    let text = json.to_string();
                    format!("MSG {inbox} {sid} {}\r\n{text}\r\n", text.len())
                };
                match answer(
                    subject.trim_start_matches("$JS.API."),
                    &serde_json::from_slice(&body).unwrap_or_default(),
                ) {
                    Reply::Json(json) => message(json) + &std::mem::take(&mut held),
                    Reply::Held(json) => {
                        held.push_str(&message(json));
                        String::new()
                    }
                    Reply::Denied => format!(
                        "-ERR 'Permissions Violation for Publish to \"{subject}\"'\r\n{}",
                        std::mem::take(&mut held)
                    ),
                    Reply::Silence => String::new(),
                    Reply::Close => return Ok(()),
                }
            }
            _ => String::new(),
        };
        socket.write_all(reply.as_bytes())?;
        line.clear();
    }
    Ok(())
}
