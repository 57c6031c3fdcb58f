use std::collections::BTreeSet;
use std::env;

use crate::Search;
use crate::oracle::Symptom;
use crate::search::shrink;
use crate::stories::ACTIONS;

fn search(line: &str) -> Search {
    Search::from_line(line).unwrap()
}

fn pinned() -> Vec<Search> {
    include_str!("pinned.txt").lines().filter(|line| !line.starts_with('#')).map(search).collect()
}

fn assert_passes(search: &Search) {
    let summary = search.run(&|text| println!("{text}"));
    println!("{summary}");
    assert!(summary.has_passed(), "see contributing/tools-simulation.md");
}

#[test]
fn seeds_do_no_harm_and_stay_below_the_ceilings() {
    assert_passes(&Search::from_environment().unwrap());
}

#[test]
fn the_pinned_stories_of_the_gate_pass() {
    assert!(!pinned().is_empty());
    for pin in pinned() {
        assert_passes(&pin);
    }
}

/// With `SIM_SEEDS`, each bug gets ten whole seeds. The gate plays one story for each.
#[test]
fn each_planted_bug_does_its_harm() {
    let bugs = [
        ("loss", Symptom::Missed, "SIM_SEEDS=5 SIM_GROUP=15 SIM_ACTIONS=own_reset:1"),
        ("repeat", Symptom::Repeated, "SIM_SEEDS=1 SIM_GROUP=6 SIM_ACTIONS=renew:0"),
        ("claim", Symptom::FalseClaim, "SIM_SEEDS=1 SIM_GROUP=23 SIM_ACTIONS=foreign_reset:0"),
        ("busy", Symptom::Missed, "SIM_SEEDS=1 SIM_GROUP=1 SIM_ACTIONS=late_commits:0"),
        ("consent", Symptom::Missed, "SIM_SEEDS=1 SIM_GROUP=3 SIM_ACTIONS=move_from_elsewhere:0"),
    ];
    for (bug, harm, story) in bugs {
        let mut lines = vec![story.to_owned()];
        if env::var_os("SIM_SEEDS").is_some() {
            let seeds = Search::from_environment().unwrap().seeds.take(10);
            lines = seeds.map(|seed| format!("SIM_SEEDS={seed}")).collect();
        }
        let shows_harm = |line: &str| {
            let search = search(&format!("{line} SIM_ON_HARM=count"));
            search.run(&|text| println!("{text}")).count(harm) > 0
        };
        let index = lines.iter().position(|line| shows_harm(&format!("{line} SIM_BUG={bug}")));
        let index = index.unwrap_or_else(|| panic!("the bug {bug} has caused no {harm:?} in {lines:?}"));
        assert!(!shows_harm(&lines[index]), "{} has that harm without the bug too", lines[index]);
        println!("FOUND: the bug {bug} causes {harm:?} at try {}, {}", index + 1, lines[index]);
    }
}

#[test]
fn a_seed_plays_the_same_way_again() {
    for seed in [1, 2] {
        let stories = search("SIM_ACTIONS=bad_record,foreign_reset,replay_skipped").stories(seed);
        let play = || search("").play(seed, &stories[..2]).unwrap();
        let reports = play();
        assert_eq!(reports, play());
        // A skip is a live move, which has a thread of its own.
        assert!(reports.iter().flat_map(|report| &report.timeline).any(|line| line.contains("group skip")));
    }
}

#[test]
fn the_gate_plays_every_action() {
    let gate = search("");
    let mut missing: BTreeSet<&str> = ACTIONS.iter().map(|action| action.name).collect();
    let mut stories: Vec<_> = gate.seeds.clone().flat_map(|seed| gate.stories(seed)).collect();
    assert!(stories.iter().all(|story| (3..=9).contains(&story.steps.len())));
    stories.extend(pinned().iter().flat_map(|pin| pin.stories(pin.seeds.start)));
    for story in stories {
        for step in &story.steps {
            missing.remove(step.action.name);
        }
    }
    assert_eq!(missing, BTreeSet::new());
}

#[test]
fn no_story_can_expect_harm() {
    assert!(Search::from_line("SIM_GROUP=1 SIM_EXPECT=LateAlert").is_ok());
    assert!(Search::from_line("SIM_GROUP=1 SIM_EXPECT=LateAlert,Missed").is_err());
}

#[test]
fn only_fresh_seeds_differ_each_time() {
    assert_eq!(search("TEST_LENGTH=normal").seeds, search("").seeds);
    assert_eq!(search("TEST_LENGTH=long").seeds, 0..24);
    assert_ne!(search("SIM_SEEDS=fresh").seeds, search("SIM_SEEDS=fresh").seeds);
    assert_eq!(search("TEST_LENGTH=long SIM_SEEDS=5").seeds, 5..6);
}

#[test]
fn shrinking_also_drops_a_step_that_only_a_dropped_one_needed() {
    let fails = |steps: &[u8]| {
        steps.contains(&2) && steps.contains(&4) && (steps.contains(&5) || !steps.contains(&1))
    };
    assert_eq!(shrink(vec![1, 2, 3, 4, 5], fails), [2, 4]);
}
