//! One change of a group's offset in one partition.

use milepost_model::Offset;

use crate::event::{Event, EventKind, Move, is_tool};

/// Who has made a step. From [`Author::Tool`] on, each is less likely to have skipped records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Author {
    /// The broker, by an expiry, by retention, or with the deletion of a topic.
    Broker,
    /// A command of milepost.
    Us,
    /// Another tool.
    Tool,
    /// Probably another tool, because the step would be unusual for the group's consumers.
    LikelyTool,
    /// Nothing tells a tool from a consumer.
    Unknown,
    /// Unknown too, but the commit is like a consumer's. Only some tools commit in that way.
    LikelyConsumer,
    /// A consumer of the group, or a mirror that commits for one.
    Consumer,
}

impl Author {
    /// Whether this is milepost or, at least probably, another tool.
    #[must_use]
    pub fn is_tool(self) -> bool {
        matches!(self, Self::Us | Self::Tool | Self::LikelyTool)
    }
}

/// A change of the offset that is not known to be ordinary progress.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The event or the stop.
    pub event: &'a Event,
    /// What the history has stored about the partition.
    pub moved: &'a Move,
    /// The offset before, if the group had one and it is known.
    pub from: Option<Offset>,
    /// The offset with which the group went on. After a removal, that is its next commit, if there is one.
    pub to: Option<Offset>,
    /// Who has made the step.
    pub by: Author,
    /// Whether this is the advance around a polled stop, which is not among the events of a history.
    pub is_stop: bool,
    /// Whether the step only goes back from an offset that the consumers could not use, or did not take.
    pub is_fallback: bool,
    /// Whether the committer may have read a part of the offsets, although it was not given all.
    pub(super) may_have_read_part: bool,
    /// Whether the author is unknown, but the step is usual for the group's consumers.
    pub(super) is_usual: bool,
    /// Whether any event so far shows members. Kafka forgets them when a group is deleted or expires.
    pub(super) had_members: bool,
    pub(super) log_end: Option<Offset>,
}

impl<'a> Step<'a> {
    pub(super) fn new(event: &'a Event, moved: &'a Move, is_stop: bool) -> Self {
        let from = moved.offset_before();
        // Retention does not change the committed offset.
        let stays = event.kind == EventKind::Overtaken && moved.resumed.is_none();
        let to = if stays { from } else { moved.next_position().map(|next| next.offset) };
        Self {
            event,
            moved,
            from,
            to,
            by: Author::Unknown,
            is_stop,
            is_fallback: false,
            may_have_read_part: false,
            is_usual: false,
            had_members: false,
            log_end: None,
        }
    }

    /// Whether the group went on at a higher offset.
    #[must_use]
    pub fn is_forward(&self) -> bool {
        self.from.zip(self.to).is_some_and(|(from, to)| from < to)
    }

    /// Whether no consumer could use the offset before. Without a topic id, one beyond the end of the log may
    /// have been valid in an earlier topic.
    #[must_use]
    pub fn leaves_invalid_offset(&self) -> bool {
        let Some(before) = &self.moved.before else { return false };
        let is_beyond_end = self.log_end.is_some_and(|end| end < before.offset);
        before.offset < Offset::ZERO || (is_beyond_end && before.topic_id.is_some())
    }

    /// Whether an offset may have expired in a log that has never had a record.
    #[must_use]
    pub fn is_idle_expiry(&self) -> bool {
        let may_be_expiry = matches!(self.event.kind, EventKind::Expiry | EventKind::Removal);
        may_be_expiry && self.by != Author::Us && self.from == Some(Offset::ZERO) && self.log_end == self.from
    }

    pub(super) fn has_tool_client(&self) -> bool {
        self.event.actor.as_ref().is_some_and(|actor| is_tool(&actor.client_id))
    }

    /// Whether a consumer has left offsets out. A tool's reset looks alike if it ends among fetched records.
    pub(super) fn is_seek(&self) -> bool {
        self.moved.is_jump() && !self.has_tool_client()
    }

    /// Whether the group comes back from beyond the end of its log, where no consumer can stay.
    pub(super) fn returns_into_log(&self) -> bool {
        let (Some(from), Some(to), Some(end)) = (self.from, self.to, self.log_end) else { return false };
        to <= end && end < from && !self.enters_new_log()
    }

    /// Whether the group goes on in a log that is newer than the group: the topic was deleted or created
    /// again, or the partition is new.
    #[must_use]
    pub fn enters_new_log(&self) -> bool {
        if self.event.kind == EventKind::TopicDeletion {
            return true;
        }
        match &self.moved.before {
            Some(before) => self.moved.next_position().is_some_and(|next| before.is_of_other_topic(next)),
            None => self.moved.is_new_log,
        }
    }

    /// Whether the step is known to be more than reading, and a commit can take it back.
    #[must_use]
    pub fn is_change(&self) -> bool {
        match self.event.kind {
            EventKind::Overtaken => false,
            // A first commit counts only if our command has added partitions to a group that had offsets.
            EventKind::Start => self.by == Author::Us && self.event.previous.is_some(),
            EventKind::Reset if self.moved.is_backward() => true,
            EventKind::Reset if self.moved.is_jump() && !self.leaves_invalid_offset() => true,
            // Polls show it as an event of its own if our command has only updated a leader epoch.
            EventKind::Reset
                if self.by == Author::Us && self.event.is_polled() && self.moved.is_in_place() =>
            {
                false
            }
            EventKind::Reset => self.by.is_tool() && !self.moved.is_renewal(),
            _ => !self.is_stop,
        }
    }

    /// Whether the step is no known change, but a tool may have passed records with it.
    #[must_use]
    pub fn may_hide_reset(&self) -> bool {
        let is_unproven =
            self.event.kind == EventKind::Reset || (self.is_stop && self.by != Author::Consumer);
        is_unproven && self.is_forward() && !self.is_change()
    }
}
