//! The one table of the codes of remarks, with the effect of each on a change.
//!
//! A code needs consent if the change itself causes a loss that its arguments do not name, does damage that
//! no undo repairs, will be overwritten, or has a selection that looks mistaken. So does a keeper, and a
//! rewind that may bring nothing back. A note states a fact, such as a danger that the change does not
//! create, and asks nothing of anybody.

use std::str::FromStr;

use serde::Serialize;

/// What a remark does to its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The change goes on.
    Note,
    /// A person must confirm the plan, or a script must accept the code. A warning that comes only after
    /// the write fails the result.
    Consent,
    /// The change is not made.
    Refusal,
}

macro_rules! codes {
    ($($variant:ident, $name:literal, $effect:ident, $meaning:literal;)*) => {
        /// The kinds of warnings and refusals.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
        pub enum Code {
            $(#[doc = $meaning] #[serde(rename = $name)] $variant,)*
        }

        impl Code {
            /// All codes, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The name in JSON and after `--accept`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// What a remark of this kind does to its change.
            pub const fn effect(self) -> Effect {
                match self { $(Self::$variant => Effect::$effect,)* }
            }

            /// The sentence for the book.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => $meaning,)* }
            }
        }
    };
}

codes! {
    NoGroup, "no-group", Refusal, "The group of a reset does not exist.";
    Running, "running", Refusal, "A program reads.";
    Unknown, "unknown", Refusal, "A position, or whether a program reads, is not known.";
    BeyondEnd, "beyond-end", Refusal, "The target is beyond the end.";
    Recreates, "recreates", Refusal, "The reader must be recreated.";
    NoRoom, "no-room", Refusal, "The system has no room for the keepers.";
    Irreversible, "irreversible", Refusal, "Nothing could take the change back.";
    SkipsAgain, "skips-again", Refusal, "An undo would skip records again.";
    OpenTransaction, "open-transaction", Refusal, "The group waits for an open transaction, which a skip does not end.";
    NotBroughtBack, "not-brought-back", Refusal, "The reader would not get the records of an undo or a rewind.";
    NoTarget, "no-target", Refusal, "The target cannot be found in some partition.";
    NeedsBegin, "needs-begin", Refusal, "A partition with records would have no usable offset, and `--begin-at` is missing.";
    NotLive, "not-live", Refusal, "A live move cannot reach the consumer.";
    MemberBusy, "member-busy", Refusal, "A member has not come back, or still commits, at the end of the wait for members.";
    Outdated, "outdated", Refusal, "Somebody may have moved the group since the plan.";
    CannotInitialise, "cannot-initialise", Refusal, "A group cannot get offsets in the new partitions.";
    BreaksStreams, "breaks-streams", Refusal, "A Kafka Streams application would not start with more partitions.";
    NotAccepted, "not-accepted", Refusal, "A warning needs consent, and `--accept` does not name its code.";

    NewGroup, "new-group", Note, "The group does not exist.";
    MembersUnknown, "members-unknown", Note, "It is not known whether the group has members.";
    MayKeepPosition, "may-keep-position", Note, "The group never had members, so its reader may keep its own position.";
    CommitsUnknown, "commits-unknown", Note, "It is not known whether a consumer without membership commits.";
    ExpiryUnknown, "expiry-unknown", Note, "It is not known when the offsets expire.";
    RepeatsFinished, "repeats-finished", Note, "Finished or acknowledged records come again.";
    OutOfOrder, "out-of-order", Note, "Old records come after newer ones.";
    BadRecord, "bad-record", Note, "The records include one that `group skip` has named.";
    OtherCommand, "other-command", Note, "Another command has taken over the group.";
    OutsideLog, "outside-log", Note, "The target is outside the log.";
    NoUndo, "no-undo", Note, "The deleted group has no offsets that an undo could bring back.";
    Expiring, "expiring", Note, "Retention has deleted records, or will delete records or offsets.";
    NoOffset, "no-offset", Note, "A partition has no usable offset, as before the change or as its arguments demand.";
    MembersGone, "members-gone", Note, "The group has no members any more.";
    CorruptBatch, "corrupt-batch", Note, "A skip passes a whole corrupt batch.";
    NamedSkip, "named-skip", Note, "The move passes unread records, as `N`, `+N` or `@now` demands.";
    EndsReplay, "ends-replay", Note, "The move returns to an earlier offset, over records that the history does not show as skipped.";
    NamedRepeat, "named-repeat", Note, "The event of `--event` is an undo, so its undo makes an earlier change again.";

    NearSetting, "near-setting", Consent, "A setting is nearly one for the connection.";
    StreamsState, "streams-state", Consent, "The state of a Kafka Streams application would no longer match its offsets.";
    HistoryGap, "history-gap", Consent, "The history may lack the position of the target's time.";
    UncertainEvent, "uncertain-event", Consent, "An undo may take back another event than the one that has skipped records, or more than that event.";
    UnsafeStart, "unsafe-start", Consent, "The change leaves a partition with waiting records to `auto.offset.reset`, and its arguments do not name that.";
    RecordsArrived, "records-arrived", Consent, "Records have arrived during a pause in a partition without a usable offset. This comes only after the write.";
    LateCommit, "late-commit", Consent, "The commits since a live rewind seem to come from work that began before it. This comes only after the write.";
    PositionElsewhere, "position-elsewhere", Consent, "The consumers keep their positions somewhere else, so the change does not reach them.";
    MayBeOverwritten, "may-be-overwritten", Consent, "A consumer without membership is committing, and overwrites the change.";
    ShellPattern, "shell-pattern", Consent, "A regular expression looks like a pattern of a shell, or matches a name only from within a word.";
    UnmatchedExclusion, "unmatched-exclusion", Consent, "An exclusion matches no group.";
    UncertainCopy, "uncertain-copy", Consent, "An offset from another topic, cluster or kind of connector, or for another slot, is not translated, or a search by time has not found its record. It may mean another record.";
    InFlightData, "in-flight-data", Consent, "A Flink state has records that the job has read but not processed, and a copy skips them.";
    Retention, "retention", Consent, "The change may let retention delete unread records or offsets, or goes to a record or an offset that will soon expire.";
    Uninitialised, "uninitialised", Consent, "A reader of the topic is not started at the beginning of the new partitions.";
    HiddenOffsets, "hidden-offsets", Consent, "A deletion also takes the offsets of topics that you may not describe, which no snapshot saves.";
    LaterChange, "later-change", Consent, "An undo also takes back a later change.";
    IncompleteEvent, "incomplete-event", Consent, "The history may have only a part of the event, so an undo may leave partitions out.";
    RepeatsChange, "repeats-change", Consent, "An undo takes back an undo, and so makes an earlier change again.";
    Keeper, "keeper", Consent, "The move makes a keeper, so the system retains all new data until you release it.";
    LastCopy, "last-copy", Consent, "The system may delete the last copy of records that a reader has not read.";
    UncheckedRewind, "unchecked-rewind", Consent, "Only something that milepost could not read shows whether the records come again.";
    OtherSource, "other-source", Consent, "The move changes a reader whose positions are of another stream than the address names.";
    FromBeyondEnd, "from-beyond-end", Consent, "An offset beyond the end moves to after records that the group may not have read, and the arguments do not name that place.";
    RepeatsRecords, "repeats-records", Consent, "A replay can repeat more other records than it is meant for.";
    SkipsRecords, "skips-records", Consent, "The move passes unread records, and its arguments do not name that loss.";
}

/// Parses a code that needs consent.
impl FromStr for Code {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let acceptable = || Self::ALL.iter().copied().filter(|code| code.effect() == Effect::Consent);
        acceptable().find(|code| code.name() == text).ok_or_else(|| {
            let names: Vec<&str> = acceptable().map(Self::name).collect();
            format!("expected a code that needs consent: {}", names.join(", "))
        })
    }
}
