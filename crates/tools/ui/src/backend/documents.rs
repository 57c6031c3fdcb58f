//! The JSON documents of the commands, for programs. A document names what it lacks, so the errors that `ops`
//! returns beside it are dropped.

use bytes::Bytes;
use milepost_ops::documents::Groups;
use milepost_ops::documents::group_describe::GroupDescribe;
use milepost_ops::documents::positions::{Reader, Readers};
use milepost_ops::inspect::{self, describe, history};
use milepost_ops::pipeline::{Pipeline, Poller};
use milepost_ops::select::Selection;
use milepost_ops::{Error, doctor, forecast, recorded};
use milepost_positions::{Address, Effort};

use super::setup::Subject;
use crate::responses::json_text;
use crate::{Document, Problem};

/// Returns what a command prints about the reader with `--format json`.
pub(super) fn read(subject: &Subject, document: &Document) -> Result<Bytes, Problem> {
    let session = &subject.session;
    let selection = Selection::named(&subject.name);

    // A subject without an address is a Kafka group.
    match (document, &subject.address) {
        (Document::Describe, None) => describe_group(subject),
        (Document::Describe, Some(address)) => describe_reader(subject, address),
        (Document::History, None) => {
            let query = history::Query {
                group: Some(subject.name.clone()),
                since: None,
                limit: history::LIMIT,
                is_for_people: false,
                has_rebalances: false,
            };
            let (history, _) = history::history(session, &query)?;
            Ok(json_text(&history))
        }
        (Document::History, Some(address)) => {
            let history =
                recorded::readers::history(session, std::slice::from_ref(address), None, history::LIMIT)?;
            Ok(json_text(&history))
        }
        (Document::Members, _) => {
            let (members, _) = inspect::members(session, &selection)?;
            Ok(json_text(&members))
        }
        (Document::Forecast, _) => {
            let forecast = forecast::for_group(session, &subject.name, None, &[])?;
            Ok(json_text(&forecast.document))
        }
        (Document::Doctor, _) => {
            let query = doctor::Query { selection, ..doctor::Query::default() };
            Ok(json_text(&doctor::examine(session, &query)?.document()))
        }
    }
}

fn describe_group(subject: &Subject) -> Result<Bytes, Problem> {
    let query = describe::Query { selection: Selection::named(&subject.name), ..describe::Query::default() };
    let mut groups = Vec::new();
    let described = describe::describe(&subject.session, &query, |group| {
        groups.push(group);
        Ok::<_, Error>(())
    })?;
    Ok(json_text(&GroupDescribe(Groups::new(groups, &described.errors))))
}

fn describe_reader(subject: &Subject, address: &Address) -> Result<Bytes, Problem> {
    let pipeline = Pipeline::with(&subject.session, vec![address.clone()])?;
    let poll = Poller::new(&pipeline)?.poll(Effort::Thorough)?;
    let readers = poll.readers().map(|(system, reader)| Reader::new(system, reader)).collect();
    Ok(json_text(&Readers::new(&poll, readers)))
}
