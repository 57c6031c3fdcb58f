//! A function for each path. A route reaches a reader only through [`Visit::reader`], which asks the person's
//! roles, and its records only through [`Visit::record_permit`].
//!
//! `/api/list` takes the same query parameters as the group list in the browser. If the web UI last read the
//! offsets more than ten seconds ago, the request waits up to a minute for fresh data.

mod acknowledgements;
mod changes;
mod records;
mod silences;

use std::sync::Arc;

use bytes::Bytes;
use hyper::{Method, Request, StatusCode};
use maud::Markup;
use milepost_positions::Address;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::board::Board;
use crate::collector::Collector;
use crate::listing::Listing;
use crate::model::{Key, WatchedCluster};
use crate::people::Act;
use crate::query::Query;
use crate::responses::{JSON, Refusal, Response, forbidden, json_text, not_found, parse, redirect, response};
use crate::site::Site;
use crate::views::detail::Detail;
use crate::views::{self, Frame, Link};
use crate::{Document, Problem, RecordPermit, findings};

/// A request of a person who has been let in.
pub(crate) struct Visit<'a> {
    pub(crate) site: &'a Site,
    pub(crate) collector: &'a Arc<Collector>,
    pub(crate) frame: Frame<'a>,
}

impl<'a> Visit<'a> {
    /// Answers a request by its method and path.
    pub(crate) fn route(&self, request: &Request<Bytes>) -> Result<Response, Refusal> {
        let query: Query = parse(request.uri().query().unwrap_or_default().as_bytes())?;
        let path = request.uri().path();
        match *request.method() {
            Method::GET | Method::HEAD => self.get(path, query),
            Method::POST => self.post(path, &query, request.body()),
            _ => Err(Refusal(StatusCode::METHOD_NOT_ALLOWED, "use GET or POST".to_owned())),
        }
    }

    fn get(&self, path: &str, query: Query) -> Result<Response, Refusal> {
        match path {
            "/" => {
                let boards = self.boards(&query)?;
                let frame = self.frame_now();
                let listing = self.listing(&boards, &query);
                let failing_webhooks = self.site.deliveries.failing();
                Ok(self.view(views::list::page(&frame, &boards, &listing, &query, &failing_webhooks)))
            }
            "/reader" => {
                let detail = self.detail(&query)?;
                // The links of the view name the cluster, even if the request has named it by its index or
                // not at all.
                let query = Query { cluster: Some(detail.key.cluster.clone()), ..query };
                Ok(self.view(views::reader::page(&self.frame_now(), &detail, &query)))
            }
            "/record" => records::record(self, &query),
            "/trace" => records::trace(self, &query),
            "/plan" => changes::plan(self, &query),
            "/operation" => changes::operation(self, &query),
            "/acknowledge" => acknowledgements::acknowledge(self, &query, None),
            "/findings" => silences::overview(self, &query),
            "/silence" => silences::begin(self, &query, None),
            "/login" => Ok(redirect("./")),
            api_path if api_path.starts_with("/api/") => {
                Ok(response(StatusCode::OK, JSON, self.api(api_path, &query)?))
            }
            _ => Err(not_found(path)),
        }
    }

    fn post(&self, path: &str, query: &Query, body: &[u8]) -> Result<Response, Refusal> {
        match path {
            "/plan" => {
                // The reader's name is in the URL of the form, because a browser would change its line ends
                // in a field.
                let key = self.reader(Act::Move, query)?;
                let form: Query = parse(body)?;
                Ok(redirect(&Query::for_change(&key, form.request()).link("plan")))
            }
            "/record" => records::open(self, query, body, "record"),
            "/trace" => records::open(self, query, body, "trace"),
            "/apply" => changes::apply(self, query, body),
            "/acknowledge" => acknowledgements::acknowledge(self, query, Some(&parse(body)?)),
            "/withdraw" => acknowledgements::withdraw(self, query),
            "/silence" => silences::begin(self, query, Some(parse(body)?)),
            "/unsilence" => silences::end(self, query, &parse(body)?),
            _ => Err(not_found(path)),
        }
    }

    /// Returns the link to the reader that a refused request names, if the person may look at that reader.
    pub(crate) fn way_back(&self, request: &Request<Bytes>) -> Option<Link> {
        // A silence has a pattern in place of a name.
        if request.uri().path() == "/silence" {
            return Some(Link { label: "Back to the findings".to_owned(), url: "findings".to_owned() });
        }
        let query: Query = parse(request.uri().query()?.as_bytes()).ok()?;
        let key = self.reader(Act::Look, &query).ok()?;
        let label = format!("Back to {}", views::words::name(&key.name));
        Some(Link { label, url: Query::for_reader(&key).link("reader") })
    }

    /// Whether the cluster sees the person's own login, and not that of the profile.
    pub(crate) fn has_own_login(&self) -> bool {
        !Arc::ptr_eq(self.collector, &self.site.shared)
    }

    fn view(&self, markup: Markup) -> Response {
        self.site.html(StatusCode::OK, markup)
    }

    /// Returns the frame with the present time, for a view that has waited for its values.
    fn frame_now(&self) -> Frame<'a> {
        Frame { now_ms: self.collector.clock.now().0, ..self.frame.clone() }
    }

    /// Returns the cluster that a request names, with its index. A request that names none means the first
    /// cluster.
    fn cluster(&self, query: &Query) -> Result<(usize, &WatchedCluster), Refusal> {
        let mut clusters = self.collector.clusters().enumerate();
        if let Some(name) = &query.cluster {
            let found = clusters.find(|(_, cluster)| cluster.name == *name);
            return found.ok_or_else(|| not_found(&format!("cluster={name}")));
        }

        let index = query.source.unwrap_or(0);
        clusters.nth(index).ok_or_else(|| not_found(&format!("source={index}")))
    }

    /// Returns the reader that a request names, if the person's roles allow this act on it.
    fn reader(&self, act: Act, query: &Query) -> Result<Key, Refusal> {
        let (source, cluster) = self.cluster(query)?;
        let Some(name) = &query.name else {
            return Err(Refusal(
                StatusCode::BAD_REQUEST,
                "the address names no reader; add name=NAME".to_owned(),
            ));
        };

        let name = if cluster.is_kafka() { name.clone() } else { canonical_path(name) };
        let key = Key { source, cluster: cluster.name.clone(), name };
        self.frame.rights.require(act, cluster, Some(&key.name)).map_err(forbidden)?;
        Ok(key)
    }

    /// Returns the permit for the records of the reader that a request names.
    fn record_permit(&self, query: &Query) -> Result<RecordPermit, Refusal> {
        let key = self.reader(Act::Look, query)?;
        let (_, cluster) = self.cluster(query)?;
        RecordPermit::new(&self.frame.rights, cluster, &key).map_err(forbidden)
    }

    /// Returns the JSON for a path below `/api/`.
    fn api(&self, path: &str, query: &Query) -> Result<Bytes, Refusal> {
        match path {
            "/api/list" => Ok(json_text(&self.list_document(query)?)),
            "/api/findings" => Ok(json_text(&silences::document(self, query)?)),
            "/api/plan" => {
                let (_, change, _) = changes::plan_change(self, query, false)?;
                Ok(json_text(&change))
            }
            "/api/describe" => self.reader_document(Document::Describe, query),
            "/api/members" => self.reader_document(Document::Members, query),
            "/api/history" => self.reader_document(Document::History, query),
            "/api/forecast" => self.reader_document(Document::Forecast, query),
            "/api/peek" => records::document(self, query),
            "/api/doctor" => self.reader_document(Document::Doctor, query),
            _ => Err(not_found(path)),
        }
    }

    /// Returns a command's document about the reader that the request names, if the person may look at it.
    fn reader_document(&self, document: Document, query: &Query) -> Result<Bytes, Refusal> {
        let key = self.reader(Act::Look, query)?;
        let seen = self.collector.document(&key, document)?;

        // After a failed refresh, a program gets the error, and not an older document.
        if let Some(problem) = seen.problem {
            return Err(problem.into());
        }
        match seen.value {
            Some(value) => Ok(Bytes::clone(&value)),
            None => Err(Problem::new("the cluster has not answered yet; try again").into()),
        }
    }

    /// Fails if a poll's problem is that the cluster refuses the person's own login. What they have read
    /// before is then no longer shown.
    fn check_login(&self, poll_problem: Option<&Problem>) -> Result<(), Problem> {
        match poll_problem {
            Some(problem) if problem.is_denied() && self.has_own_login() => Err(problem.clone()),
            _ => Ok(()),
        }
    }

    /// Returns the boards of all clusters. A query that names an unknown cluster is refused.
    fn boards(&self, query: &Query) -> Result<Vec<Board>, Refusal> {
        if query.cluster.is_some() {
            self.cluster(query)?;
        }

        let boards = self.collector.boards();
        for board in &boards {
            self.check_login(board.poll.problem.as_ref())?;
        }
        Ok(boards)
    }

    fn listing<'b>(&self, boards: &'b [Board], query: &Query) -> Listing<'b> {
        Listing::new(boards, &self.collector.index(boards), query, &self.frame.rights)
    }

    /// Returns the list as JSON.
    fn list_document(&self, query: &Query) -> Result<Value, Refusal> {
        self.collector.replace_stale();
        let boards = self.boards(query)?;
        let listing = self.listing(&boards, query);

        let mut sources = Vec::new();
        for board in &boards {
            let WatchedCluster { name, address, system, .. } = &board.cluster;
            let read_ms = board.poll.value.is_some().then_some(board.poll.time_ms);
            let mut errors = Vec::new();
            if let Some(problem) = &board.poll.problem {
                errors.push(problem.message.as_str());
            }
            errors.extend(self.frame.poll_gaps(board));
            sources.push(json!({ "name": name, "address": address, "system": system, "read_ms": read_ms, "errors": errors }));
        }
        Ok(
            json!({ "version": 1, "sources": sources, "matching": listing.matching, "page": listing.page, "readers": listing.lines }),
        )
    }

    /// Reads all that the view of a reader shows.
    fn detail(&self, query: &Query) -> Result<Detail, Refusal> {
        let key = self.reader(Act::Look, query)?;
        let (_, cluster) = self.cluster(query)?;

        // The story and the poll are both started before the first wait, so that they are read at the same
        // time.
        let pending_poll = self.collector.refresh_poll(key.source);
        let incident_ms = self.collector.incident_start_ms(&key).map_or(0, |ms| self.frame.now_ms - ms);
        let period =
            query.period(incident_ms).map_err(|why| Refusal(StatusCode::BAD_REQUEST, why.to_owned()))?;
        let pending_story = self.collector.story(&key, period)?;
        let poll = pending_poll.get();
        self.check_login(poll.problem.as_ref())?;
        let story = pending_story.get();
        let has_no_story = story.value.is_none() && story.problem.is_some();
        let polled_story = has_no_story.then(|| self.collector.source.polled_story(&key, period));

        let check = story.value.as_ref().map(|story| &story.check);
        let marks = self.collector.source.marks();
        let findings = findings::merge_for_reader(
            cluster,
            &key.name,
            &poll,
            check,
            &marks,
            self.collector.clock.now().0,
        );

        let mut detail = Detail {
            key,
            cluster: cluster.clone(),
            poll,
            period,
            story,
            polled_story,
            findings,
            records: None,
        };

        // Only Kafka shows records without a change to the reader.
        if cluster.is_kafka()
            && let Ok(permit) = self.record_permit(query)
            && let Some(lane) = detail.lane_for_records(query)
        {
            detail.records = Some((self.collector.records(&permit, lane.clone())?, lane));
        }
        Ok(detail)
    }
}

/// Spells the path of a reader as the list does. Escapes and further slashes give a path many spellings, and
/// the patterns of roles must always see the same one.
fn canonical_path(path: &str) -> String {
    let parts: Vec<_> = path
        .split('/')
        .filter(|part| !part.is_empty())
        .map(|part| Address::encoded(&percent_decode_str(part).decode_utf8_lossy()))
        .collect();
    parts.join("/")
}
