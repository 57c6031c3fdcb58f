//! Lets a request in: it answers the probes, asks the guard, finds out who the person is, and passes the
//! request on to the routes.
//!
//! The *probes* are `/livez` and `/readyz`. The *guard* refuses requests that another site makes a browser
//! send. A [`Frame`] has what every view shows around its content, such as the person's name. A [`Collector`]
//! caches what one login of the cluster has read.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{AUTHORIZATION, COOKIE, HeaderValue, SET_COOKIE};
use hyper::{Method, Request, StatusCode};
use milepost_metrics::Health;
use serde::Deserialize;
use serde_json::json;

use crate::collector::Collector;
use crate::people::{Lack, Rights, SESSION_LIFETIME, is_same_secret};
use crate::responses::{Refusal, Response, as_json, forbidden, not_found, parse, redirect, response, text};
use crate::routes::Visit;
use crate::site::Site;
use crate::views::{self, Frame, Link};
use crate::{Access, Backend, LogIn, Problem, Proxy, metrics};

/// The path, the content type and the content of each static file.
const ASSETS: [(&str, &str, &str); 4] = [
    ("/page.css", "text/css; charset=utf-8", include_str!("../assets/page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("../assets/page.js")),
    ("/charts.js", "text/javascript; charset=utf-8", include_str!("../assets/charts.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];
/// The most logins at a time, and the pause after a failed one. Together they limit guesses to eight a
/// second.
const LOGINS_MAX: usize = 4;
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
/// The parameter of a URL that has the token.
const TOKEN_PARAMETER: &str = "token";
/// How long a browser keeps the token. The token itself ends with the process.
const TOKEN_COOKIE_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// The views to which a login may lead.
const VIEWS: [&str; 7] = ["/?", "/reader?", "/record?", "/trace?", "/plan?", "/operation?", "/findings"];

#[derive(Deserialize)]
struct LoginForm {
    user: String,
    password: String,
    /// The view that the person wanted to open.
    #[serde(default)]
    next: String,
}

impl Site {
    /// Answers any request. `peer` is the address from which it comes.
    pub(crate) fn answer(&self, request: &Request<Bytes>, peer: IpAddr) -> Response {
        let path = request.uri().path();

        // The probes come before the guard, because they send any host name. Their answers tell nothing about
        // groups.
        match path {
            "/livez" => return text(StatusCode::OK, "alive"),
            "/readyz" => return self.readiness(),
            _ => {}
        }
        if let Err(why) = self.guard.check(request.method(), request.headers()) {
            return text(StatusCode::FORBIDDEN, &why);
        }

        // The static files need no login, because the form of the login uses them.
        if let Some((_, content_type, content)) = ASSETS.iter().find(|(asset_path, ..)| *asset_path == path) {
            return response(StatusCode::OK, content_type, Bytes::from_static(content.as_bytes()));
        }

        self.plans.expire();
        self.identify_and_answer(request, peer)
    }

    /// Finds out who has sent the request, and answers it with that person's rights. It also handles logins
    /// and logouts.
    fn identify_and_answer(&self, request: &Request<Bytes>, peer: IpAddr) -> Response {
        let path = request.uri().path();
        let is_post = request.method() == Method::POST;
        let from = peer.to_string();
        let session_id = self.session_id(request);
        let session = session_id.and_then(|id| self.sessions.find(id));

        let mut user = None;
        let mut user_groups = Vec::new();
        let mut collector = &self.shared;
        let mut lack = None;
        match &self.access {
            Access::Open => {}
            Access::Token(token) => {
                if let Some(response) = self.keep_token_in_cookie(request, token) {
                    return response;
                }
                if !self.has_token(request, token) {
                    lack = Some(Lack::Token);
                }
            }
            Access::SignOn(sign_on) => match sign_on.person(peer, request.headers()) {
                Ok(person) => {
                    user = Some(person.name);
                    user_groups = person.groups;
                }
                Err(why) => {
                    self.log.event("login refused", &[("from", Some(&from)), ("why", Some(&why))]);
                    return text(StatusCode::FORBIDDEN, &why);
                }
            },
            Access::Login(log_in) => {
                if path == "/login" && is_post {
                    let answer = self.log_in(log_in, request, &from);
                    return answer
                        .unwrap_or_else(|refusal| self.refuse(request, &self.frame(None), refusal, None));
                }
                let Some(session) = &session else { return self.ask_for_login(request) };
                user = Some(session.user.as_str());
                collector = &session.collector;
            }
        }

        // Only the cluster's own ACLs can stand in for roles.
        let has_own_login = !Arc::ptr_eq(collector, &self.shared);
        if user.is_some() && !has_own_login && self.roles.is_none() {
            lack = Some(Lack::Roles);
        }
        let mut rights = Rights::new(self.roles.as_ref(), user, &user_groups);
        rights.lack = lack;
        if let (Access::SignOn(sign_on), Some(name)) = (&self.access, user) {
            let roles = rights.role_names();
            let is_login = sign_on.note_request(name, roles.as_deref());
            if is_login {
                self.log
                    .event("login", &[("user", user), ("from", Some(&from)), ("roles", roles.as_deref())]);
            }
        }

        if path == "/logout" && is_post {
            if let Some(id) = session_id {
                self.sessions.end(id);
            }
            if session.is_some() {
                self.log.event("logout", &[("user", user)]);
            }
            return self.with_cookie(redirect("./"), "", Duration::ZERO);
        }
        // The cluster never hears of an acknowledgement or a silence, so its ACLs cannot allow one.
        let may_mark = !has_own_login || self.roles.is_some();
        self.route(request, collector, Frame { rights, may_mark, ..self.frame(user) })
    }

    /// Answers a view whose URL has a token: the browser gets it as a cookie, and goes to the same view
    /// without it, so that a copied link gives nothing away.
    fn keep_token_in_cookie(&self, request: &Request<Bytes>, token: &str) -> Option<Response> {
        let path = request.uri().path();
        if request.method() != Method::GET || path.rfind('/') != Some(0) {
            return None;
        }
        let mut parameters = parameters(request);
        let (_, sent) = parameters.extract_if(.., |(name, _)| name == TOKEN_PARAMETER).last()?;

        if !is_same_secret(sent.trim(), token) {
            let mut frame = self.frame(None);
            frame.rights.lack = Some(Lack::Token);
            let why = "this is not the token of this web UI, which makes a new one at each start";
            return Some(self.refuse(request, &frame, forbidden(why), None));
        }
        let rest = serde_urlencoded::to_string(parameters).expect("it has only text");
        let link = if rest.is_empty() { format!(".{path}") } else { format!(".{path}?{rest}") };
        Some(self.with_cookie(redirect(&link), token, TOKEN_COOKIE_LIFETIME))
    }

    /// Whether the request has the token in its cookie, its URL or its header `Authorization`.
    fn has_token(&self, request: &Request<Bytes>, token: &str) -> bool {
        let parameters = parameters(request);
        let in_url =
            parameters.iter().find(|(name, _)| name == TOKEN_PARAMETER).map(|(_, sent)| sent.as_str());
        let authorization = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let in_header = authorization.and_then(|value| value.strip_prefix("Bearer "));
        [self.session_id(request), in_url, in_header]
            .into_iter()
            .flatten()
            .any(|sent| is_same_secret(sent, token))
    }

    /// Passes the request of a person who has been let in to its route, and turns a refusal into a response.
    fn route(&self, request: &Request<Bytes>, collector: &Arc<Collector>, frame: Frame<'_>) -> Response {
        let visit = Visit { site: self, collector, frame };
        let Refusal(mut status, why) = match visit.route(request) {
            Ok(response) => return response,
            Err(refusal) => refusal,
        };

        if status == StatusCode::UNAUTHORIZED {
            if visit.has_own_login() {
                // The cluster no longer accepts the person's password.
                self.sessions.end_all(collector);
            } else {
                // The cluster has refused the login of the profile, so a new login of the person would not
                // help.
                status = StatusCode::BAD_GATEWAY;
            }
        } else if status == StatusCode::FORBIDDEN {
            let path = request.uri().path();
            self.log
                .event("refused", &[("user", visit.frame.user), ("path", Some(path)), ("why", Some(&why))]);
        }
        self.refuse(request, &visit.frame, Refusal(status, why), visit.way_back(request).as_ref())
    }

    /// Answers `/readyz`. A page that polls only for its visitors has nothing to wait for.
    fn readiness(&self) -> Response {
        if self.is_watching
            && let Health::Bad(why) = metrics::readiness(&self.shared)
        {
            return text(StatusCode::SERVICE_UNAVAILABLE, &why);
        }
        text(StatusCode::OK, "ready")
    }

    /// Returns a frame that does not have the person's roles yet.
    fn frame<'a>(&'a self, user: Option<&'a str>) -> Frame<'a> {
        Frame {
            user,
            rights: Rights::default(),
            has_session: matches!(self.access, Access::Login(_)),
            allows_changes: self.allows_changes,
            may_mark: false,
            interval: self.shared.interval,
            now_ms: self.shared.clock.now().0,
        }
    }

    /// Answers a request without a session on a page that needs one.
    fn ask_for_login(&self, request: &Request<Bytes>) -> Response {
        let path = request.uri().path();

        // The form of the login has relative URLs, so it works only for paths at the top. Programs get an
        // error in JSON instead.
        let is_at_top = path.rfind('/') == Some(0);
        let refusal = if is_at_top || path.starts_with("/api/") {
            Refusal(StatusCode::UNAUTHORIZED, "log in first".to_owned())
        } else {
            not_found(path)
        };
        self.refuse(request, &self.frame(None), refusal, None)
    }

    /// Shows a refusal: as JSON for programs, as the form of the login if a login would help, and otherwise
    /// as a page with the reason and the way on.
    fn refuse(
        &self,
        request: &Request<Bytes>,
        frame: &Frame<'_>,
        Refusal(status, why): Refusal,
        way_on: Option<&Link>,
    ) -> Response {
        if request.uri().path().starts_with("/api/") {
            return as_json(status, &json!({ "error": why }));
        }
        if status != StatusCode::UNAUTHORIZED {
            return self.html(status, views::refusal(frame, &why, way_on));
        }

        // The login ends with a redirect, which can repeat only a GET.
        let next = match request.uri().path_and_query() {
            Some(view) if request.method() == Method::GET => view.as_str(),
            _ => "/",
        };
        self.html(status, views::login(&self.frame(None), next, None))
    }

    /// Answers the form of the login. A person who is accepted gets the cookie of a new session.
    fn log_in(&self, log_in: &LogIn, request: &Request<Bytes>, from: &str) -> Result<Response, Refusal> {
        let form: LoginForm = parse(request.body())?;
        let source = self.check_password(log_in, &form, from);
        let session_id = match source.and_then(|source| self.sessions.begin(&form.user, source, &self.shared))
        {
            Ok(id) => id,
            Err(problem) => {
                let view = views::login(&self.frame(None), &form.next, Some(&problem.message));
                return Ok(self.html(StatusCode::UNAUTHORIZED, view));
            }
        };

        let roles = Rights::new(self.roles.as_ref(), Some(&form.user), &[]).role_names();
        self.log
            .event("login", &[("user", Some(&form.user)), ("from", Some(from)), ("roles", roles.as_deref())]);

        // Only a view of this page may follow, so that no link leads through the login to another site.
        let is_view = VIEWS.iter().any(|view| form.next.starts_with(view));
        let next = if is_view { format!(".{}", form.next) } else { "./".to_owned() };
        Ok(self.with_cookie(redirect(&next), &session_id, SESSION_LIFETIME))
    }

    /// Calls `log_in`, and limits the rate at which passwords can be guessed.
    fn check_password(
        &self,
        log_in: &LogIn,
        form: &LoginForm,
        from: &str,
    ) -> Result<Arc<dyn Backend>, Problem> {
        let other_logins = self.running_logins.fetch_add(1, Ordering::Relaxed);
        if other_logins >= LOGINS_MAX {
            self.running_logins.fetch_sub(1, Ordering::Relaxed);
            return Err(Problem::new("too many people are logging in; try again"));
        }

        let result = log_in(&form.user, &form.password);
        if let Err(problem) = &result {
            let why = problem.message.as_str();
            self.log.event(
                "login refused",
                &[("user", Some(&form.user)), ("from", Some(from)), ("why", Some(why))],
            );
            // The attempt counts as running during this pause.
            std::thread::sleep(FAILURE_PAUSE);
        }
        self.running_logins.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// Returns the value of this page's cookie.
    fn session_id<'a>(&self, request: &'a Request<Bytes>) -> Option<&'a str> {
        let headers = request.headers().get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies = headers.flat_map(|header| header.split(';'));
        cookies.find_map(|cookie| cookie.trim().strip_prefix(&self.cookie_name)?.strip_prefix('='))
    }

    /// Adds the cookie with a session or the token to a response. A lifetime of zero deletes the cookie.
    fn with_cookie(&self, mut response: Response, id: &str, lifetime: Duration) -> Response {
        let has_tls = self.guard.has_tls || self.guard.proxy.as_ref().is_some_and(Proxy::has_tls);
        let secure = if has_tls { "; Secure" } else { "" };

        // `Lax` lets a shared link open without another login. The guard refuses all other requests from
        // other sites.
        let cookie = format!(
            "{}={id}; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
            self.cookie_name,
            lifetime.as_secs()
        );
        response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie).expect("it is ASCII"));
        response
    }
}

/// Returns the names and values in the query of a request.
fn parameters(request: &Request<Bytes>) -> Vec<(String, String)> {
    serde_urlencoded::from_str(request.uri().query().unwrap_or_default()).expect("any text is a form")
}
