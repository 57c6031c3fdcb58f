//! The page on a loopback port, with a source that counts what it is asked.

mod doubts;
mod list;
mod operations;
mod people;
mod silences;
mod views;

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use milepost_client::Clock;
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::export::Polled;
use milepost_ops::monitor::Measured;
use milepost_ops::state::Files;
use milepost_ops::{Code, Notes, Remark};
use serde_json::json;

use crate::board::Board;
use crate::findings::Findings;
use crate::line::Health;
use crate::listing::{Index, Listing};
use crate::model::{
    Acknowledged, Bound, Check, Checks, Finding, Key, Lag, Lane, Period, Point, ReaderStatus, Severity,
    Statuses, Story, WatchedCluster, When, Why,
};
use crate::people::Rights;
use crate::query::{Query, Show, Sort};
use crate::shared::{Pace, Seen, Shared};
use crate::{
    Access, Apply, Backend, Change, ChangeRequest, Document, Excerpt, Grant, Log, Marks, Options, Page,
    Polling, Problem, RecordPermit, Search, Silence,
};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
struct Counting {
    names: Vec<String>,
    polls: AtomicUsize,
    /// Plans that were applied, and acknowledgements that were made or withdrawn.
    applied: Arc<AtomicUsize>,
    /// Requests for records and plans.
    privileged: AtomicUsize,
    is_revoked: AtomicBool,
    /// A change waits for this lock after it has saved its snapshot.
    gate: Arc<Mutex<()>>,
    /// What each poll finds.
    findings: BTreeMap<String, Vec<Finding>>,
    marks: Mutex<Arc<Marks>>,
}

pub(crate) fn cluster() -> WatchedCluster {
    let (name, address) = ("eu".to_owned(), "brokers".to_owned());
    WatchedCluster {
        name,
        address,
        system: "kafka",
        depth: 1,
        targets: Some("`latest`"),
        seeks_times: true,
        recorder: None,
        renewal: Default::default(),
    }
}

pub(crate) fn finding(rule: &'static str, severity: Severity) -> Finding {
    let (message, fix) = ("it is so".to_owned(), "mend it".to_owned());
    Finding {
        rule,
        severity,
        message,
        brief: None,
        summary: String::new(),
        why: "it costs",
        fix,
        merged_fix: None,
        is_command: false,
        read: None,
        since_ms: None,
        loss_ms: None,
        missed_records: None,
        subject: None,
        lane: None,
        request: None,
        identity: 0,
        dropped_topic: None,
        acknowledged: None,
    }
}

pub(crate) fn seen<T>(value: T, time_ms: i64) -> Seen<T> {
    Seen { value: Some(Arc::new(value)), time_ms, problem: None, period: HOUR }
}

pub(crate) fn board(cluster: WatchedCluster, poll: Seen<Statuses>, checks: Seen<Checks>) -> Board {
    let findings = Findings::new(&cluster, &poll, &checks, &Marks::default(), poll.time_ms);
    Board { cluster, poll, checks, findings: Arc::new(findings) }
}

pub(crate) fn row(name: &str, loss: When) -> ReaderStatus {
    let lag = Lag::Behind { amount: name.len() as u64, unit: "records", bound: Bound::Exact };
    let lane = Lane {
        name: "Orders:0".to_owned(),
        start: None,
        position: Some(Point { text: None, number: Some(0) }),
        end: None,
        lag,
        loss,
        unknown_limit: None,
        has_lost: false,
        has_retention: true,
        is_offline: false,
        done: Vec::new(),
        note: None,
    };
    ReaderStatus {
        loss,
        lanes: vec![lane],
        lag,
        lags: (0..40).map(|lag| Some(lag * 997)).collect(),
        ..ReaderStatus::unread(name.to_owned(), 0)
    }
}

impl Polling for Counting {
    fn clock(&self) -> Clock {
        Clock::default()
    }

    fn clusters(&self) -> Vec<WatchedCluster> {
        vec![cluster(), WatchedCluster { name: "queues".to_owned(), system: "nats", depth: 2, ..cluster() }]
    }

    fn poll(&self, source: usize) -> Result<Statuses, Problem> {
        if source > 0 {
            return Ok(Statuses::default());
        }
        self.polls.fetch_add(1, Ordering::SeqCst);
        if self.is_revoked.load(Ordering::SeqCst) {
            return Err(Problem::denied());
        }
        Ok(Statuses {
            rows: self.names.iter().map(|name| row(name, When::Never)).collect(),
            findings: Arc::new(self.findings.clone()),
            ..Statuses::default()
        })
    }

    fn check(&self, _: usize) -> Result<Checks, Problem> {
        Ok(Checks::default())
    }

    fn marks(&self) -> Arc<Marks> {
        Arc::clone(&self.marks.lock().unwrap())
    }

    fn metrics(&self, _: usize) -> Option<Arc<Polled>> {
        None
    }
}

impl Backend for Counting {
    fn story(&self, _: &Key, _: Period) -> Result<Story, Problem> {
        let check = Check { findings: vec![finding("paused", Severity::Warning)], ..Check::default() };
        Ok(Story { check, ..Story::default() })
    }

    fn document(&self, key: &Key, _: &Document) -> Result<Bytes, Problem> {
        Ok(crate::responses::json_text(&json!({ "group": key.name })))
    }

    fn records(&self, permit: &RecordPermit, _: Excerpt<'_>) -> Result<GroupPeek, Problem> {
        self.privileged.fetch_add(1, Ordering::SeqCst);
        Ok(GroupPeek::new(&permit.key().name, Vec::new(), &[]))
    }

    fn trace(&self, _: &RecordPermit, _: Search<'_>) -> Result<crate::Traced, Problem> {
        self.privileged.fetch_add(1, Ordering::SeqCst);
        let document = milepost_ops::documents::trace::Trace::new(Vec::new(), None, &[]);
        Ok(crate::Traced { document, notes: Vec::new() })
    }

    /// The target `latest` has two warnings that need consent. The error says what the grant lacks for a
    /// snapshot, or for the topic `new`.
    fn plan(&self, _: &Key, request: &ChangeRequest, grant: &Grant) -> (Change, Option<Apply>) {
        self.privileged.fetch_add(1, Ordering::SeqCst);
        let mut change = Change::default();
        if request.target.as_deref() == Some("latest") {
            change.warnings =
                ["topic-a", "topic-b"].map(|topic| Remark::manual(Code::SkipsRecords, topic, "think")).into();
        }
        if request.snapshot.is_some() && !grant.is_own_snapshot {
            change.error = Some("the snapshot is foreign".to_owned());
        }
        if request.lane.as_deref() == Some("new") && !grant.may_add_topics {
            change.error = Some("the topic is foreign".to_owned());
        }

        let warnings = change.warnings.clone();
        let applied = Arc::clone(&self.applied);
        let gate = Arc::clone(&self.gate);
        let apply: Apply = Box::new(move |_, on_snapshot| {
            applied.fetch_add(1, Ordering::SeqCst);
            on_snapshot("before");
            drop(gate.lock().unwrap());
            Change {
                snapshot: Some("before".to_owned()),
                undo: Some("undo".to_owned()),
                warnings,
                ..Change::default()
            }
        });
        (change, grant.may_apply.then_some(apply))
    }

    fn acknowledge(
        &self,
        _: usize,
        _: Option<&Key>,
        _: &Check,
        _: Acknowledged,
    ) -> Result<Vec<String>, Problem> {
        self.applied.fetch_add(1, Ordering::SeqCst);
        Ok(Vec::new())
    }

    fn withdraw(&self, _: usize, _: Option<&Key>, _: &str) -> Result<(), Problem> {
        self.applied.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    fn add_silence(&self, silence: &Silence) -> Result<(), Problem> {
        self.applied.fetch_add(1, Ordering::SeqCst);
        Arc::make_mut(&mut self.marks.lock().unwrap()).silences.push(silence.clone());
        Ok(())
    }

    fn end_silence(&self, silence: &Silence) -> Result<(), Problem> {
        Arc::make_mut(&mut self.marks.lock().unwrap()).silences.retain(|other| other.id != silence.id);
        Ok(())
    }
}

fn counting(names: &[&str]) -> Arc<Counting> {
    Arc::new(Counting { names: names.iter().map(|name| (*name).to_owned()).collect(), ..Counting::default() })
}

fn options(source: Arc<Counting>) -> Options {
    Options {
        source,
        access: Access::Open,
        roles: None,
        metrics: None,
        webhooks: None,
        log: Log { reporter: Arc::new(Notes::default()), clock: Clock::default() },
        allows_changes: true,
        results: Err(milepost_ops::Error::Failed("there is no folder".to_owned())),
        interval: HOUR,
        certificate: None,
        proxy: None,
        visible: |text| std::borrow::Cow::Borrowed(text),
    }
}

struct Served {
    address: SocketAddr,
    _page: Page,
    _results: tempfile::TempDir,
}

impl Served {
    /// Serves a page. Unless the options have a folder for its results, it gets a temporary one.
    fn with(mut options: Options) -> Self {
        let folder = tempfile::tempdir().unwrap();
        options.results = options.results.or_else(|_| Ok(Files::at(folder.path().to_owned(), "applied")));
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        Self {
            address: socket.local_addr().unwrap(),
            _page: Page::serve(socket, options).unwrap(),
            _results: folder,
        }
    }

    /// The status, and the whole response. `headers` end with a line end.
    fn send(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let host =
            if headers.contains("Host:") { String::new() } else { format!("Host: {}\r\n", self.address) };
        let mut stream = TcpStream::connect(self.address).unwrap();
        let head =
            format!("{line} HTTP/1.1\r\n{host}{headers}Connection: close\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (response[9..12].parse().unwrap(), response)
    }

    fn post(&self, path: &str, headers: &str, body: &str) -> (u16, String) {
        self.send(&format!("POST {path}"), &format!("Origin: http://{}\r\n{headers}", self.address), body)
    }

    fn until(&self, path: &str, headers: &str, text: &str) -> String {
        let mut responses =
            std::iter::repeat_with(|| self.send(&format!("GET {path}"), headers, "").1).take(100_000);
        responses
            .find(|response| response.contains(text))
            .unwrap_or_else(|| panic!("{path} never has {text}"))
    }

    /// The form that applies a new plan.
    fn plan(&self, headers: &str) -> String {
        form_in(&self.send("GET /plan?name=g&to=0", headers, "").1)
    }

    /// Applies a plan, and returns the view of its result.
    fn apply(&self, headers: &str, form: &str) -> String {
        let (status, response) = self.post("/apply", headers, form);
        assert_eq!(status, 303, "{response}");
        self.until(&format!("/{}", header(&response, "location")), headers, "The plan was")
    }

    /// The header with the cookie of a new session.
    fn log_in(&self, user: &str) -> String {
        let (status, response) =
            self.post("/login", "", &format!("user={user}&password=right&next=//elsewhere.test"));
        assert!(
            status == 303 && response.contains("location: ./\r\n") && response.contains("HttpOnly"),
            "{response}"
        );
        format!("Cookie: {}\r\n", response.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap())
    }
}

/// Returns the form that applies the plan in a view.
fn form_in(view: &str) -> String {
    let (_, rest) = view.split_once("name=\"plan\" value=\"").unwrap_or_else(|| panic!("{view}"));
    format!("plan={}", &rest[..32])
}

fn header<'a>(response: &'a str, name: &str) -> &'a str {
    let mut values = response.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    values.next().unwrap_or_else(|| panic!("no {name} in {response}"))
}

#[test]
fn other_names_and_other_sites_get_nothing() {
    let page = Served::with(Options {
        proxy: "HTTPS://Lag.example.test:443/kafka/".parse().ok(),
        ..options(counting(&[]))
    });
    for (headers, status) in [
        ("", 200),
        ("Host: localhost:1\r\n", 200),
        ("Host: [::1]:1\r\n", 200),
        ("Host: lag.example.test\r\nOrigin: https://lag.example.test\r\n", 200),
        ("Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: document\r\n", 200),
        ("Host: rebound.test\r\n", 403),
        ("Host: rebound.test\r\nOrigin: http://rebound.test\r\nSec-Fetch-Site: same-origin\r\n", 403),
        ("Host: localhost.rebound.test\r\n", 403),
        ("Host: rebound.test@localhost\r\n", 403),
        ("Origin: http://127.0.0.1:1\r\n", 403),
        ("Origin: http://lag.example.test\r\n", 403),
        ("Origin: null\r\n", 403),
        ("Sec-Fetch-Site: same-site\r\nSec-Fetch-Dest: script\r\n", 403),
        ("Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: iframe\r\n", 403),
    ] {
        let (found, response) = page.send("GET /api/list", headers, "");
        assert_eq!(found, status, "{headers}");
        assert!(
            response.contains("content-security-policy: default-src 'none'; script-src 'self';"),
            "{response}"
        );
    }
}

#[test]
fn only_the_page_itself_applies_a_plan_and_only_once() {
    let source = counting(&["g"]);
    let page = Served::with(options(source.clone()));
    let form = page.plan("");
    for headers in ["", "Origin: http://elsewhere.test\r\n", "Origin: null\r\n"] {
        assert_eq!(page.send("POST /apply", headers, &form).0, 403, "{headers}");
    }
    assert_eq!(page.send(&format!("GET /apply?{form}"), "", "").0, 404);
    assert_eq!(page.post("/apply", "", "plan=guessed").0, 409);
    assert_eq!(source.applied.load(Ordering::SeqCst), 0);
    for _ in 0..2 {
        assert!(page.apply("", &form).contains("The plan was applied"));
    }
    assert_eq!(source.applied.load(Ordering::SeqCst), 1);
}

#[test]
fn a_page_without_the_flag_only_plans() {
    let page = Served::with(Options { allows_changes: false, ..options(counting(&["g"])) });
    let (status, plan) = page.send("GET /plan?name=g&to=0", "", "");
    assert!(status == 200 && plan.contains("read-only") && !plan.contains("Apply"), "{plan}");
    assert_eq!(page.post("/apply", "", "plan=0").0, 403);
}

#[test]
fn invalid_requests_are_named() {
    let page = Served::with(options(counting(&["g"])));
    page.until("/", "", "1 consumer");
    for (line, status, words) in [
        ("GET /reader", 400, "name=NAME"),
        ("GET /reader?name=g&source=2", 404, "source=2"),
        ("GET /reader?name=g&cluster=us", 404, "cluster=us"),
        ("GET /reader?name=g&source=1", 200, "name=g&amp;cluster=queues"),
        ("GET /reader?name=g&from=5", 400, "until=TIME"),
        ("GET /reader?name=g&from=5&until=5", 400, "until=TIME"),
        ("GET /reader?name=g&from=0&until=9223372036854775807", 400, "until=TIME"),
        ("GET /?sort=colour", 400, "colour"),
        ("GET /?page=18446744073709551615", 200, "1 consumer"),
        ("GET /api/other", 404, "{\"error\""),
        ("DELETE /", 403, "no Origin header"),
    ] {
        let (found, response) = page.send(line, "", "");
        assert!(found == status && response.contains(words), "{line}: {response}");
    }
}

#[test]
fn each_login_sees_and_applies_only_its_own() {
    let (ann, bob) = (counting(&["of-ann"]), counting(&["of-bob"]));
    let sources = [("ann", ann.clone()), ("bob", bob)];
    let log_in = move |user: &str, password: &str| {
        let known = sources.iter().find(|(name, _)| *name == user && password == "right");
        known.map(|(_, source)| source.clone() as Arc<dyn Backend>).ok_or_else(|| Problem::new("wrong"))
    };
    let page = Served::with(Options {
        interval: Duration::from_millis(1),
        access: Access::Login(Box::new(log_in)),
        ..options(counting(&[]))
    });
    for path in ["/", "/api/list", "/reader?name=of-ann", "/plan?name=of-ann&to=0", "/api/peek?name=of-ann"] {
        assert_eq!(page.send(&format!("GET {path}"), "Cookie: milepost=1\r\n", "").0, 401, "{path}");
    }
    assert_eq!(page.post("/login", "", "user=ann&password=wrong").0, 401);
    assert_eq!(ann.polls.load(Ordering::SeqCst), 0);
    let (as_ann, as_bob) = (page.log_in("ann"), page.log_in("bob"));
    assert_eq!([page.send("GET /a/b", "", "").0, page.send("GET /login", &as_ann, "").0], [404, 303]);
    page.until("/", &as_ann, "of-ann");
    assert!(!page.until("/", &as_bob, "of-bob").contains("of-ann"));
    assert_eq!(page.post("/apply", &as_bob, &page.plan(&as_ann)).0, 409);
    assert_eq!([page.post("/logout", &as_bob, "").0, page.send("GET /", &as_bob, "").0], [303, 401]);
    ann.is_revoked.store(true, Ordering::SeqCst);
    page.until("/", &as_ann, "401 Unauthorized");
    ann.is_revoked.store(false, Ordering::SeqCst);
    assert_eq!(page.send("GET /", &as_ann, "").0, 401, "the session has ended");
}

#[test]
fn ten_pages_of_ten_thousand_groups_are_small_and_share_one_poll() {
    let names = (0..10_000).map(|index| format!("a-group-with-a-usual-name-{index}")).collect();
    let source = Arc::new(Counting { names, ..Counting::default() });
    let page = Served::with(options(source.clone()));
    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| assert!(page.until("/", "", "1–100 of 10,000").len() < 300_000));
        }
    });
    assert_eq!(source.polls.load(Ordering::SeqCst), 1);
}

#[test]
fn a_failed_refresh_keeps_the_last_value_and_a_change_makes_one_due() {
    let shared = Shared::new(Pace { interval: HOUR, rest: 1, cpu_rest: 0, wait: HOUR }, &Clock::default());
    let after = |result: Result<u8, Problem>| {
        shared.refresh(move || result);
        let Seen { value, problem, .. } = shared.get();
        (value.as_deref().copied(), problem.is_some())
    };
    assert_eq!([after(Ok(1)), after(Ok(2))], [(Some(1), false); 2]);
    shared.outdate();
    assert_eq!(after(Err(Problem::new("no answer"))), (Some(1), true));
    shared.outdate();
    assert_eq!(after(Ok(3)), (Some(3), false));
    assert_eq!(after(Ok(4)), (Some(3), false));
}

#[test]
fn very_long_names_stay_apart() {
    let shown =
        |middle: char| crate::views::words::name(&format!("{0}{middle}{0}", "ü".repeat(5_000))).into_owned();
    assert!(shown('a') != shown('b') && shown('a').chars().count() < 255);
}
