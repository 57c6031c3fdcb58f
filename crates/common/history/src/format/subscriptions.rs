//! Subscriptions are notes among the events, with a notation of their own. The group is the name of the
//! entry, and the topics reach to the end of the body.

use milepost_model::Timestamp;

use super::bytes::{Input, put_bytes, put_signed};
use super::{Entry, FormatError};
use crate::subscription::{Subscription, Topics};

const NOTATION: u8 = 5;

pub(crate) fn encode(subscription: &Subscription, out: &mut Vec<u8>) {
    out.push(NOTATION);
    put_signed(out, subscription.time.0);
    for topic in &subscription.topics {
        put_bytes(out, topic.as_bytes());
    }
}

/// Returns `None` if the note has another notation.
pub(crate) fn decode(note: Entry<'_>) -> Result<Option<Subscription>, FormatError> {
    let [NOTATION, body @ ..] = note.body else { return Ok(None) };
    let input = &mut Input(body);
    let time = Timestamp(input.signed()?);
    let mut topics = Topics::new();
    while !input.is_empty() {
        topics.insert(input.text()?.into());
    }
    Ok(Some(Subscription { group: note.name.into(), time, topics }))
}
