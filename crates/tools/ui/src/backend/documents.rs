//! The documents of the commands, for programs. A document names what it lacks, so the errors beside it are left out.

use milepost_ops::documents::Groups;
use milepost_ops::documents::group_describe::GroupDescribe;
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::documents::positions::{Reader, Readers};
use milepost_ops::inspect::{self, describe, history, peek};
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::select::Selection;
use milepost_ops::{Error, doctor, forecast, recorded};
use milepost_positions::Effort;
use serde_json::{Value, json};

use super::setup::Subject;
use crate::{Document, Problem};

/// The most keys and values that the page keeps for one view.
const RECORDS_BYTES_MAX: usize = 32 << 20;

pub(super) fn of(subject: &Subject, document: &Document) -> Result<Value, Problem> {
    let (session, selection) = (&subject.session, Selection::one(&subject.name));
    Ok(match (document, &subject.address) {
        (Document::Describe, None) => {
            let mut groups = Vec::new();
            let described = describe::describe(
                session,
                &describe::Query { selection, ..describe::Query::default() },
                |group| {
                    groups.push(group);
                    Ok::<_, Error>(())
                },
            )?;
            json!(GroupDescribe(Groups::new(groups, &described.errors)))
        }
        (Document::Describe, Some(address)) => {
            let poll =
                Poller::new(&Pipeline::with(session, vec![address.clone()])?)?.poll(Effort::Thorough)?;
            let readers = poll.readers().map(|(system, reader)| Reader::new(system, reader)).collect();
            json!(Readers::new(&poll, readers))
        }
        (Document::History, None) => {
            let query = history::Query {
                group: Some(subject.name.clone()),
                since: None,
                limit: history::LIMIT,
                is_for_people: false,
            };
            json!(history::history(session, &query)?.0)
        }
        (Document::History, Some(address)) => {
            json!(recorded::readers::history(session, std::slice::from_ref(address), None, history::LIMIT)?)
        }
        (Document::Members, _) => json!(inspect::members(session, &selection)?.0),
        (Document::Forecast, _) => json!(forecast::of_group(session, &subject.name, None, &[])?.document),
        (Document::Peek(lane), _) => json!(records(subject, lane.as_deref())?),
        (Document::Doctor, _) => {
            let query = doctor::Query { selection, ..doctor::Query::default() };
            json!(doctor::examine(session, &query)?.document())
        }
    })
}

/// The records around the position, in one partition or in all.
pub(super) fn records(subject: &Subject, lane: Option<&str>) -> Result<GroupPeek, Problem> {
    let topic = lane.map(str::parse).transpose().map_err(Problem::new)?;
    let query = peek::Query {
        group: &subject.name,
        topics: topic.as_slice(),
        before: peek::BEFORE,
        after: peek::AFTER,
        is_for_people: false,
    };
    let document = peek::peek(&subject.session, &query)?.0;
    if document.size_bytes() > RECORDS_BYTES_MAX {
        return Err(Problem::new("the answer is too large for the page; use the command line"));
    }
    Ok(document)
}
