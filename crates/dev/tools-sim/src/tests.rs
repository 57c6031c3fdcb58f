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
fn rare_timings_are_judged_rightly() {
    let cases = [
        ("bad_record_on_quiet_topic", 362_073_831),
        ("listener_expiry", 358_454_751),
        ("listener_expiry", 65_589_098),
        ("live_reset_and_undo", 65_589_103),
        ("slowdown", 65_589_142),
        ("crash_loop", 612_728_314),
        ("quick_foreign_reset", 612_728_350),
        ("staggered_expiry", 841_024_390),
        ("listener_expiry", 841_024_418),
    ];
    for (story, seed) in cases {
        for report in Search::with_stories(&[story]).play(seed).unwrap() {
            assert!(report.failures.is_empty(), "{seed}: {report:?}");
        }
    }
}
