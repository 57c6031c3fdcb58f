//! Turns a request into a response: the guard, the login, and a function for each path.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{COOKIE, HeaderName, HeaderValue, LOCATION, SET_COOKIE};
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, StatusCode};
use maud::Markup;
use milepost_ops::change::Approval;
use milepost_ops::log::Origin;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::collector::{Board, Collector};
use crate::guard::Guard;
use crate::listing::{Line, Listing};
use crate::model::{Key, Place};
use crate::query::Query;
use crate::sessions::{self, Sessions, secret};
use crate::views::reader::Detail;
use crate::views::{self, Frame};
use crate::{Access, Document, LogIn, Options, Problem, now_ms};

type Response = hyper::Response<Bytes>;

/// Only the page's own files run, and no other site may frame or read it.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];
const ASSETS: [(&str, &str, &str); 3] = [
    ("/page.css", "text/css; charset=utf-8", include_str!("../assets/page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("../assets/page.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];
/// The most logins at a time, and the pause after a failed one. Together they limit guesses to eight a second.
const LOGINS_MAX: usize = 4;
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// Why a request gets no view.
struct Refusal(StatusCode, String);

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        Self(
            if problem.is_denied { StatusCode::UNAUTHORIZED } else { StatusCode::BAD_GATEWAY },
            problem.message,
        )
    }
}

enum Door {
    Open(Arc<Collector>),
    Locked(LogIn),
}

pub(crate) struct Site {
    guard: Guard,
    door: Door,
    sessions: Sessions,
    logins: AtomicUsize,
    /// Browsers send a cookie to all ports of a host, so its name has the port.
    cookie: String,
    allows_changes: bool,
    interval: Duration,
    visible: fn(&str) -> Cow<'_, str>,
}

#[derive(Deserialize)]
struct LoginForm {
    user: String,
    password: String,
    #[serde(default)]
    next: String,
}

#[derive(Deserialize)]
struct ApplyForm {
    plan: String,
    reason: Option<String>,
}

impl Site {
    pub(crate) fn new(options: Options, has_tls: bool, port: u16) -> Self {
        let Options { access, allows_changes, interval, proxy, visible, .. } = options;
        let door = match access {
            Access::Open(source) => {
                // One poll at the start gives the first view its lines, however large the cluster is.
                let collector = Collector::new(source, interval);
                collector.refresh_polls();
                Door::Open(Arc::new(collector))
            }
            Access::Login(log_in) => Door::Locked(log_in),
        };
        let (sessions, logins, cookie) =
            (Sessions::default(), AtomicUsize::new(0), format!("milepost-{port}"));
        Self {
            guard: Guard { has_tls, proxy },
            door,
            sessions,
            logins,
            cookie,
            allows_changes,
            interval,
            visible,
        }
    }

    pub(crate) fn answer(&self, request: &Request<Bytes>) -> Response {
        if let Err(why) = self.guard.check(request.method(), request.headers()) {
            return text(StatusCode::FORBIDDEN, why);
        }
        let path = request.uri().path();
        if let Some((_, kind, content)) = ASSETS.iter().find(|asset| asset.0 == path) {
            return response(StatusCode::OK, kind, Bytes::from_static(content.as_bytes()));
        }
        let session = self.session_id(request).and_then(|id| self.sessions.find(id));
        let user = session.as_ref().map(|session| session.user.as_str());
        let frame =
            Frame { user, allows_changes: self.allows_changes, interval: self.interval, now_ms: now_ms() };
        let answered = match (&self.door, &session) {
            (Door::Locked(log_in), _) if path == "/login" && request.method() == Method::POST => {
                self.log_in(log_in, request, &frame)
            }
            // The form has relative addresses, so it works only at the top.
            (Door::Locked(_), None) if path.rfind('/') != Some(0) && !path.starts_with("/api/") => {
                Err(not_found(path))
            }
            (Door::Locked(_), None) => Err(Refusal(StatusCode::UNAUTHORIZED, "log in first".to_owned())),
            (Door::Open(collector), _) | (_, Some(sessions::Session { collector, .. })) => {
                self.route(request, collector, &frame)
            }
        };
        answered.unwrap_or_else(|Refusal(mut status, why)| {
            if status == StatusCode::UNAUTHORIZED {
                match (&self.door, &session) {
                    (Door::Open(_), _) => status = StatusCode::BAD_GATEWAY,
                    (_, Some(session)) => self.sessions.end_all(&session.collector),
                    (_, None) => {}
                }
            }
            if path.starts_with("/api/") {
                as_json(status, &json!({ "error": why }))
            } else if status == StatusCode::UNAUTHORIZED {
                let next = request.uri().path_and_query().filter(|_| request.method() == Method::GET);
                let frame = Frame { user: None, ..frame };
                self.html(status, views::login(&frame, next.map_or("/", PathAndQuery::as_str), None))
            } else {
                self.html(status, views::refusal(&frame, &why))
            }
        })
    }

    fn route(
        &self,
        request: &Request<Bytes>,
        collector: &Collector,
        frame: &Frame<'_>,
    ) -> Result<Response, Refusal> {
        let query: Query = parse(request.uri().query().unwrap_or_default().as_bytes())?;
        let is_post = match *request.method() {
            Method::GET | Method::HEAD => false,
            Method::POST => true,
            _ => return Err(Refusal(StatusCode::METHOD_NOT_ALLOWED, "use GET or POST".to_owned())),
        };
        let view = |markup| Ok(self.html(StatusCode::OK, markup));
        match (is_post, request.uri().path()) {
            (false, "/") => {
                let boards = self.boards(collector)?;
                let frame = Frame { now_ms: now_ms(), ..*frame };
                view(views::list::page(&frame, &boards, &Listing::new(&boards, &query, frame.now_ms), &query))
            }
            (false, "/reader") => {
                let detail = self.detail(collector, &query)?;
                view(views::reader::page(&Frame { now_ms: now_ms(), ..*frame }, &detail, &query))
            }
            (false, "/plan") => {
                let (key, asked) = (key(collector, &query)?, query.request());
                let (change, apply) = collector.source.plan(&key, &asked, self.allows_changes);
                let id = secret()?;
                let id = apply.map(|apply| collector.keep_plan(id.clone(), key.clone(), apply)).map(|()| id);
                view(views::plan::planned(
                    frame,
                    place(collector, key.source)?,
                    &key,
                    &asked,
                    &change,
                    id.as_deref(),
                ))
            }
            // The name stays in the address of the form, because a browser would change its line ends in a field.
            (true, "/plan") => {
                let asked = parse::<Query>(request.body())?.request();
                Ok(redirect(&Query::of_request(&key(collector, &query)?, asked).link("plan")))
            }
            (true, "/apply") => self.apply(collector, &parse(request.body())?, frame),
            (false, "/login") => Ok(redirect("./")),
            (true, "/logout") => {
                if let Some(id) = self.session_id(request) {
                    self.sessions.end(id);
                }
                Ok(self.with_cookie(redirect("./"), "", Duration::ZERO))
            }
            (false, path) if path.starts_with("/api/") => {
                Ok(as_json(StatusCode::OK, &self.api(collector, path, &query)?))
            }
            (_, path) => Err(not_found(path)),
        }
    }

    fn apply(&self, collector: &Collector, form: &ApplyForm, frame: &Frame<'_>) -> Result<Response, Refusal> {
        if !self.allows_changes {
            let why = "this page is read-only; start it with --allow-changes, or run the command of the plan";
            return Err(Refusal(StatusCode::FORBIDDEN, why.to_owned()));
        }
        let (key, apply) = collector.take_plan(&form.plan).ok_or_else(|| {
            let why = "this plan was applied already, or is too old; look at the reader, and plan again";
            Refusal(StatusCode::CONFLICT, why.to_owned())
        })?;
        let change = apply(Approval {
            user: frame.user.map(str::to_owned),
            origin: Origin::Page,
            reason: form.reason.clone(),
        });
        collector.outdate(&key);
        let status = if change.error.is_some() { StatusCode::CONFLICT } else { StatusCode::OK };
        Ok(self.html(status, views::plan::applied(frame, &key, &change)))
    }

    fn api(&self, collector: &Collector, path: &str, query: &Query) -> Result<Value, Refusal> {
        let document = match path {
            "/api/list" => {
                collector.replace_stale();
                return Ok(list_document(&self.boards(collector)?, query));
            }
            "/api/plan" => {
                return Ok(json!(collector.source.plan(&key(collector, query)?, &query.request(), false).0));
            }
            "/api/describe" => Document::Describe,
            "/api/members" => Document::Members,
            "/api/history" => Document::History,
            "/api/forecast" => Document::Forecast,
            "/api/peek" => Document::Peek(query.lane.clone()),
            "/api/doctor" => Document::Doctor,
            _ => return Err(not_found(path)),
        };
        let seen = collector.document(&key(collector, query)?, document)?;
        match (seen.problem, seen.value) {
            (Some(problem), _) => Err(problem.into()),
            (None, Some(value)) => Ok(Value::clone(&value)),
            (None, None) => Err(Problem::new("the cluster has not answered yet; try again").into()),
        }
    }

    /// What somebody has read is no longer shown once the cluster refuses their login.
    fn check_login(&self, problem: Option<&Problem>) -> Result<(), Problem> {
        let denied = problem.filter(|problem| problem.is_denied && matches!(self.door, Door::Locked(_)));
        denied.map_or(Ok(()), |problem| Err(problem.clone()))
    }

    fn boards(&self, collector: &Collector) -> Result<Vec<Board>, Problem> {
        let boards = collector.boards();
        boards.iter().try_for_each(|board| self.check_login(board.poll.problem.as_ref()))?;
        Ok(boards)
    }

    fn detail(&self, collector: &Collector, query: &Query) -> Result<Detail, Refusal> {
        let key = key(collector, query)?;
        let place = place(collector, key.source)?.clone();
        let story = collector.story(&key, query.span.unwrap_or_default().ms())?;
        let poll = collector.refresh_poll(key.source).get();
        self.check_login(poll.problem.as_ref())?;
        let row = poll.value.iter().flat_map(|poll| &poll.rows).find(|row| row.name == key.name);
        // Only Kafka shows records without a change to the reader.
        let lanes = row.filter(|_| place.system == "kafka").into_iter().flat_map(|row| &row.lanes);
        let lane = lanes
            .filter(|lane| lane.position.is_some())
            .min_by_key(|lane| query.lane.as_ref() != Some(&lane.name));
        let records = match lane.map(|lane| lane.name.clone()) {
            Some(lane) => Some((collector.records(&key, lane.clone())?, lane)),
            None => None,
        };
        Ok(Detail { key, place, poll, story: story.get(), records })
    }

    fn log_in(
        &self,
        log_in: &LogIn,
        request: &Request<Bytes>,
        frame: &Frame<'_>,
    ) -> Result<Response, Refusal> {
        let form: LoginForm = parse(request.body())?;
        let source = if self.logins.fetch_add(1, Ordering::Relaxed) < LOGINS_MAX {
            log_in(&form.user, &form.password).inspect_err(|_| std::thread::sleep(FAILURE_PAUSE))
        } else {
            Err(Problem::new("too many people are logging in; try again"))
        };
        self.logins.fetch_sub(1, Ordering::Relaxed);
        match source.and_then(|source| self.sessions.begin(&form.user, source, self.interval)) {
            Ok(id) => {
                // Only views of this page, so that no link leads from the login to another site.
                let is_view = ["/?", "/reader?", "/plan?"].iter().any(|view| form.next.starts_with(view));
                let next = if is_view { format!(".{}", form.next) } else { "./".to_owned() };
                Ok(self.with_cookie(redirect(&next), &id, sessions::LIFETIME))
            }
            Err(problem) => {
                Ok(self
                    .html(StatusCode::UNAUTHORIZED, views::login(frame, &form.next, Some(&problem.message))))
            }
        }
    }

    fn session_id<'a>(&self, request: &'a Request<Bytes>) -> Option<&'a str> {
        let cookies = request.headers().get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        cookies
            .flat_map(|all| all.split(';'))
            .find_map(|one| one.trim().strip_prefix(&self.cookie)?.strip_prefix('='))
    }

    /// `Lax` lets a shared link open without another login. The guard refuses all other requests from elsewhere.
    fn with_cookie(&self, mut response: Response, id: &str, lifetime: Duration) -> Response {
        let has_tls = self.guard.has_tls || self.guard.proxy.as_ref().is_some_and(crate::Proxy::has_tls);
        let secure = if has_tls { "; Secure" } else { "" };
        let cookie =
            format!("{}={id}; Max-Age={}; HttpOnly; SameSite=Lax{secure}", self.cookie, lifetime.as_secs());
        response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie).expect("it is ASCII"));
        response
    }

    fn html(&self, status: StatusCode, markup: Markup) -> Response {
        response(
            status,
            "text/html; charset=utf-8",
            (self.visible)(&markup.into_string()).into_owned().into(),
        )
    }
}

fn list_document(boards: &[Board], query: &Query) -> Value {
    let listing = Listing::new(boards, query, now_ms());
    let source = |board: &Board| {
        let partial = board.poll.value.iter().flat_map(|poll| &poll.problems);
        let errors: Vec<&String> =
            board.poll.problem.iter().map(|problem| &problem.message).chain(partial).collect();
        let read_ms = board.poll.value.as_ref().map(|_| board.poll.time_ms);
        json!({ "address": board.place.address, "system": board.place.system, "read_ms": read_ms, "errors": errors })
    };
    let (sources, readers): (Vec<Value>, &[Line<'_>]) = (boards.iter().map(source).collect(), &listing.lines);
    json!({ "version": 1, "sources": sources, "matching": listing.matching, "page": listing.page, "readers": readers })
}

fn place(collector: &Collector, source: usize) -> Result<&Place, Refusal> {
    collector.place(source).ok_or_else(|| not_found(&format!("source={source}")))
}

fn key(collector: &Collector, query: &Query) -> Result<Key, Refusal> {
    let source = query.source.unwrap_or(0);
    place(collector, source)?;
    let name = query.name.clone().ok_or_else(|| {
        Refusal(StatusCode::BAD_REQUEST, "the address names no reader; add name=NAME".to_owned())
    })?;
    Ok(Key { source, name })
}

fn parse<T: DeserializeOwned>(form: &[u8]) -> Result<T, Refusal> {
    serde_urlencoded::from_bytes(form)
        .map_err(|error| Refusal(StatusCode::BAD_REQUEST, format!("invalid request: {error}")))
}

fn not_found(what: &str) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, format!("there is nothing at {what}; start from the list"))
}

fn response(status: StatusCode, kind: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in HEADERS.into_iter().chain([("content-type", kind)]) {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn text(status: StatusCode, message: &str) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{message}\n").into())
}

fn as_json(status: StatusCode, document: &Value) -> Response {
    response(status, "application/json", format!("{document}\n").into())
}

fn redirect(link: &str) -> Response {
    let mut response = text(StatusCode::SEE_OTHER, "see other");
    response
        .headers_mut()
        .insert(LOCATION, HeaderValue::try_from(link).unwrap_or(HeaderValue::from_static("./")));
    response
}
