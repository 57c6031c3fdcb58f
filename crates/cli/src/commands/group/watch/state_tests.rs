use std::time::Duration;

use super::super::column::Order;
use super::super::test_support::{Played, group, partition, refused, three};
use super::*;

fn shown(played: &Played) -> Vec<&str> {
    played.state.groups.visible().map(|(name, _)| name.as_str()).collect()
}

fn selected(played: &Played) -> &str {
    played.state.groups.selected().expect("there is a row")
}

/// A screen after two refreshes of three groups.
fn watching() -> Played {
    let mut played = Played::on_screen(120, 20);
    for refresh in 0..2 {
        played.refresh(three(refresh));
        played.now += Duration::from_secs(2);
    }
    played
}

#[test]
fn a_refresh_is_due_at_every_interval_but_never_during_another() {
    let mut played = Played::on_screen(80, 20);
    assert_eq!(played.on(Event::Tick), Some(Effect::Refresh));
    for _ in 0..10 {
        assert_eq!(played.pass(2), None, "the first has not ended");
        assert_eq!(played.press(Press::Char(' ')), None);
    }
    played.end(Ok(Ended {
        coverage: Coverage::Whole,
        gaps: Vec::new(),
        errors: Vec::new(),
        ..Ended::default()
    }));
    assert_eq!(played.on(Event::Tick), Some(Effect::Refresh), "a single refresh, however many were missed");
    played.end(Ok(Ended {
        coverage: Coverage::Whole,
        gaps: Vec::new(),
        errors: Vec::new(),
        ..Ended::default()
    }));
    assert_eq!(played.pass(1), None);
    assert_eq!(played.pass(1), Some(Effect::Refresh));
}

#[test]
fn while_paused_only_a_key_causes_a_refresh() {
    let mut played = watching();
    played.press(Press::Char('p'));
    assert_eq!(played.pass(100), None);
    assert_eq!(played.press(Press::Char('R')), Some(Effect::Refresh));
    played.end(Ok(Ended {
        coverage: Coverage::Whole,
        gaps: Vec::new(),
        errors: Vec::new(),
        ..Ended::default()
    }));
    assert_eq!(played.pass(100), None);
    played.press(Press::Char('p'));
    assert_eq!(played.pass(0), Some(Effect::Refresh));
}

#[test]
fn a_failed_refresh_keeps_the_figures_and_the_next_one_waits() {
    let mut played = watching();
    assert_eq!(played.on(Event::Tick), Some(Effect::Refresh));
    played.now += Duration::from_secs(30);
    played.end(Err(refused()));
    assert_eq!(shown(&played).len(), 3);
    let status = played.state.refreshes.status(played.now).text;
    assert!(status.contains("31s old") && status.contains("Connection refused"), "{status}");
    assert_eq!(played.pass(1), None);
    assert_eq!(played.pass(1), Some(Effect::Refresh));
    played.part(played.now, three(2));
    played.end(Ok(Ended {
        coverage: Coverage::Whole,
        gaps: Vec::new(),
        errors: Vec::new(),
        ..Ended::default()
    }));
    let status = played.state.refreshes.status(played.now).text;
    assert!(!status.contains("refused"), "{status}");
    let billing = &played.state.watched.groups()["billing"].figures;
    assert_eq!(billing.consumption.map(f64::round), Some(9.0), "300 records between the last two commits");
}

#[test]
fn a_missing_answer_is_reported_before_the_timeout() {
    let mut played = watching();
    assert_eq!(played.on(Event::Tick), Some(Effect::Refresh));
    played.pass(5);
    let status = played.state.refreshes.status(played.now).text;
    assert_eq!(status, "values are 6s old: no answer for 5s");
}

#[test]
fn groups_of_a_broker_that_does_not_answer_are_kept() {
    let mut played = watching();
    played.on(Event::Tick);
    played.part(played.now, vec![three(2).remove(0)]);
    played.end(Ok(Ended {
        coverage: Coverage::Partial,
        gaps: Vec::new(),
        errors: vec![refused()],
        ..Ended::default()
    }));
    assert_eq!(shown(&played), ["billing", "mail", "search"]);
    assert!(played.state.refreshes.status(played.now).text.contains("refused"));
    played.now += Duration::from_secs(2);
    played.refresh(vec![three(3).remove(0)]);
    assert_eq!(shown(&played), ["billing"], "every broker has answered");
}

#[test]
fn sorting_goes_through_the_columns_and_keeps_the_selected_group() {
    let mut played = watching();
    assert_eq!(shown(&played), ["billing", "mail", "search"], "the largest lag first, unknown last");
    played.press(Press::Down);
    assert_eq!(selected(&played), "mail");
    played.press(Press::Char('S'));
    assert_eq!(shown(&played), ["mail", "billing", "search"], "unknown stays last");
    assert_eq!(selected(&played), "mail");
    for column in [GroupColumn::Status, GroupColumn::Consumed] {
        played.press(Press::Char('s'));
        assert_eq!((played.state.groups.column, selected(&played)), (column, "mail"));
    }
    assert_eq!(played.state.groups.order, Order::Descending);
    for _ in 0..4 {
        played.press(Press::Char('s'));
    }
    assert_eq!(shown(&played), ["billing", "mail", "search"]);
    played.press(Press::Char('r'));
    assert_eq!((shown(&played), selected(&played)), (vec!["search", "mail", "billing"], "mail"));
}

#[test]
fn the_filter_applies_while_it_is_typed() {
    let mut played = watching();
    played.press(Press::Char('/'));
    played.type_in("qA");
    assert_eq!(shown(&played), Vec::<&str>::new(), "q is a letter here");
    played.press(Press::Backspace);
    played.press(Press::Backspace);
    played.type_in("IL");
    assert_eq!(shown(&played), ["billing", "mail"], "the filter ignores case");
    played.press(Press::Down);
    played.press(Press::Enter);
    assert_eq!((shown(&played), selected(&played)), (vec!["billing", "mail"], "mail"));
    assert_eq!(played.press(Press::Escape), None, "Esc clears the filter first");
    assert_eq!((shown(&played).len(), selected(&played)), (3, "mail"));
    assert_eq!(played.press(Press::Escape), Some(Effect::Quit));
}

#[test]
fn the_length_of_a_filter_is_limited() {
    let mut played = watching();
    played.press(Press::Char('/'));
    played.type_in(&"ä".repeat(300));
    assert_eq!(played.state.filter().chars().count(), FILTER_CHARS_MAX);
    played.press(Press::Escape);
    assert_eq!((played.state.filter(), shown(&played).len()), ("", 3));
}

#[test]
fn a_group_is_opened_and_closed() {
    let mut played = watching();
    played.press(Press::Enter);
    assert_eq!(played.state.open.as_deref(), Some("billing"));
    let partitions = |played: &Played| -> Vec<String> {
        played.state.partitions.visible().map(|(partition, _)| partition.to_string()).collect()
    };
    assert_eq!(partitions(&played), ["orders:0", "orders:1"]);
    played.press(Press::Char('r'));
    assert_eq!(partitions(&played), ["orders:1", "orders:0"]);
    played.press(Press::Char('/'));
    played.type_in("orders:0");
    assert_eq!(partitions(&played), ["orders:0"]);
    played.press(Press::Escape);
    played.type_in("/10.0.0.7");
    assert_eq!(partitions(&played).len(), 2, "the filter finds members too");
    played.press(Press::Enter);
    assert_eq!(played.press(Press::Escape), None);
    assert_eq!(played.press(Press::Escape), None);
    assert_eq!((played.state.open.as_deref(), shown(&played).len()), (None, 3));
}

#[test]
fn an_open_group_can_be_deleted_and_created_again() {
    let mut played = watching();
    played.press(Press::Enter);
    played.refresh(Vec::new());
    assert!(played.state.open_group().is_none());
    assert_eq!(played.press(Press::Enter), None);
    played.now += Duration::from_secs(2);
    played.refresh(three(2));
    assert_eq!(played.state.open_group().map(|(name, _)| name), Some("billing"));
    assert_eq!(played.state.partitions.len(), 2);
    played.press(Press::Escape);
    assert_eq!(shown(&played).len(), 3);
}

#[test]
fn only_groups_with_lag_are_shown_on_request() {
    let mut played = Played::on_screen(80, 20);
    played.refresh(vec![
        group("behind", "Stable", vec![partition(0, Some(1), 5)]),
        group("beyond", "Stable", vec![partition(0, Some(9), 5)]),
        group("even", "Stable", vec![partition(0, Some(5), 5)]),
        group("never", "Empty", vec![partition(0, None, 5)]),
        group("unbegun", "Stable", vec![partition(0, None, 5)]),
    ]);
    played.press(Press::Char('l'));
    assert_eq!(shown(&played), ["behind", "beyond", "never", "unbegun"]);
    played.press(Press::Char('l'));
    assert_eq!(shown(&played).len(), 5);
}

#[test]
fn every_way_to_quit_works() {
    for keys in [
        vec![Press::Char('q')],
        vec![Press::Interrupt],
        vec![Press::Escape],
        vec![Press::Char('?'), Press::Char('q')],
        vec![Press::Char('?'), Press::Char('x'), Press::Char('q')],
        vec![Press::Char('/'), Press::Char('q'), Press::Interrupt],
        vec![Press::Enter, Press::Char('q')],
    ] {
        let mut played = watching();
        let (last, before) = keys.split_last().expect("there are keys");
        for key in before {
            assert_eq!(played.press(*key), None, "{keys:?}");
        }
        assert_eq!(played.press(*last), Some(Effect::Quit), "{keys:?}");
    }
}

#[test]
fn the_terminal_is_returned_to_the_shell_on_every_page() {
    let mut played = watching();
    for key in [Press::Char('?'), Press::Char('x'), Press::Char('/'), Press::Escape, Press::Enter] {
        assert_eq!(played.press(Press::Suspend), Some(Effect::Suspend));
        assert_eq!(played.press(key), None);
    }
}

#[test]
fn a_list_of_ten_thousand_groups_is_navigated() {
    let mut played = Played::on_screen(80, 20);
    let named = |number: i64| group(&format!("g-{number:05}"), "Empty", vec![partition(0, Some(0), number)]);
    played.refresh((0..10_000).map(named).collect());
    assert_eq!(shown(&played).len(), 16);
    played.press(Press::End);
    assert_eq!(selected(&played), "g-00000");
    assert_eq!(shown(&played).last(), Some(&"g-00000"));
    played.on(Event::Resized { width: 80, height: 10 });
    assert_eq!((selected(&played), shown(&played).len()), ("g-00000", 6));
}
