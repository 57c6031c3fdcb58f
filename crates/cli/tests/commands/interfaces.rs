//! The CSV, warnings and HTTP routes of the running program match the record of its interfaces. The unit
//! tests in `src/interface_tests` check the rest.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use crate::commands::exporter::series;
use crate::commands::interface_record::{self, Facts};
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
    "group wait billing --timeout 1",
    "offsets history --group billing",
    "topic config orders",
    "topic describe orders",
    "topic list",
    "user list",
];

/// The same for readers with addresses. `ADDRESS` stands for that of a whole cluster. The transcripts in
/// `interop/transcripts` have the moves of readers, which need the server of another system.
const REPORTS_OF_ADDRESSES: &[&str] = &["doctor ADDRESS", "group describe ADDRESS", "group list ADDRESS"];

/// Commands with values in columns that the other reports leave empty.
const REPORTS_WITH_MORE_VALUES: &[&str] = &[
    "group describe billing --commit-times",
    "group members live",
    "group reset moved 0 --topic orders --dry-run",
    "group state live",
];

/// The columns that hold sentences for people or the local user, and those that have a value only after some
/// time.
const COLUMNS_WITHOUT_FORM: &[&str] =
    &["DETAILS", "FIX", "FOUND", "LOSS-AT-PACE", "PRODUCED/S", "WHO", "WHY"];

/// The patterns of the parts of a value that vary, with their names in the record. Earlier patterns apply
/// first.
const FORMS: &[(&str, &str)] = &[
    // A random id can begin with a hyphen, and then gets the apostrophe that guards spreadsheets.
    (r"^'?[\w-]{22}$|^[0-9a-f]{8}$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "<id>"),
    (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", "<time>"),
    (r"\d{8}T\d{9}Z", "<compact time>"),
    (r"\b(\d+(ms|s|m|h|d)){1,2}\b", "<duration>"),
    (r"\d+", "<n>"),
];

/// Plans with warnings or refusals. `json.txt` has the list of all codes.
const PLANS_WITH_REMARKS: &[&str] = &[
    "group create other 0 --topic orders",
    "group reset --match bill* 0 --topic orders",
    "group reset billing 99 --topic orders",
    "group reset billing @2100-01-01T00:00Z --topic orders",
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

const LIST: &str = "/api/list?q=bill&show=behind&sort=lag&reverse=true&page=1";
/// These fields have a value only after several polls, or after the first check.
const LATE_FIELDS_OF_LIST: &[&str] = &[
    ".consumed_per_second",
    ".produced_per_second",
    ".expiry.time_ms",
    ".lags[]",
    ".loss.time_ms",
    ".time_lag_ms",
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

/// Makes the snapshot and the backup that the reports need.
fn prepare_reports(server: &Server) {
    server.run(&["group", "snapshot", "create", "--all", "--name", "first"]).ok();
    let [data, backup] = ["data", "backup"].map(|name| server.folder.path().join(name).display().to_string());
    server.run(&["backup", "--data-dir", &data, &backup]).ok();
}

/// Replaces `BACKUP` and `ADDRESS` in a command.
fn filled(server: &Server, command: &str) -> String {
    let backup = server.folder.path().join("backup").display().to_string();
    command.replace("BACKUP", &backup).replace("ADDRESS", &format!("kafka://{}", server.bootstrap))
}

#[test]
fn columns_keep_their_places_in_csv() {
    let server = server();
    prepare_reports(&server);
    let mut today: Facts = (REPORTS.iter().chain(REPORTS_OF_ADDRESSES))
        .map(|command| ((*command).to_owned(), headings(&server, &filled(&server, command), &[])))
        .collect();
    // Without an authorizer and a cluster, only the error about an unknown column lists the columns of these
    // commands.
    for [noun, verb] in [["acl", "list"], ["cluster", "status"]] {
        let refused = server.run(&[noun, verb, "--columns", "?"]).stderr;
        let (_, names) = refused.trim().split_once("available: ").unwrap();
        today.insert(format!("{noun} {verb}"), names.split(", ").map(str::to_owned).collect());
    }
    for names in today.values_mut() {
        *names = names.iter().zip(1..).map(|(name, place)| format!("{place} {name}")).collect();
    }
    interface_record::check("columns.txt", &today);
}

/// Returns a value with names in place of the parts that vary.
fn form_of(value: &str) -> String {
    static PATTERNS: LazyLock<Vec<(Regex, &str)>> =
        LazyLock::new(|| FORMS.iter().map(|(pattern, name)| (Regex::new(pattern).unwrap(), *name)).collect());

    let mut form = value.to_owned();
    for (pattern, name) in PATTERNS.iter() {
        form = pattern.replace_all(&form, *name).into_owned();
    }
    form
}

#[test]
fn a_form_hides_the_amount_but_not_the_notation() {
    for [value, same_form, other_form] in [
        ["1m30s", "840ms", "1.5 min"],
        ["3sjZJqSeSy2L4ge2qTt-CQ", "'-Rube1TpRyun3zNA_vjWRQ", "3sjZJqSeSy2L4ge2qTt-CQ=="],
        ["1500", "7", "1,500"],
        ["2026-01-02T03:04:05.678Z", "2027-11-12T13:14:15.000Z", "2026-01-02T03:04:05Z"],
    ] {
        assert_eq!(form_of(value), form_of(same_form));
        assert_ne!(form_of(value), form_of(other_form));
    }
}

/// Adds the forms of the values in the first row of a report, if it has a row.
fn add_first_row(facts: &mut Facts, server: &Server, command: &str) {
    let line = filled(server, command) + " --format csv";
    let output = server.run(&Vec::from_iter(line.split(' '))).stdout;
    let mut table = csv::Reader::from_reader(output.as_bytes());
    let Some(row) = table.records().next() else { return };
    let row = row.unwrap();

    let forms = facts.entry(command.to_owned()).or_default();
    for (column, value) in table.headers().unwrap().iter().zip(&row) {
        if !COLUMNS_WITHOUT_FORM.contains(&column) {
            forms.push(format!("{column}={}", form_of(value)));
        }
    }
}

/// A server with a finding, a user, an ACL and a setting of a group.
fn administered_server() -> Server {
    let authorizer = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let flags = [authorizer, "--set=super.users=User:ANONYMOUS"];
    let server = Server::start_with(tempfile::tempdir().unwrap(), &flags);
    server.run(&["topic", "create", "orders", "--partitions", "2"]).ok();
    server.run_with(&["produce", "orders", "--partition", "1"], "a\n").ok();
    server.run(&["group", "create", "billing", "0", "--topic", "orders:0", "--yes"]).ok();
    server.run(&["group", "config", "billing", "--set", "consumer.session.timeout.ms=50000", "--yes"]).ok();
    server.run_with(&["user", "create", "ann", "--yes"], "a password\n").ok();
    server
        .run(&["acl", "create", "--allow", "ann", "--operation", "Read", "--topic", "orders", "--yes"])
        .ok();
    server
}

#[test]
fn values_keep_their_form_in_csv() {
    let server = server();
    server.run(&["group", "create", "moved", "0", "--topic", "orders", "--yes"]).ok();
    prepare_reports(&server);
    server.run(&["group", "reset", "moved", "1", "--topic", "orders", "--yes"]).ok();
    server.run(&["topic", "config", "orders", "--set", "max.message.bytes=500000", "--yes"]).ok();
    let mut member = server.spawn(&["consume", "orders", "--group", "live", "--from", "earliest"]);
    assert_eq!(member.line(), "a");

    let mut today = Facts::new();
    for command in REPORTS_WITH_MORE_VALUES {
        add_first_row(&mut today, &server, command);
    }
    member.signal("TERM");
    member.end();
    for command in REPORTS.iter().chain(REPORTS_OF_ADDRESSES) {
        add_first_row(&mut today, &server, command);
    }

    let administered = administered_server();
    for command in ["acl list", "doctor billing", "group config billing", "user list"] {
        add_first_row(&mut today, &administered, command);
    }
    interface_record::check("csv-values.txt", &today);
}

#[test]
fn plans_keep_the_codes_of_their_warnings_and_refusals() {
    let server = server();
    let mut today = Facts::new();
    for command in PLANS_WITH_REMARKS {
        let line = filled(&server, command) + " --dry-run --format json";
        let ran = server.run(&Vec::from_iter(line.split(' ')));
        let plan: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{command}: {ran:?}"));

        let facts = today.entry((*command).to_owned()).or_default();
        for list in ["warnings", "refusals"] {
            for remark in plan[list].as_array().unwrap() {
                facts.push(format!("{list} {}, remedy {}", remark["code"], remark["remedy"]));
            }
        }
    }
    interface_record::check("warnings.txt", &today);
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

pub(crate) fn add_fields(path: &str, value: &Value, facts: &mut Vec<String>) {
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
    interface_record::check("routes.txt", &today);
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
    for (path, late_fields) in [(LIST, LATE_FIELDS_OF_LIST), ("/api/plan?name=billing&to=latest", &[])] {
        let fields = today.entry(format!("GET {path}")).or_default();
        eventually(&format!("{path} has {late_fields:?}"), || {
            *fields = request(&address, "GET", path, "");
            let has_field = |late: &&str| fields.iter().any(|field| field.contains(late));
            fields[0] == "200" && late_fields.iter().all(has_field)
        });
    }
    page.signal("TERM");
    page.end().ok();
    interface_record::check("page.txt", &today);
}
