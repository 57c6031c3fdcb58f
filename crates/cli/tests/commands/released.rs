//! The running program has the columns and HTTP routes of the releases. The unit tests in `src/released_tests` check the rest.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use crate::commands::exporter::series;
use crate::commands::released_interfaces::{self, Facts};
use crate::commands::support::{Server, eventually};

/// The commands that print CSV. `BACKUP` stands for a folder.
const REPORTS: &[&str] = &[
    "check BACKUP",
    "cluster abort-hanging --dry-run",
    "cluster brokers",
    "doctor",
    "group config billing",
    "group copy billing other --dry-run",
    "group create other 0 --topic orders --dry-run",
    "group delete billing --dry-run",
    "group delete-offsets billing --topic orders --dry-run",
    "group describe billing",
    "group describe billing --by group",
    "group describe billing --by topic",
    "group forecast billing",
    "group history billing",
    "group list",
    "group list --lag",
    "group members billing",
    "group operations",
    "group peek billing",
    "group protect",
    "group protect billing --dry-run",
    "group reset billing 0 --topic orders --dry-run",
    "group retention billing",
    "group skip billing --topic orders:0 --dry-run",
    "group snapshot diff first",
    "group snapshot list",
    "group snapshot restore first --dry-run",
    "group snapshot show first",
    "group state billing",
    "offsets history --group billing",
    "topic config orders",
    "topic describe orders",
    "topic list",
    "user list",
];

/// The same for addresses. `ADDRESS` stands for that of a group.
const REPORTS_OF_ADDRESSES: &[&str] = &[
    "doctor ADDRESS",
    "group describe ADDRESS",
    "group list ADDRESS",
    "group peek ADDRESS",
    "group reset ADDRESS 1 --dry-run",
];

/// Requests to the page. The fields of the documents of commands are in `json.txt`.
const PAGE: &[&str] = &[
    "/",
    "/reader?source=0&name=billing&span=1h",
    "/plan?name=billing&to=latest",
    "/api/describe?name=billing",
    "/api/members?name=billing",
    "/api/history?name=billing",
    "/api/forecast?name=billing",
    "/api/peek?name=billing",
    "/api/doctor?name=billing",
    "/livez",
    "/readyz",
];

/// Requests to a server of `milepost test`, with all their fields. Each may depend on those before it.
const CONTROLS: &[&str] = &[
    r#"/processed {"group":"billing","topic":"orders","partition":0,"offset":0}"#,
    r#"/processed [{"group":"billing","topic":"orders","partition":0,"offset":0}]"#,
    r#"/faults/rebalance {"group":"billing"}"#,
    r#"/faults/remove-member {"group":"billing","member":"nobody"}"#,
    r#"/faults/refuse-commits {"group":"billing","count":2,"error":"REBALANCE_IN_PROGRESS"}"#,
    r#"/faults/delay-commits {"group":"billing","count":2,"ms":1}"#,
    r#"/faults/lose-answer {"group":"billing","count":2,"request":"commit"}"#,
    r#"/faults/lose-answer {"request":"end-transaction"}"#,
    r#"/faults/crash {"group":"billing","down_ms":1,"before":"commit"}"#,
    r#"/faults/crash {"after":"produce"}"#,
    r#"/faults/advance-clock {"ms":1}"#,
    r#"/faults/move-coordinator {}"#,
    r#"/faults/expire-group {"group":"billing"}"#,
    r#"/verdict {"group":"billing","wait_ms":0,"allow":["unfinished"],"forbid":["processed_twice"]}"#,
    r#"/verdict {"group":"billing","wait_ms":0,"allow":["replayed","beyond_end"],"forbid":["unreported_topic"]}"#,
    "/reset {}",
];

/// A server with a record in the topic `orders`, which the group `billing` has not read.
fn server() -> Server {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--metrics", "0"]);
    server.run(&["topic", "create", "orders"]).ok();
    server.run_with(&["produce", "orders"], "a\n").ok();
    server.run(&["group", "create", "billing", "0", "--topic", "orders", "--yes"]).ok();
    server
}

fn headings(server: &Server, command: &str, more: &[&str]) -> Vec<String> {
    let words: Vec<&str> =
        command.split(' ').chain(["--format", "csv"]).chain(more.iter().copied()).collect();
    let ran = server.run(&words);
    let first = ran.stdout.lines().next().unwrap_or_else(|| panic!("{command}: {ran:?}"));
    first.split(',').map(str::to_owned).collect()
}

#[test]
fn columns_keep_their_places_in_csv() {
    let server = server();
    server.run(&["group", "snapshot", "create", "billing", "--name", "first"]).ok();
    let [data, backup] = ["data", "backup"].map(|name| server.folder.path().join(name).display().to_string());
    server.run(&["backup", "--data-dir", &data, &backup]).ok();
    let address = format!("kafka://{}/billing", server.bootstrap);
    let filled = |command: &str| command.replace("BACKUP", &backup).replace("ADDRESS", &address);
    let mut today: Facts = (REPORTS.iter().chain(REPORTS_OF_ADDRESSES))
        .map(|command| ((*command).to_owned(), headings(&server, &filled(command), &[])))
        .collect();
    // Without an authorizer and a cluster, only the error about an unknown column lists the columns of these commands.
    for [noun, verb] in [["acl", "list"], ["cluster", "status"]] {
        let refused = server.run(&[noun, verb, "--columns", "?"]).stderr;
        let (_, names) = refused.trim().split_once("available: ").unwrap();
        today.insert(format!("{noun} {verb}"), names.split(", ").map(str::to_owned).collect());
    }
    for names in today.values_mut() {
        *names = names.iter().zip(1..).map(|(name, place)| format!("{place} {name}")).collect();
    }
    released_interfaces::check("columns.txt", &today);
}

#[test]
fn the_names_of_columns_in_28f9633_select_columns() {
    let server = server();
    for (command, names) in released_interfaces::released("column-names.txt") {
        assert_eq!(headings(&server, &command, &["--columns", &names.join(",")]), names, "{command}");
    }
    let describe = |columns| {
        server
            .run(&["group", "describe", "billing", "--format", "csv", "--no-headers", "--columns", columns])
            .ok()
    };
    assert_eq!(describe("start,END,STANDING,EPOCH"), describe("LOG-START,LOG-END,STATUS,LEADER-EPOCH"));
    assert_eq!(describe("START,END"), "0,1\n");
}

/// The status of the response, and the paths and types of its JSON fields.
fn request(address: &str, method: &str, path: &str, body: &str) -> Vec<String> {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {}",
        body.len()
    );
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    let mut facts = vec![head.split(' ').nth(1).unwrap().to_owned()];
    if head.contains("application/json") {
        add_fields("", &serde_json::from_str(body).unwrap(), &mut facts);
    }
    facts
}

fn add_fields(path: &str, value: &Value, facts: &mut Vec<String>) {
    let fact = match value {
        Value::Object(fields) => {
            return fields
                .iter()
                .for_each(|(name, field)| add_fields(&format!("{path}.{name}"), field, facts));
        }
        Value::Array(all) => {
            return all.iter().for_each(|element| add_fields(&format!("{path}[]"), element, facts));
        }
        Value::Null => return,
        Value::Bool(_) => format!("{path} boolean"),
        Value::Number(_) => format!("{path} number"),
        Value::String(_) => format!("{path} string"),
    };
    if !facts.contains(&fact) {
        facts.push(fact);
    }
}

pub(crate) fn word(line: &str, name: &str) -> String {
    line.split(' ').find_map(|word| word.strip_prefix(name)).unwrap_or_else(|| panic!("{line}")).to_owned()
}

#[test]
fn http_routes_keep_their_requests_and_answers() {
    let (server, mut today) = (server(), Facts::new());
    let mut exporter = server.spawn(&["exporter", "--listen", "0", "--interval", "0.2"]);
    let exported = word(&exporter.line(), "listen=");
    for (command, address) in [("serve", server.metrics.as_ref().unwrap()), ("exporter", &exported)] {
        eventually("it is ready", || request(address, "GET", "/readyz", "") == ["200"]);
        for path in ["/livez", "/metrics", "/readyz"] {
            today.insert(format!("{command}: GET {path}"), request(address, "GET", path, ""));
        }
    }
    let types = || series(&exported, &["# TYPE milepost_exporter_"]);
    eventually("the exporter has asked the server", || !series(&exported, &["kafka_brokers"]).is_empty());
    today.get_mut("exporter: GET /metrics").unwrap().extend(types());
    exporter.signal("TERM");
    exporter.end().ok();

    let mut tested = server.spawn_with_input(&["test", "--until-eof"]);
    let ready = tested.line();
    let (kafka, control) = (word(&ready, "listen="), word(&ready, "control=http://"));
    server.run(&["topic", "create", "orders", "-b", &kafka]).ok();
    server.run_with(&["produce", "orders", "-b", &kafka], "a\n").ok();
    server.run(&["consume", "orders", "--group", "billing", "--until-end", "-b", &kafka]).ok();
    for line in CONTROLS {
        let (path, body) = line.split_once(' ').unwrap();
        today.insert(format!("test: POST {line}"), request(&control, "POST", path, body));
    }
    drop(tested.child.stdin.take());
    tested.end().ok();
    released_interfaces::check("routes.txt", &today);
}

#[test]
fn the_page_keeps_its_routes_and_fields() {
    let server = server();
    let mut page = server.spawn(&["ui", "--listen", "0", "--interval", "0.1"]);
    let address = word(&page.line(), "ui=http://");
    let mut today = Facts::new();
    for path in PAGE {
        eventually(path, || request(&address, "GET", path, "")[0] == "200");
        today.insert(format!("GET {path}"), vec!["200".to_owned()]);
    }
    // Some fields have a value only after several polls.
    let released = released_interfaces::released("page.txt");
    for path in
        ["/api/list?q=bill&show=behind&sort=lag&reverse=true&page=1", "/api/plan?name=billing&to=latest"]
    {
        let subject = format!("GET {path}");
        eventually(&format!("{subject} has the fields in page.txt"), || {
            let fields = today.entry(subject.clone()).or_default();
            *fields = request(&address, "GET", path, "");
            released.get(&subject).into_iter().flatten().all(|field| fields.contains(field))
        });
    }
    page.signal("TERM");
    page.end().ok();
    released_interfaces::check("page.txt", &today);
}
