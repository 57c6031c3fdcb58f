//! A function for each path. A route reaches a reader only through [`Visit::reader`], which asks the person's roles.

mod changes;
mod silences;

use std::sync::Arc;

use bytes::Bytes;
use hyper::{Method, Request, StatusCode};
use maud::Markup;
use milepost_doctor::over_time::STUCK;
use milepost_positions::Address;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::collector::{Board, Collector};
use crate::listing::Listing;
use crate::model::{Key, Place};
use crate::people::Act;
use crate::query::Query;
use crate::responses::{Refusal, Response, as_json, not_found, parse, redirect};
use crate::site::Site;
use crate::views::reader::Detail;
use crate::views::{self, Frame};
use crate::{Document, Problem, findings, now_ms};

/// A request of a person who has been let in.
pub(crate) struct Visit<'a> {
    pub(crate) site: &'a Site,
    pub(crate) collector: &'a Arc<Collector>,
    pub(crate) frame: Frame<'a>,
}

impl<'a> Visit<'a> {
    pub(crate) fn route(&self, request: &Request<Bytes>) -> Result<Response, Refusal> {
        let query: Query = parse(request.uri().query().unwrap_or_default().as_bytes())?;
        let is_post = match *request.method() {
            Method::GET | Method::HEAD => false,
            Method::POST => true,
            _ => return Err(Refusal(StatusCode::METHOD_NOT_ALLOWED, "use GET or POST".to_owned())),
        };
        match (is_post, request.uri().path()) {
            (false, "/") => {
                let boards = self.boards(&query)?;
                let (frame, listing) = (self.frame_now(), self.listing(&boards, &query));
                let failing = self.site.deliveries.failing();
                Ok(self.view(views::list::page(&frame, &boards, &listing, &query, &failing)))
            }
            (false, "/reader") => {
                let detail = self.detail(&query)?;
                let query = Query { cluster: Some(detail.key.cluster.clone()), ..query };
                Ok(self.view(views::reader::page(&self.frame_now(), &detail, &query)))
            }
            (false, "/plan") => changes::plan(self, &query),
            // The name stays in the address of the form, because a browser would change its line ends in a field.
            (true, "/plan") => {
                let (key, asked) =
                    (self.reader(Act::Move, &query)?, parse::<Query>(request.body())?.request());
                Ok(redirect(&Query::of_request(&key, asked).link("plan")))
            }
            (true, "/apply") => changes::apply(self, &parse(request.body())?),
            (false, "/acknowledge") => changes::acknowledge(self, &query, None),
            (true, "/acknowledge") => changes::acknowledge(self, &query, Some(&parse(request.body())?)),
            (true, "/withdraw") => changes::withdraw(self, &query),
            (false, "/findings") => silences::overview(self, &query),
            (false, "/silence") => silences::begin(self, &query, None),
            (true, "/silence") => silences::begin(self, &query, Some(parse(request.body())?)),
            (true, "/unsilence") => silences::end(self, &query, &parse(request.body())?),
            (false, "/login") => Ok(redirect("./")),
            (false, path) if path.starts_with("/api/") => {
                Ok(as_json(StatusCode::OK, &self.api(path, &query)?))
            }
            (_, path) => Err(not_found(path)),
        }
    }

    /// Whether the cluster sees the person's own login.
    pub(crate) fn has_own_login(&self) -> bool {
        !Arc::ptr_eq(self.collector, &self.site.shared)
    }

    fn view(&self, markup: Markup) -> Response {
        self.site.html(StatusCode::OK, markup)
    }

    /// After a wait for values.
    fn frame_now(&self) -> Frame<'a> {
        Frame { now_ms: now_ms(), ..self.frame.clone() }
    }

    fn place(&self, query: &Query) -> Result<(usize, &Place), Refusal> {
        let (mut places, index) = (self.collector.places().enumerate(), query.source.unwrap_or(0));
        match &query.cluster {
            Some(name) => places
                .find(|(_, place)| place.name == *name)
                .ok_or_else(|| not_found(&format!("cluster={name}"))),
            None => places.nth(index).ok_or_else(|| not_found(&format!("source={index}"))),
        }
    }

    /// The reader that a request names, if the person may do this with it.
    fn reader(&self, act: Act, query: &Query) -> Result<Key, Refusal> {
        let (source, place) = self.place(query)?;
        let name = query.name.as_deref().ok_or_else(|| {
            Refusal(StatusCode::BAD_REQUEST, "the address names no reader; add name=NAME".to_owned())
        })?;
        // A path has many spellings, and patterns must see the one that the list has.
        let parts = name.split('/').filter(|part| !part.is_empty());
        let parts = parts.map(|part| Address::encoded(&percent_decode_str(part).decode_utf8_lossy()));
        let name = if place.is_kafka() { name.to_owned() } else { parts.collect::<Vec<_>>().join("/") };
        let key = Key { source, cluster: place.name.clone(), name };
        self.allow(act, place, Some(&key))?;
        Ok(key)
    }

    /// The reader of a plan. That of a skip shows the record.
    fn mover(&self, query: &Query) -> Result<Key, Refusal> {
        if query.request().skip.is_some() {
            self.reader(Act::SeeRecords, query)?;
        }
        self.reader(Act::Move, query)
    }

    fn allow(&self, act: Act, place: &Place, key: Option<&Key>) -> Result<(), Refusal> {
        let name = key.map(|key| key.name.as_str());
        // A shorter path stands for all readers below it.
        let one = name.filter(|name| place.is_kafka() || name.split('/').count() >= place.depth);
        if self.frame.rights.allows(act, &place.name, one) {
            return Ok(());
        }
        let what = match act {
            Act::Look => "look at",
            Act::SeeRecords => "see the records of",
            Act::Move => "change",
        };
        let whom = name.map_or_else(|| "all readers".to_owned(), |name| format!("{name:?}"));
        let why =
            format!("no role lets you {what} {whom} in {}; ask the owner of this page for one", place.name);
        Err(Refusal(StatusCode::FORBIDDEN, why))
    }

    fn api(&self, path: &str, query: &Query) -> Result<Value, Refusal> {
        let (act, document) = match path {
            "/api/list" => {
                self.collector.replace_stale();
                return Ok(self.list_document(&self.boards(query)?, query));
            }
            "/api/findings" => return silences::document(self, query),
            "/api/plan" => {
                let key = self.mover(query)?;
                let reach = self.frame.rights.reach(&key.cluster, self.collector.places());
                return Ok(json!(self.collector.source.plan(&key, &query.request(), reach, false).0));
            }
            "/api/describe" => (Act::Look, Document::Describe),
            "/api/members" => (Act::Look, Document::Members),
            "/api/history" => (Act::Look, Document::History),
            "/api/forecast" => (Act::Look, Document::Forecast),
            "/api/peek" => (Act::SeeRecords, Document::Peek(query.lane.clone())),
            "/api/doctor" => (Act::Look, Document::Doctor),
            _ => return Err(not_found(path)),
        };
        let seen = self.collector.document(&self.reader(act, query)?, document)?;
        match (seen.problem, seen.value) {
            (Some(problem), _) => Err(problem.into()),
            (None, Some(value)) => Ok(Value::clone(&value)),
            (None, None) => Err(Problem::new("the cluster has not answered yet; try again").into()),
        }
    }

    /// What somebody has read is no longer shown once the cluster refuses their login.
    fn check_login(&self, problem: Option<&Problem>) -> Result<(), Problem> {
        let denied = problem.filter(|problem| problem.is_denied && self.has_own_login());
        denied.map_or(Ok(()), |problem| Err(problem.clone()))
    }

    fn boards(&self, query: &Query) -> Result<Vec<Board>, Refusal> {
        if query.cluster.is_some() {
            self.place(query)?;
        }
        let boards = self.collector.boards();
        boards.iter().try_for_each(|board| self.check_login(board.poll.problem.as_ref()))?;
        Ok(boards)
    }

    fn listing<'b>(&self, boards: &'b [Board], query: &Query) -> Listing<'b> {
        Listing::new(boards, &self.collector.index(boards), query, &self.frame.rights)
    }

    fn list_document(&self, boards: &[Board], query: &Query) -> Value {
        let listing = self.listing(boards, query);
        let source = |board: &Board| {
            let Place { name, address, system, .. } = &board.place;
            let failed = board.poll.problem.iter().map(|problem| problem.message.as_str());
            let errors: Vec<&str> = failed.chain(self.frame.partial(board)).collect();
            let read_ms = board.poll.value.as_ref().map(|_| board.poll.time_ms);
            json!({ "name": name, "address": address, "system": system, "read_ms": read_ms, "errors": errors })
        };
        let sources: Vec<Value> = boards.iter().map(source).collect();
        json!({ "version": 1, "sources": sources, "matching": listing.matching, "page": listing.page, "readers": listing.lines })
    }

    fn detail(&self, query: &Query) -> Result<Detail, Refusal> {
        let (key, place) = (self.reader(Act::Look, query)?, self.place(query)?.1.clone());
        let story = self.collector.story(&key, query.span.unwrap_or_default().ms())?;
        let poll = self.collector.refresh_poll(key.source).get();
        self.check_login(poll.problem.as_ref())?;
        let row = poll.value.iter().flat_map(|poll| &poll.rows).find(|row| row.name == key.name);
        // Only Kafka shows records without a change to the reader.
        let has_records = place.is_kafka() && self.allow(Act::SeeRecords, &place, Some(&key)).is_ok();
        let lanes = row
            .filter(|_| has_records)
            .map(|row| views::lanes::chosen(&place, row, query))
            .unwrap_or_default();
        let story = story.get();
        let checked = story.value.as_ref().map_or(&[][..], |story| &story.check.findings);
        let findings =
            findings::of_reader(&place, &key.name, &poll, checked, &self.collector.source.marks(), now_ms());

        let stuck = findings
            .iter()
            .find(|finding| finding.rule == STUCK.id)
            .and_then(|finding| finding.lane.as_ref());
        let wanted = query.lane.as_ref().or(stuck);
        let lane = lanes
            .into_iter()
            .filter(|lane| lane.position.is_some())
            .min_by_key(|lane| wanted != Some(&lane.name));
        let records = match lane.map(|lane| lane.name.clone()) {
            Some(lane) => Some((self.collector.records(&key, lane.clone())?, lane)),
            None => None,
        };
        Ok(Detail { key, place, poll, story, findings, records })
    }
}
