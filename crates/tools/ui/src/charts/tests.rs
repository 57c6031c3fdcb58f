//! Charts of known loads. Times are seconds, and the usual load is ten records a second.

use milepost_ops::monitor::Member;

use super::{Charts, Jump, Period, PolledLane, Polls, Recording, Samples};
use crate::packed_number::PackedNumber;

fn points(seconds: impl Iterator<Item = i64>, offset: impl Fn(i64) -> i64) -> Vec<(i64, Option<u64>)> {
    seconds.map(|second| (second * 1000, u64::try_from(offset(second)).ok())).collect()
}

/// A reader that is 300 records behind, and commits three seconds after each of these minutes.
fn steady(minutes: &[i64]) -> Recording {
    let fine_heartbeats_ms = minutes.iter().map(|minute| minute * 60_000).collect();
    let mut recording = Recording { fine_heartbeats_ms, ..Recording::default() };
    let lane = recording.lanes.entry("t:0".to_owned()).or_default();
    lane.ends = points(minutes.iter().map(|minute| minute * 60), |second| second * 10 + 300);
    lane.positions = points(minutes.iter().map(|minute| minute * 60 + 3), |second| second * 10);
    recording
}

fn charts(recording: &Recording, polls: Polls, members: &[Member]) -> Charts {
    Charts::new(&Samples::new(recording, polls), members, Period::Between(0, 3_600_000), None)
}

/// The lag, the lag in milliseconds, and the writes and reads per second.
fn at(charts: &Charts, second: i64) -> [Option<i64>; 4] {
    let index = charts.times_ms.binary_search(&(second * 1000)).unwrap();
    let total = &charts.total;
    [&total.lag, &charts.time_lag_ms, &total.written_per_second, &total.read_per_second]
        .map(|values| values[index].map(|value| value.round() as i64))
}

fn polled(position: i64, end: i64) -> PolledLane {
    let [position, end, lag] =
        [position, end, end - position].map(|at| PackedNumber::new(at.try_into().ok()));
    PolledLane { position, end, lag }
}

#[test]
fn samples_of_different_moments_show_a_steady_load_as_steady() {
    let charts = charts(&steady(&Vec::from_iter(0..=60)), Polls::default(), &[]);
    for second in (120..3600).step_by(30) {
        assert_eq!(at(&charts, second), [300, 30_000, 10, 10].map(Some), "{second}");
    }
}

#[test]
fn a_standstill_and_the_skip_that_ends_it_are_no_reading() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    let lane = recording.lanes.get_mut("t:0").unwrap();
    lane.positions.drain(11..30);
    lane.jumps.push(Jump { time_ms: 1_803_000, to: Some(18_030) });
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&charts, 1800), [12_270, 1_227_000, 10, 0].map(Some));
    assert!(charts.total.read_per_second.iter().flatten().all(|rate| *rate < 10.1));
}

#[test]
fn a_recorder_that_was_down_leaves_a_gap_but_an_idle_topic_does_not() {
    let mut recording = steady(&Vec::from_iter((0..=10).chain(30..=60)));
    let with_gap = charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&with_gap, 1200), [None; 4]);
    assert!(with_gap.total.written_per_second.iter().flatten().all(|rate| *rate < 10.1));
    assert!(with_gap.total.read_per_second.iter().flatten().all(|rate| *rate < 10.1));

    for (_, end) in &mut recording.lanes.get_mut("t:0").unwrap().ends[11..] {
        *end = end.map(|end| end - 19 * 600);
    }
    assert_eq!(
        at(&charts(&recording, Polls::default(), &[]), 1200),
        [None; 4],
        "few records prove no idle time"
    );
    recording.fine_heartbeats_ms = (0..=60).map(|minute| minute * 60_000).collect();
    assert_eq!(at(&charts(&recording, Polls::default(), &[]), 1200)[2..], [Some(0); 2]);
}

#[test]
fn thinned_polls_keep_the_whole_hour_and_its_gap() {
    let mut polls = Polls::default();
    for second in (0..=1200).chain(1800..=3600).step_by(2) {
        polls.add(second * 1000, Some(7), &[("t:0", polled(second * 4, second * 10))]);
    }
    assert_eq!(polls.kept.len(), 240);
    let charts = charts(&Recording::default(), polls, &[]);
    assert_eq!(at(&charts, 600), [3600, 7, 10, 4].map(Some));
    assert_eq!(at(&charts, 1500), [None; 4]);
    assert_eq!(at(&charts, 3000), [18_000, 7, 10, 4].map(Some));
}

#[test]
fn a_heat_map_has_the_worst_lanes_and_its_members_have_all_of_theirs() {
    let names: Vec<String> = (0..20).map(|index| format!("t:{index}")).collect();
    let lanes: Vec<_> = names.iter().zip(0..).map(|(name, lag)| (name.as_str(), polled(0, lag))).collect();
    let mut polls = Polls::default();
    polls.add(0, None, &lanes);
    let member =
        |lanes: &[String]| Member { client: "c".to_owned(), host: None, tag: None, lanes: lanes.to_vec() };
    let charts = charts(&Recording::default(), polls, &[member(&names[..4]), member(&names[4..19])]);

    assert!(charts.lanes.rows.iter().map(|row| &row.name).eq(&names[8..]));
    let sums: Vec<_> =
        charts.members.rows.iter().map(|row| (&*row.name, row.values.lag[0].unwrap())).collect();
    assert_eq!(sums, [("(no member)", 19.0), ("c #1", 6.0), ("c #2", 165.0)]);
}

#[test]
fn rare_samples_are_no_spikes() {
    let charts = charts(&steady(&[0, 10, 20, 30, 40, 50, 60]), Polls::default(), &[]);
    assert_eq!(at(&charts, 1500), [300, 30_000, 10, 10].map(Some));
    let mut recording = steady(&[0, 60, 61, 62]);
    recording.fine_heartbeats_ms.remove(0);
    recording.coarse_heartbeats_ms = vec![0, 3_600_000];
    let hourly = self::charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&hourly, 1500), at(&charts, 1500));
}

#[test]
fn a_topic_that_the_group_has_left_adds_no_writes_and_no_row() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    let left = recording.lanes.entry("left:0".to_owned()).or_default();
    left.positions = vec![(-9000, Some(0)), (-5000, None)];
    left.ends = points((0..=3600).step_by(60), |second| second * 5000);
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!((at(&charts, 1500)[2], charts.lanes.count), (Some(10), 1));
}

#[test]
fn an_offset_beyond_the_end_has_no_lag() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    recording.lanes.get_mut("t:0").unwrap().positions = vec![(0, Some(99_000))];
    assert_eq!(at(&charts(&recording, Polls::default(), &[]), 1500)[..2], [None; 2]);
}

#[test]
fn lags_in_time_are_not_added_up() {
    let mut polls = Polls::default();
    polls.is_lag_a_time = true;
    polls.add(0, None, &[("a", polled(0, 700)), ("b", polled(0, 900))]);
    assert_eq!(at(&charts(&Recording::default(), polls, &[]), 0)[0], Some(900));
}

#[test]
fn a_skip_that_the_recorder_sees_later_than_the_polls_is_no_reading() {
    let position = |second| second * 10 + if second >= 100 { 1_000_000 } else { 0 };
    let mut polls = Polls::default();
    for second in (0..200).step_by(2) {
        polls.add(second * 1000, None, &[("t:0", polled(position(second), 2_000_000))]);
    }
    let mut recording = Recording::default();
    let lane = recording.lanes.entry("t:0".to_owned()).or_default();
    lane.positions = points([97, 107].into_iter(), position);
    lane.jumps.push(Jump { time_ms: 107_000, to: Some(1_001_070) });
    assert_eq!(at(&charts(&recording, polls, &[]), 120)[3], Some(9));
}

#[test]
fn the_rates_are_unknown_until_an_added_partition_has_its_own() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    let added = steady(&Vec::from_iter(30..=60)).lanes.remove("t:0").unwrap();
    recording.lanes.insert("t:1".to_owned(), added);
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&charts, 1830)[2..], [None; 2]);
    assert_eq!(at(&charts, 1890)[2..], [Some(20); 2]);
}

#[test]
fn a_partition_with_commits_and_no_sample_of_its_end_makes_the_sums_unknown() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    let mut added = steady(&Vec::from_iter(30..=60)).lanes.remove("t:0").unwrap();
    added.ends.remove(0);
    recording.lanes.insert("t:1".to_owned(), added);
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&charts, 1830)[2..], [None; 2]);
    assert!(charts.total.missing[1830 / 30].lag && !charts.total.missing[1890 / 30].lag);
}

#[test]
fn the_writes_around_the_deletion_of_a_topic_are_unknown() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    let mut deleted = steady(&Vec::from_iter(0..=10)).lanes.remove("t:0").unwrap();
    deleted.positions.push((640_000, None));
    deleted.note_deletion(640_000);
    recording.lanes.insert("gone:0".to_owned(), deleted);
    for (_, end) in &mut recording.lanes.get_mut("t:0").unwrap().ends[31..] {
        *end = end.map(|end| end - 18_600);
    }
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!([600, 630, 660].map(|second| at(&charts, second)[2]), [Some(20), None, Some(10)]);
    assert_eq!(at(&charts, 660)[3], Some(10));
    // The other topic was recreated, which only its end shows.
    assert_eq!([1800, 1860, 1920].map(|second| at(&charts, second)[2]), [Some(10), None, Some(10)]);
}

#[test]
fn traffic_that_stops_between_two_samples_is_no_recovery() {
    let mut recording = steady(&Vec::from_iter(0..=10));
    let lane = recording.lanes.get_mut("t:0").unwrap();
    lane.positions.push((630_000, Some(6300)));
    lane.ends.push((660_000, Some(6600)));
    let [lag, _, written, read] = at(&charts(&recording, Polls::default(), &[]), 630);
    assert_eq!((lag, written), (Some(300), read));
}

#[test]
fn traffic_that_begins_between_two_samples_is_no_lag() {
    let mut recording =
        Recording { fine_heartbeats_ms: vec![60_000, 120_000, 180_000], ..Recording::default() };
    let lane = recording.lanes.entry("t:0".to_owned()).or_default();
    lane.ends = points([60, 120, 180].into_iter(), |second| (second - 85).max(0) * 10);
    lane.positions = points([88, 120, 180].into_iter(), |second| (second - 85) * 10);
    let charts = charts(&recording, Polls::default(), &[]);
    assert_eq!(at(&charts, 90), [None; 4]);
    assert_eq!(at(&charts, 180), [0, 0, 10, 10].map(Some));
}

#[test]
fn an_uncommitted_partition_with_records_makes_the_lag_a_bound_and_is_among_the_worst() {
    let names: Vec<String> = (0..20).map(|index| format!("t:{index}")).collect();
    let mut polls = Polls::default();
    for second in (0..=600).step_by(10) {
        let mut lanes: Vec<_> = names.iter().map(|name| (name.as_str(), polled(0, 1))).collect();
        lanes[19].1 = PolledLane { lag: PackedNumber::new(None), ..polled(-1, (second - 300).max(0) * 10) };
        polls.add(second * 1000, None, &lanes);
    }
    let charts = charts(&Recording::default(), polls, &[]);
    assert!(!charts.total.missing[300 / 30].lag && charts.total.missing[600 / 30].lag);
    assert_eq!(at(&charts, 600)[2..], [Some(10), Some(0)]);
    assert!(charts.lanes.rows.iter().any(|row| row.name == "t:19"));
}

#[test]
fn a_burst_just_before_the_first_poll_is_not_spread_over_the_idle_time() {
    let recording = Recording { is_complete: true, ..steady(&Vec::from_iter(0..=10)) };
    let mut polls = Polls::default();
    polls.add(3_600_000, None, &[("t:0", polled(6030, 66_300))]);
    let charts = charts(&recording, polls, &[]);
    assert_eq!([3000, 3600].map(|second| at(&charts, second)[2]), [Some(0), Some(1000)]);
}

#[test]
fn a_quiet_partition_that_stands_is_among_the_worst() {
    let names: Vec<String> = (0..20).map(|index| format!("t:{index}")).collect();
    let mut polls = Polls::default();
    for second in (0..=240).step_by(10) {
        let busy = polled(second * 5, second * 5 + 30);
        let mut lanes: Vec<_> = names.iter().map(|name| (name.as_str(), busy)).collect();
        lanes[19].1 = polled(0, second / 10);
        polls.add(second * 1000, None, &lanes);
    }
    let rows = charts(&Recording::default(), polls, &[]).lanes.rows;
    assert_eq!((rows.len(), &*rows[11].name), (12, "t:19"));
}

#[test]
fn an_overwritten_rewind_is_no_reading_but_a_replay_is() {
    let reads_after_rewind = |position: fn(i64) -> i64| {
        let mut polls = Polls::default();
        for second in (0..=400).step_by(2) {
            let position = if second < 304 { second * 10 } else { position(second) };
            polls.add(second * 1000, None, &[("t:0", polled(position, second * 10))]);
        }
        let charts = charts(&Recording::default(), polls, &[]);
        [330, 360].map(|second| at(&charts, second)[3])
    };
    assert_eq!(reads_after_rewind(|second| if second < 308 { 0 } else { second * 10 }), [None, Some(10)]);
    assert_eq!(reads_after_rewind(|second| (second - 304) * 30), [Some(27), Some(30)]);
}

#[test]
fn the_past_that_the_cluster_tells_needs_no_recorder() {
    let mut recording = steady(&Vec::from_iter(0..=60));
    recording.fine_heartbeats_ms.clear();
    assert_eq!(at(&charts(&recording, Polls::default(), &[]), 1530), [None; 4]);
    recording.looked_up = Some(0..3_600_000);
    assert_eq!(at(&charts(&recording, Polls::default(), &[]), 1530), [300, 30_000, 10, 10].map(Some));
}
