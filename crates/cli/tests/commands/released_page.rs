//! The page of a team continues with the state of a release, and its routes and the JSON for webhooks match
//! the record of interfaces.
//!
//! The tests repeat the steps of `page` in `tests/released/make_team_data.py`. Its function `results` says
//! which changes the released page has made.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};

use milepost_client::groups::{self, Committed};
use milepost_client::{Cluster, Options, TopicPartition};
use milepost_model::{Offset, PartitionIndex};
use regex::Regex;
use serde_json::Value;

use crate::commands::doctor_history::ago;
use crate::commands::exporter::series;
use crate::commands::interface_record::{self, Facts};
use crate::commands::interfaces::{add_fields, word};
use crate::commands::quiet_partitions::offsets_of;
use crate::commands::released_data::{open, releases, unpack};
use crate::commands::support::{PATIENCE, Running, Server, eventually};

const RELEASES: [&str; 6] = ["0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"];
/// An offset beyond the end of `orders`. A group that commits it has the finding `beyond-log-end`.
pub(crate) const BEYOND_END: i64 = 99;
/// The fields of a message or alert whose values depend on the time, a port or the wording.
const VARYING_FIELDS: [&str; 6] = ["cost", "fix", "loss_ms", "since_ms", "summary", "time_ms"];

/// A server with these groups. Its topic `orders` has two records, which retention deletes in half an hour,
/// after two and a half.
pub(crate) fn server_with_groups(offsets: &[(&str, i64)]) -> Server {
    let server = Server::start();
    server.run(&["topic", "create", "orders", "--partitions", "1", "--config", "retention.ms=9000000"]).ok();
    let record = format!("{{\"value\": \"old\", \"timestamp\": {}}}\n", ago(7_200_000).0);
    server.run_with(&["produce", "orders", "--format", "json"], &record.repeat(2)).ok();

    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    for (group, offset) in offsets {
        let partition = TopicPartition::new("orders", PartitionIndex(0));
        let committed = Committed { offset: Offset(*offset), leader_epoch: None, metadata: String::new() };
        groups::alter(&mut cluster, group, &[(partition, committed)].into()).unwrap();
    }
    server
}

/// A receiver of notifications on loopback.
struct Webhook {
    url: String,
    incoming: Receiver<Value>,
    /// The messages that the test has waited for, and all earlier ones.
    messages: Vec<Value>,
}

impl Webhook {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, incoming) = channel();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                if sender.send(accept_message(&stream.unwrap())).is_err() {
                    return;
                }
            }
        });
        Self { url, incoming, messages: Vec::new() }
    }

    /// The first alert about the reader with this status.
    fn wait_for(&mut self, reader: &str, status: &str) -> Value {
        loop {
            if let Some(alert) = find_alert(&self.messages, reader, status) {
                return alert.clone();
            }
            let Ok(message) = self.incoming.recv_timeout(PATIENCE) else {
                panic!("no alert of {reader} has the status {status}: {:#?}", self.messages);
            };
            self.messages.push(message);
        }
    }
}

fn accept_message(mut stream: &TcpStream) -> Value {
    let mut reader = BufReader::new(stream);
    let mut length = 0;
    for line in reader.by_ref().lines() {
        let line = line.unwrap().to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }

    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").unwrap();
    serde_json::from_slice(&body).unwrap()
}

fn alerts(messages: &[Value]) -> impl Iterator<Item = &Value> {
    messages.iter().flat_map(|message| message["alerts"].as_array().unwrap())
}

fn find_alert<'a>(messages: &'a [Value], reader: &str, status: &str) -> Option<&'a Value> {
    alerts(messages).find(|alert| alert["reader"] == reader && alert["status"] == status)
}

fn released_messages(release: &str) -> Vec<Value> {
    let lines = fs::read_to_string(releases().join(release).join("webhook.jsonl")).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Starts `milepost ui` for the cluster `shop`, behind a proxy that names the user.
fn spawn_ui(server: &Server, webhook: &Webhook, flags: &[&str]) -> Running {
    let file = server.folder.path().join("notify.toml");
    // A poll during the deletion of a group still lists it, so only the next poll tells why its finding has
    // ended.
    let delays = "begin_after_seconds = 0\nend_after_seconds = 1";
    fs::write(&file, format!("{delays}\n[webhooks.team]\nurl = \"{}\"\n", webhook.url)).unwrap();

    let command = format!(
        "ui shop=kafka://{} --listen 0 --interval 0.2 --allow-changes --behind-proxy https://milepost.example.com \
         --trusted-proxy 127.0.0.1 --user-header X-User",
        server.bootstrap
    );
    let mut words: Vec<&str> = command.split(' ').collect();
    words.extend(["--notify", file.to_str().unwrap()]);
    words.extend(flags);
    server.spawn(&words)
}

/// A running page, which ends with the test.
pub(crate) struct Page {
    process: Running,
    pub(crate) address: String,
    pub(crate) metrics: String,
}

impl Page {
    fn start(server: &Server, webhook: &Webhook) -> Self {
        Self::when_ready(spawn_ui(server, webhook, &["--metrics", "0"]))
    }

    /// Waits for the ready line of `milepost ui --metrics`.
    pub(crate) fn when_ready(mut process: Running) -> Self {
        let ready = process.line();
        Self { process, address: word(&ready, "ui=http://"), metrics: word(&ready, "metrics=") }
    }

    /// The form that acknowledges the findings which the page shows at this path.
    fn acknowledgement_form(&self, path: &str) -> String {
        let shown = request(&self.address, &format!("GET {path}"), "");
        let (_, rest) = shown.split_once(r#"name="seen" value=""#).unwrap_or_else(|| panic!("{shown}"));
        let (seen, _) = rest.split_once('"').unwrap();
        format!("seen={seen}&reason=known+to+the+team")
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // The process may have ended already, which the test has noticed then.
        let _ = self.process.child.kill();
        let _ = self.process.child.wait();
    }
}

/// The whole response to a request of the user `ann`.
pub(crate) fn request(address: &str, line: &str, body: &str) -> String {
    let headers = format!("Host: {address}\r\nOrigin: http://{address}\r\nX-User: ann\r\nConnection: close");
    let request = format!("{line} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(request.as_bytes()).unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn status(address: &str, line: &str, body: &str) -> String {
    request(address, line, body).split(' ').nth(1).unwrap().to_owned()
}

/// The fields of a message or an alert, with their values unless those vary. The alerts of a message are left
/// out.
fn fields_with_values(object: &Value) -> Vec<String> {
    let mut facts = Vec::new();
    for (name, value) in object.as_object().unwrap() {
        let path = format!(".{name}");
        if value.is_array() {
            facts.push(format!("{path} list"));
        } else if value.is_object() || VARYING_FIELDS.contains(&name.as_str()) {
            add_fields(&path, value, &mut facts);
        } else {
            facts.push(format!("{path} {value}"));
        }
    }
    facts
}

#[test]
fn messages_for_webhooks_match_the_record_of_interfaces() {
    let offsets = [("slow", 0), ("accepted", BEYOND_END), ("ahead", BEYOND_END), ("retired", BEYOND_END)];
    let server = server_with_groups(&offsets);
    let mut webhook = Webhook::start();
    spawn_ui(&server, &webhook, &["--notify-test"]).end().ok();
    let page = Page::start(&server, &webhook);

    webhook.wait_for("accepted", "begins");
    let path = "/acknowledge?name=accepted&rule=beyond-log-end";
    assert_eq!(status(&page.address, &format!("POST {path}"), &page.acknowledgement_form(path)), "200");
    server.run(&["group", "delete", "retired", "--yes"]).ok();

    let mut today = Facts::new();
    for (reader, status) in
        [("slow", "begins"), ("accepted", "begins"), ("accepted", "acknowledged"), ("retired", "ends")]
    {
        today.insert(
            format!("alert: {reader} {status}"),
            fields_with_values(&webhook.wait_for(reader, status)),
        );
    }
    today.insert("test message".to_owned(), fields_with_values(&webhook.messages[0]));
    today.insert("message".to_owned(), fields_with_values(&webhook.messages[1]));
    interface_record::check("webhook.txt", &today);
}

/// An acknowledgement names the address of its cluster and lasts for a week, so it gets this server's address
/// and the present time.
fn renew_acknowledgements(folder: &Path, server: &Server) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "acknowledged") {
            let mut file: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            file["content"]["address"] = server.bootstrap.as_str().into();
            file["content"]["time_ms"] = ago(0).0.into();
            fs::write(path, file.to_string()).unwrap();
        }
    }
}

#[test]
fn the_state_of_a_released_page_keeps_old_and_acknowledged_findings_silent() {
    for release in RELEASES {
        continue_with_state(release);
    }
}

fn continue_with_state(release: &str) {
    // Since the release stopped, `slow` has caught up, and `new` has got a finding.
    let offsets = [("slow", 2), ("accepted", BEYOND_END), ("ahead", BEYOND_END), ("new", BEYOND_END)];
    let server = server_with_groups(&offsets);
    let state = server.folder.path().join("snapshots/page");
    unpack(release, "page", &state);
    renew_acknowledgements(&state, &server);
    let mut webhook = Webhook::start();
    let _page = Page::start(&server, &webhook);

    // One check finds all three groups that are beyond the end, so one message would name them all.
    webhook.wait_for("new", "begins");
    let ended = webhook.wait_for("slow", "ends");
    let mut readers: Vec<&str> =
        alerts(&webhook.messages).filter_map(|alert| alert["reader"].as_str()).collect();
    readers.sort_unstable();
    assert_eq!(readers, ["new", "slow"]);

    let released = released_messages(release);
    let begun = find_alert(&released, "slow", "begins").unwrap();
    assert_eq!(ended["id"], begun["id"]);
    assert_eq!(ended["since_ms"], begun["since_ms"]);
    // Without the stored position of the group, the outcome would be `unknown`.
    assert_eq!(ended["outcome"], "cleared");
}

/// A result names the address of its cluster, so it gets this server's address. Returns the id of each
/// reader's result.
fn move_results_to_server(folder: &Path, server: &Server) -> BTreeMap<String, String> {
    let mut ids = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let mut file: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        file["content"]["changed"]["address"] = server.bootstrap.as_str().into();
        fs::write(&path, file.to_string()).unwrap();

        let reader = file["content"]["changed"]["reader"].as_str().unwrap();
        ids.insert(reader.to_owned(), path.file_stem().unwrap().display().to_string());
    }
    ids
}

/// The words of a view, without its tags.
fn visible_text(view: &str) -> String {
    let text = Regex::new("<[^>]*>").unwrap().replace_all(view, " ");
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// Follows the button "Undo" in the view of a result, and applies that plan.
fn undo_on_page(page: &Page, result_view: &str) {
    let link = Regex::new(r#"href="plan\?([^"]*)">Undo<"#).unwrap().captures(result_view);
    let query = link.unwrap_or_else(|| panic!("{result_view}"))[1].replace("&amp;", "&");
    let plan_view = request(&page.address, &format!("GET /plan?{query}"), "");
    let form = Regex::new(r#"name="plan" value="(\w+)""#).unwrap().captures(&plan_view);
    let id = &form.unwrap_or_else(|| panic!("{plan_view}"))[1];

    assert_eq!(status(&page.address, &format!("POST /apply?{query}"), &format!("plan={id}")), "303");
    eventually("the undo is applied", || {
        request(&page.address, &format!("GET /operation?id={id}"), "").contains("The plan was applied")
    });
}

#[test]
fn the_results_of_a_released_page_are_shown_and_can_be_undone() {
    let server = open("0.2.0", "folder-changed");
    let snapshots = server.folder.path().join("snapshots");
    unpack("0.2.0", "results", &snapshots);
    let ids = move_results_to_server(&snapshots.join("page"), &server);
    let webhook = Webhook::start();
    let page = Page::start(&server, &webhook);

    for (reader, reason, effect) in [
        ("billing", "bill again", "orders:0 4 1 replays 3 verified"),
        ("search", "test records", "orders:0 4 6 skips 2 verified"),
        ("retired", "not needed", "deletes retired with 1 committed offset"),
    ] {
        let view = request(&page.address, &format!("GET /operation?id={}", ids[reader]), "");
        let text = visible_text(&view);
        for words in ["The plan was applied", "by ann", reason, effect] {
            assert!(text.contains(words), "the result of {reader} lacks {words:?}: {text}");
        }

        undo_on_page(&page, &view);
        assert_eq!(offsets_of(&server, reader), ["orders:0 at 4"], "{reader}");
    }
}

#[test]
fn the_page_of_a_team_matches_the_record_of_interfaces() {
    let server = server_with_groups(&[("ahead", BEYOND_END)]);
    let mut webhook = Webhook::start();
    let page = Page::start(&server, &webhook);
    webhook.wait_for("ahead", "begins");

    let mut today = Facts::new();
    let finding = "cluster=shop&name=ahead&rule=beyond-log-end";
    let form = page.acknowledgement_form(&format!("/acknowledge?{finding}"));
    for (line, body) in [
        ("GET /?cluster=shop".to_owned(), ""),
        ("GET /reader?cluster=shop&name=ahead&topic=orders".to_owned(), ""),
        ("GET /api/describe?cluster=shop&name=ahead".to_owned(), ""),
        (format!("GET /acknowledge?{finding}"), ""),
        (format!("POST /acknowledge?{finding}"), form.as_str()),
        (format!("POST /withdraw?{finding}"), ""),
        ("GET /findings".to_owned(), ""),
        (format!("GET /silence?{finding}"), ""),
        (
            "POST /silence?cluster=shop".to_owned(),
            "readers=ahead&rule=beyond-log-end&duration=2h&reason=planned",
        ),
    ] {
        let answered = status(&page.address, &line, body);
        today.insert(line, vec![answered]);
    }

    let mut document = Value::Null;
    eventually("the page lists a sent alert and the silenced finding", || {
        let response = request(&page.address, "GET /api/findings", "");
        document = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        let findings = document["findings"].as_array().unwrap();
        let is_silenced = findings.iter().any(|finding| finding["acknowledged"]["until_ms"].is_i64());
        is_silenced && document["sent"][0].is_object()
    });
    add_fields("", &document, today.entry("GET /api/findings".to_owned()).or_default());
    let line = "POST /unsilence?cluster=shop";
    let silence = format!("silence={}", document["silences"][0]["id"].as_str().unwrap());
    today.insert(line.to_owned(), vec![status(&page.address, line, &silence)]);

    let up = r#"milepost_exporter_up{cluster_name="shop"} 1"#;
    eventually("the metrics have the cluster", || !series(&page.metrics, &[up]).is_empty());
    for line in ["GET /livez", "GET /metrics", "GET /readyz"] {
        today.insert(format!("metrics: {line}"), vec![status(&page.metrics, line, "")]);
    }
    let metrics = series(&page.metrics, &[up, "# TYPE milepost_webhook_", "milepost_webhook_failing"]);
    today.get_mut("metrics: GET /metrics").unwrap().extend(metrics);
    interface_record::check("team-page.txt", &today);
}
