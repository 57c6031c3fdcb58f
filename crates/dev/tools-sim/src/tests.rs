use crate::Search;

#[test]
fn seeds_have_no_failures() {
    let summary = Search::from_environment().unwrap().run(&|text| println!("{text}"));
    println!("{summary}");
    assert!(summary.has_passed(), "see contributing/tools-simulation.md");
}

#[test]
fn a_seed_plays_the_same_way_again() {
    let search =
        Search::with_stories(&["crash_loop", "foreign_reset", "live_reset_and_undo", "stop_until_loss"]);
    let mut has_live_move = false;
    for seed in [1, 2] {
        let reports = search.play(seed).unwrap();
        for (first, second) in reports.iter().zip(search.play(seed).unwrap()) {
            assert_eq!(*first, second);
        }
        has_live_move |=
            reports.iter().flat_map(|report| &report.timeline).any(|line| line.contains("--live"));
    }
    assert!(has_live_move);
}

#[test]
fn an_undo_finds_a_reset_that_looks_like_a_commit_without_membership() {
    for report in Search::with_stories(&["reset_and_undo"]).play(246_908_573).unwrap() {
        assert!(report.failures.is_empty(), "{report:?}");
    }
}

#[test]
fn polled_samples_do_not_replace_a_rhythm_that_is_nearly_learned() {
    for report in Search::with_stories(&["bad_record_on_quiet_topic"]).play(362_073_831).unwrap() {
        assert!(report.failures.is_empty(), "{report:?}");
    }
}
