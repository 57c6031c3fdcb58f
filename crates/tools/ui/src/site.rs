//! Lets a request in: the guard, the probes, and the login.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{COOKIE, HeaderValue, SET_COOKIE};
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, StatusCode};
use maud::Markup;
use milepost_metrics::Health;
use serde::Deserialize;
use serde_json::json;

use crate::collector::Collector;
use crate::guard::Guard;
use crate::notify::Deliveries;
use crate::people::{LIFETIME, Rights, Sessions};
use crate::plans::Plans;
use crate::responses::{Refusal, Response, as_json, not_found, parse, redirect, response, text};
use crate::routes::Visit;
use crate::views::{self, Frame};
use crate::{Access, Log, LogIn, Problem, Proxy, Roles, metrics, now_ms};

const ASSETS: [(&str, &str, &str); 3] = [
    ("/page.css", "text/css; charset=utf-8", include_str!("../assets/page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("../assets/page.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];
/// The most logins at a time, and the pause after a failed one. Together they limit guesses to eight a second.
const LOGINS_MAX: usize = 4;
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Site {
    pub(crate) guard: Guard,
    pub(crate) access: Access,
    pub(crate) roles: Option<Roles>,
    /// What the login of the profile has read. All people share it, unless they log in to the cluster.
    pub(crate) shared: Arc<Collector>,
    pub(crate) is_watching: bool,
    pub(crate) deliveries: Deliveries,
    pub(crate) sessions: Sessions,
    pub(crate) plans: Plans,
    pub(crate) logins: AtomicUsize,
    /// Browsers send a cookie to all ports of a host, so its name has the port.
    pub(crate) cookie: String,
    pub(crate) allows_changes: bool,
    pub(crate) log: Log,
    pub(crate) visible: fn(&str) -> Cow<'_, str>,
}

#[derive(Deserialize)]
struct LoginForm {
    user: String,
    password: String,
    #[serde(default)]
    next: String,
}

impl Site {
    pub(crate) fn answer(&self, request: &Request<Bytes>, peer: IpAddr) -> Response {
        let path = request.uri().path();
        // They tell nothing about groups, and probes send any host name.
        match path {
            "/livez" => return text(StatusCode::OK, "alive"),
            "/readyz" => return self.readiness(),
            _ => {}
        }
        if let Err(why) = self.guard.check(request.method(), request.headers()) {
            return text(StatusCode::FORBIDDEN, &why);
        }
        if let Some((_, kind, content)) = ASSETS.iter().find(|asset| asset.0 == path) {
            return response(StatusCode::OK, kind, Bytes::from_static(content.as_bytes()));
        }
        self.plans.expire();
        let (from, session) =
            (peer.to_string(), self.session_id(request).and_then(|id| self.sessions.find(id)));
        let (user, groups, collector) = match (&self.access, &session) {
            (Access::Open, _) => (None, Vec::new(), &self.shared),
            (Access::SignOn(sign_on), _) => match sign_on.person(peer, request.headers()) {
                Ok((user, groups)) => (Some(user), groups, &self.shared),
                Err(why) => {
                    self.log.event("login refused", &[("from", Some(&from)), ("why", Some(&why))]);
                    return text(StatusCode::FORBIDDEN, &why);
                }
            },
            (Access::Login(log_in), _) if path == "/login" && request.method() == Method::POST => {
                return self
                    .log_in(log_in, request, &from)
                    .unwrap_or_else(|why| self.refuse(request, &self.frame(None), why));
            }
            (Access::Login(_), Some(session)) => {
                (Some(session.user.as_str()), Vec::new(), &session.collector)
            }
            (Access::Login(_), None) => {
                // The form has relative addresses, so it works only at the top.
                let has_form = path.rfind('/') == Some(0) || path.starts_with("/api/");
                let why = if has_form {
                    Refusal(StatusCode::UNAUTHORIZED, "log in first".to_owned())
                } else {
                    not_found(path)
                };
                return self.refuse(request, &self.frame(None), why);
            }
        };
        let rights = Rights::of(self.roles.as_ref(), user, &groups);
        if let (Access::SignOn(sign_on), Some(name)) = (&self.access, user)
            && sign_on.is_login(name, rights.names().as_deref())
        {
            self.log.event(
                "login",
                &[("user", user), ("from", Some(&from)), ("roles", rights.names().as_deref())],
            );
        }
        if path == "/logout" && request.method() == Method::POST {
            self.session_id(request).into_iter().for_each(|id| self.sessions.end(id));
            session.iter().for_each(|_| self.log.event("logout", &[("user", user)]));
            return self.with_cookie(redirect("./"), "", Duration::ZERO);
        }
        let visit = Visit { site: self, collector, frame: Frame { rights, ..self.frame(user) } };
        visit.route(request).unwrap_or_else(|Refusal(mut status, why)| {
            if status == StatusCode::UNAUTHORIZED && visit.has_own_login() {
                self.sessions.end_all(collector);
            } else if status == StatusCode::UNAUTHORIZED {
                status = StatusCode::BAD_GATEWAY;
            } else if status == StatusCode::FORBIDDEN {
                self.log.event("refused", &[("user", user), ("path", Some(path)), ("why", Some(&why))]);
            }
            self.refuse(request, &visit.frame, Refusal(status, why))
        })
    }

    fn readiness(&self) -> Response {
        match self.is_watching.then(|| metrics::readiness(&self.shared)) {
            Some(Health::Bad(why)) => text(StatusCode::SERVICE_UNAVAILABLE, &why),
            Some(Health::Good(_)) | None => text(StatusCode::OK, "ready"),
        }
    }

    fn frame<'a>(&'a self, user: Option<&'a str>) -> Frame<'a> {
        Frame {
            user,
            rights: Rights::default(),
            has_session: matches!(self.access, Access::Login(_)),
            allows_changes: self.allows_changes,
            interval: self.shared.interval,
            now_ms: now_ms(),
        }
    }

    fn refuse(&self, request: &Request<Bytes>, frame: &Frame<'_>, Refusal(status, why): Refusal) -> Response {
        if request.uri().path().starts_with("/api/") {
            as_json(status, &json!({ "error": why }))
        } else if status == StatusCode::UNAUTHORIZED {
            let next = request.uri().path_and_query().filter(|_| request.method() == Method::GET);
            self.html(status, views::login(&self.frame(None), next.map_or("/", PathAndQuery::as_str), None))
        } else {
            self.html(status, views::refusal(frame, &why))
        }
    }

    fn log_in(&self, log_in: &LogIn, request: &Request<Bytes>, from: &str) -> Result<Response, Refusal> {
        let form: LoginForm = parse(request.body())?;
        let person = [("user", Some(form.user.as_str())), ("from", Some(from))];
        let source = if self.logins.fetch_add(1, Ordering::Relaxed) < LOGINS_MAX {
            log_in(&form.user, &form.password).inspect_err(|problem| {
                self.log.event("login refused", &[person[0], person[1], ("why", Some(&problem.message))]);
                std::thread::sleep(FAILURE_PAUSE);
            })
        } else {
            Err(Problem::new("too many people are logging in; try again"))
        };
        self.logins.fetch_sub(1, Ordering::Relaxed);
        match source.and_then(|source| self.sessions.begin(&form.user, source, &self.shared)) {
            Ok(id) => {
                let roles = Rights::of(self.roles.as_ref(), Some(&form.user), &[]).names();
                self.log.event("login", &[person[0], person[1], ("roles", roles.as_deref())]);
                // Only views of this page, so that no link leads from the login to another site.
                let is_view =
                    ["/?", "/reader?", "/plan?", "/findings"].iter().any(|view| form.next.starts_with(view));
                let next = if is_view { format!(".{}", form.next) } else { "./".to_owned() };
                Ok(self.with_cookie(redirect(&next), &id, LIFETIME))
            }
            Err(problem) => {
                let view = views::login(&self.frame(None), &form.next, Some(&problem.message));
                Ok(self.html(StatusCode::UNAUTHORIZED, view))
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
        let has_tls = self.guard.has_tls || self.guard.proxy.as_ref().is_some_and(Proxy::has_tls);
        let secure = if has_tls { "; Secure" } else { "" };
        let cookie =
            format!("{}={id}; Max-Age={}; HttpOnly; SameSite=Lax{secure}", self.cookie, lifetime.as_secs());
        response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie).expect("it is ASCII"));
        response
    }

    pub(crate) fn html(&self, status: StatusCode, markup: Markup) -> Response {
        response(
            status,
            "text/html; charset=utf-8",
            (self.visible)(&markup.into_string()).into_owned().into(),
        )
    }
}
