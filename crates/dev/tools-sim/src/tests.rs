use crate::Search;
use crate::stories::SEEDS_PER_ROUND;

fn assert_passes(search: &Search) {
    let summary = search.run(&|text| println!("{text}"));
    println!("{summary}");
    assert!(summary.has_passed(), "see contributing/tools-simulation.md");
}

#[test]
fn fixed_seeds_have_only_known_faults() {
    assert_passes(&Search::with_seeds(0..SEEDS_PER_ROUND));
}

#[test]
fn a_seed_plays_the_same_way_again() {
    let search = Search::default();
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
#[ignore = "it takes half an hour unless SIM_SEEDS is set"]
fn search() {
    assert_passes(&Search::from_environment().unwrap());
}
