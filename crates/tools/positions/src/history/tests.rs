use super::*;
use crate::rules::testing::{at, listing, reader};
use crate::{Activity, Listing, Position, Tally};

fn look(position: Option<Position>) -> Listing {
    let with = |position| {
        let mut reader = reader();
        reader.lanes[0].position = position;
        reader
    };
    listing(position.into_iter().map(with).collect())
}

fn tracker() -> Tracker {
    Tracker::new(&look(None).address, 60_000, 10_000)
}

fn kinds(notes: &[(Tier, Note)], tier: Tier) -> Vec<&'static str> {
    notes.iter().filter(|(found, _)| *found == tier).map(|(_, note)| note.kind()).collect()
}

fn observe(tracker: &mut Tracker, second: i64, look: &Listing) -> Vec<(Tier, Note)> {
    tracker.observe(look, Vec::new(), Timestamp(second * 1000))
}

#[test]
fn progress_is_sampled_and_a_move_back_is_stored_at_once() {
    let mut tracker = tracker();
    assert_eq!(kinds(&observe(&mut tracker, 0, &look(Some(at(1)))), Tier::Fine), ["progress", "heartbeat"]);
    assert_eq!(observe(&mut tracker, 10, &look(Some(at(7)))), []);
    let notes = observe(&mut tracker, 20, &look(Some(at(3))));
    assert_eq!(
        notes.iter().map(|(_, note)| note.kind()).collect::<Vec<_>>(),
        ["rewind", "progress", "progress"]
    );
    let What::Change { previous_ms, before, .. } = &notes[0].1.what else { panic!() };
    assert_eq!((*previous_ms, &before[0].position), (10_000, &at(7)));
    assert_eq!(observe(&mut tracker, 30, &look(Some(at(4)))), []);
    assert_eq!(kinds(&tracker.finish(), Tier::Fine), ["progress", "heartbeat"]);
}

#[test]
fn what_could_not_be_read_is_not_removed() {
    let mut tracker = tracker();
    observe(&mut tracker, 0, &look(Some(at(5))));
    assert_eq!(observe(&mut tracker, 10, &look(Some(Position::Unknown(String::new())))), []);
    let partial = Listing { missing: vec![Problem::denied("")], ..look(None) };
    assert_eq!(observe(&mut tracker, 20, &partial), []);
    assert_eq!(kinds(&observe(&mut tracker, 30, &look(None)), Tier::Events), ["removal"]);
    assert_eq!(observe(&mut tracker, 40, &look(None)), []);
    assert_eq!(kinds(&observe(&mut tracker, 400, &look(None)), Tier::Events), ["gap"]);
}

#[test]
fn a_restart_marks_a_gap_and_finds_what_changed_in_it() {
    let (mut first, mut second) = (tracker(), tracker());
    let address = look(None).address;
    let notes = observe(&mut first, 0, &look(Some(at(5))));
    for chunk in
        seal(Tier::Fine, Timestamp(0), &address.server(), notes.iter().map(|(_, note)| note)).unwrap()
    {
        read(&chunk.bytes, &address, |note| second.restore(note)).unwrap();
        read(&chunk.bytes, &address.with_path(["other"]), |note| assert_eq!(note.what, What::Heartbeat))
            .unwrap();
    }
    assert_eq!(kinds(&observe(&mut second, 5, &look(Some(at(2)))), Tier::Events), ["rewind", "gap"]);
}

#[test]
fn a_loss_is_one_event_with_its_last_words() {
    let mut tracker = tracker();
    let mut events = Vec::new();
    for (second, message) in
        [(0, Some("1 lost")), (10, Some("2 lost")), (20, Some("2 lost")), (30, None), (40, None)]
    {
        let loss = |message: &str| {
            (reader().address, Loss { rule: "r".to_owned(), lane: None, message: message.to_owned() })
        };
        let notes = tracker.observe(
            &look(Some(at(5))),
            message.map(loss).into_iter().collect(),
            Timestamp(second * 1000),
        );
        events.extend(notes.into_iter().filter(|(tier, _)| *tier == Tier::Events).map(|(_, note)| note));
    }
    let [first, last] = &events[..] else { panic!("{events:?}") };
    assert_eq!(first.id(), last.id());
    assert!(matches!(&last.what, What::Loss(loss) if loss.message == "2 lost"));
}

/// A reader that was created in this second.
fn counted(created: i64, next: u64, deliveries: u64) -> Listing {
    let mut look = look(Some(at(next)));
    look.readers[0].lanes[0].tally = Some(Tally {
        created_ms: created * 1000,
        deliveries: Some(deliveries),
        filter: String::new(),
        is_dense: true,
    });
    look
}

#[test]
fn a_new_reader_is_a_loss_if_it_has_passed_more_than_it_was_given() {
    let events = |seconds: i64, looks: &[&Listing]| {
        let mut tracker = tracker();
        let notes = (0..).zip(looks).flat_map(|(index, look)| observe(&mut tracker, index * seconds, look));
        kinds(&Vec::from_iter(notes), Tier::Events)
    };
    let (old, new, mut active) = (counted(0, 5, 5), counted(1, 10, 0), counted(0, 5, 5));
    active.readers[0].activity = Activity::Active(String::new());
    let unknown = look(Some(Position::Unknown(String::new())));
    assert_eq!(events(10, &[&old, &new, &new]), ["recreation", "loss"]);
    assert_eq!(events(10, &[&old, &unknown, &counted(1, 100, 90)]), ["recreation", "loss"]);
    assert_eq!(events(10, &[&old, &look(None), &unknown, &new]), ["removal", "recreation", "loss"]);
    assert_eq!(events(10, &[&old, &counted(1, 10, 10)]), ["recreation"]);
    assert_eq!(events(10, &[&active, &new]), ["recreation", "loss"]);
    assert_eq!(events(10, &[&counted(0, 4, 4), &old, &new]), ["recreation", "loss"]);
    assert_eq!(events(100, &[&old, &new]), ["recreation", "gap"]);
    assert_eq!(events(10, &[&old, &counted(1, 0, 0)]), ["rewind"]);
    assert!(events(10, &[&old, &unknown, &counted(0, 10, 10)]).is_empty());
}

#[test]
fn a_deleted_reader_is_remembered_across_a_restart() {
    let (mut first, mut second) = (tracker(), tracker());
    let notes = [observe(&mut first, 0, &look(Some(at(5)))), observe(&mut first, 10, &look(None))];
    for (_, note) in notes.concat() {
        second.restore(note);
    }
    let notes = observe(&mut second, 20, &look(Some(at(9))));
    assert_eq!(kinds(&notes, Tier::Events), ["recreation", "gap"]);
    assert!(serde_json::to_string(&notes[0].1).unwrap().contains(r#""kind":"removal""#));
}

/// The stored form of each kind of note. Later versions must read these lines.
#[test]
fn stored_notes_stay_readable() {
    let lane = r#"{"name":"l","source":"s","position":{"at":{"text":"3","side":"after","order":["4"]}}}"#;
    let difference = r#"{"lane":"l","old":{"policy":["earliest","TRIM_HORIZON"]},"new":"never"}"#;
    for what in [
        format!(r#"{{"sample":[{lane}]}}"#),
        format!(
            r#"{{"change":{{"kind":"removal","previous_ms":1,"before":[{lane}],"differences":[{difference}]}}}}"#
        ),
        r#"{"loss":{"rule":"r","lane":null,"says":"s"}}"#.to_owned(),
        r#"{"gap":1}"#.to_owned(),
        r#""heartbeat""#.to_owned(),
    ] {
        let line = format!(r#"{{"time_ms":2,"address":"x://h/r","what":{what}}}"#);
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Note>(&line).unwrap()).unwrap(), line);
    }
}
