//! Compares `claim` with the table in words for every combination of facts, and writes the book's table.

use std::collections::BTreeSet;

use milepost_history::{
    Change, Claim, Client, Delivery, Epoch, Facts, PlainUndo, Presence, Source, Verdict, claim,
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/history.md");
const BEGIN: &str = "<!-- Generated: UPDATE_DOCS=1 cargo test -p milepost-history table -->\n";
const END: &str = "<!-- End of the generated table -->\n";

/// A line of the book: its row, its evidence in words, and the same as a condition.
type Line = (u8, &'static str, fn(Facts) -> bool);

const LINES: &[Line] = &[
    (
        1,
        "A milepost command logged or shared exactly these offsets, or a milepost server saw its client id.",
        |facts| facts.client == Client::Milepost,
    ),
    (2, "Retention has passed the offset by one, or a running group got all the records.", |facts| {
        let is_running = matches!(facts.presence, Presence::Throughout | Presence::Partly);
        facts.change == Change::OvertakenByOne
            || (facts.change == Change::Overtaken && is_running && facts.delivery == Delivery::All)
    }),
    (2, "Retention has passed the offset of a stopped group.", |facts| {
        facts.change == Change::Overtaken && facts.presence == Presence::Stopped
    }),
    (2, "Retention has passed the offset of any other group.", |facts| facts.change == Change::Overtaken),
    (3, "A usable offset was removed, lowered, or set outside its partition.", |facts| {
        facts.change == Change::Displaced
    }),
    (
        4,
        "A milepost server saw MirrorMaker's client id, or delivered all the records before a commit that drops no leader epoch.",
        |facts| {
            let drops_epoch = matches!(facts.epoch, Epoch::Dropped | Epoch::DroppedBesideOurs);
            facts.client == Client::Mirror || (facts.delivery == Delivery::All && !drops_epoch)
        },
    ),
    (5, "A milepost server did not deliver some of the records to the group.", |facts| {
        matches!(facts.delivery, Delivery::Nothing | Delivery::Part)
    }),
    (5, "The same, but the clients of other groups got them.", |facts| facts.delivery == Delivery::ToOthers),
    (6, "The first commit is higher, after retention has passed the offset by one.", |facts| {
        facts.change == Change::ReturnAfterOne
    }),
    (6, "The first commit after any other unusable offset is higher, or is in a recreated topic.", |facts| {
        facts.change == Change::Return
    }),
    (
        7,
        "An advance with members in the log and no live move, or with the same member in both polls.",
        |facts| facts.change == Change::Advance && facts.presence == Presence::Throughout,
    ),
    (
        8,
        "An advance drops the leader epoch, neither commit is milepost's, and the log shows a stopped group.",
        |facts| {
            drops_foreign_epoch(facts) && facts.source == Source::Log && facts.presence == Presence::Stopped
        },
    ),
    (8, "The same under polls, in a live move, or in a group that never had members.", drops_foreign_epoch),
    (9, "An advance of a stopped group, in the log or between close polls.", |facts| {
        facts.change == Change::Advance
            && facts.presence == Presence::Stopped
            && facts.source != Source::DistantPolls
    }),
    (9, "An advance in the log during a live move of another machine.", |facts| {
        facts.change == Change::Advance && facts.presence == Presence::BesideGuest
    }),
    (10, "An advance keeps a leader epoch, with members in either poll.", |facts| {
        facts.change == Change::Advance && facts.epoch == Epoch::Kept && facts.presence == Presence::Partly
    }),
    (11, "Anything else.", |_| true),
];

fn drops_foreign_epoch(facts: Facts) -> bool {
    facts.change == Change::Advance && facts.epoch == Epoch::Dropped
}

fn all_facts() -> Vec<Facts> {
    use Change::{
        Advance, Displaced, FirstInNewLog, Other, Overtaken, OvertakenByOne, Return, ReturnAfterOne,
    };
    use Delivery::{All, Nothing, Part, ToOthers, Unknown};
    use Presence::{BesideGuest, Never, Partly, Stopped, Throughout};

    let mut all = Vec::new();
    for change in
        [OvertakenByOne, Overtaken, Displaced, Return, ReturnAfterOne, FirstInNewLog, Advance, Other]
    {
        for client in [Client::Milepost, Client::Mirror, Client::Other] {
            for source in [Source::Log, Source::ClosePolls, Source::DistantPolls] {
                for presence in [Throughout, BesideGuest, Partly, Stopped, Never] {
                    for delivery in [Unknown, All, Nothing, Part, ToOthers] {
                        for epoch in [Epoch::Kept, Epoch::Dropped, Epoch::DroppedBesideOurs, Epoch::Absent] {
                            all.push(Facts { change, client, source, presence, delivery, epoch });
                        }
                    }
                }
            }
        }
    }
    all
}

fn in_words(Claim { verdict, undo, .. }: Claim) -> String {
    let verdict = match verdict {
        Verdict::Acknowledged => "skipped, and acknowledged",
        Verdict::Skipped => "skipped",
        Verdict::MayHaveSkipped => "may have skipped",
        Verdict::NotChecked => "not checked",
        Verdict::Read => "read",
        Verdict::NonePassed => "it passes none",
    };
    let undo = match undo {
        PlainUndo::Yes => "yes",
        PlainUndo::No => "no",
        PlainUndo::WithCause => "with its cause",
        PlainUndo::IfOnlyStep => "if it is the only step without members",
    };
    format!("{verdict} | {undo}")
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the test reads and writes a page of the book")]
fn the_book_has_the_claim_of_every_combination_of_facts() {
    let mut claims = vec![BTreeSet::new(); LINES.len()];
    for facts in all_facts() {
        let index = LINES.iter().position(|(_, _, matches)| matches(facts)).unwrap();
        assert_eq!(claim(facts).row, LINES[index].0, "{facts:?}");
        claims[index].insert(in_words(claim(facts)));
    }

    let mut table = "\n| row | evidence for one step | claim about the offsets passed | a plain undo takes it |\n| --- | --- | --- | --- |\n".to_owned();
    for ((row, evidence, _), claims) in LINES.iter().zip(claims) {
        assert_eq!(claims.len(), 1, "a line has exactly one claim: {evidence}");
        table += &format!("| {row} | {evidence} | {} |\n", claims.first().unwrap());
    }
    table += "\n";

    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (written, after) = rest.split_once(END).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, [before, BEGIN, &table, END, after].concat()).unwrap();
    } else {
        assert_eq!(written, table, "run the test with UPDATE_DOCS=1");
    }
}
