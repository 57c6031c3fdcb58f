//! Plays many seeds, and counts their failures by kind.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use crate::case::Report;

use crate::oracle::{Failure, Symptom};
use crate::setup::ClusterKind;
use crate::stories::{GATE_SEED_COUNT, STORIES, Story};
use crate::world;

/// A run of fresh seeds plays at least this many, however long that takes.
const FRESH_SEEDS_MIN: usize = 200;
const FRESH_SEEDS_TIME: Duration = Duration::from_secs(30 * 60);
/// A seed during which the machine has stalled is played again, at most this many times.
const REPLAYS_MAX: usize = 2;
const GATE_SEEDS: Range<u64> = 0..GATE_SEED_COUNT;
const STACK_BYTES: usize = 16 << 20;

/// Which seeds and stories to play. An empty filter selects everything.
#[derive(Default)]
pub struct Search {
    /// `None` stands for the long run of fresh seeds.
    seeds: Option<Range<u64>>,
    clusters: Vec<String>,
    /// Each seed plays exactly these stories or families, in place of those that it draws.
    stories: Vec<String>,

    shows_all_timelines: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    symptom: Symptom,
    subject: String,
    story: &'static str,
}

/// The result of a [`Search`].
#[derive(Default)]
pub struct Summary {
    seeds: usize,
    /// How often each story was played.
    plays: BTreeMap<&'static str, usize>,
    failing_seeds: BTreeMap<Kind, BTreeSet<u64>>,
    panicked_seeds: Vec<u64>,
}

/// Reads a list of names from an environment variable.
fn names(variable: &str, valid: &[&str]) -> Result<Vec<String>, String> {
    let Ok(text) = std::env::var(variable) else { return Ok(Vec::new()) };
    if let Some(unknown) = text.split(',').find(|name| !valid.contains(name)) {
        let valid: BTreeSet<_> = valid.iter().collect();
        return Err(format!("{variable} has {unknown:?}, which is none of {valid:?}"));
    }
    Ok(text.split(',').map(str::to_owned).collect())
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let number =
        |text: &str| text.parse::<u64>().map_err(|_| "SIM_SEEDS must be N, FIRST..END or fresh".to_owned());
    match text.split_once("..") {
        Some((first, end)) => Ok(number(first)?..number(end)?),
        None => Ok(number(text)?..number(text)?.saturating_add(1)),
    }
}

fn has(names: &[String], wanted: &str) -> bool {
    names.iter().any(|name| name == wanted)
}

impl Search {
    #[cfg(test)]
    pub(crate) fn with_stories(names: &[&str]) -> Self {
        Self { stories: names.iter().map(|name| (*name).to_owned()).collect(), ..Self::default() }
    }

    /// The search that the variables `SIM_…` describe. Without them, it plays the seeds of the gate.
    ///
    /// # Errors
    /// If a variable has an invalid value.
    pub fn from_environment() -> Result<Self, String> {
        let clusters: Vec<_> = ClusterKind::ALL.iter().map(|cluster| cluster.name()).collect();
        let stories: Vec<_> = STORIES.iter().flat_map(|story| [story.family, story.name]).collect();

        let seeds = match std::env::var("SIM_SEEDS").as_deref() {
            Ok("fresh") => None,
            Ok(text) => Some(parse_seeds(text)?),
            Err(_) => Some(GATE_SEEDS),
        };
        Ok(Self {
            seeds,
            clusters: names("SIM_CLUSTERS", &clusters)?,
            stories: names("SIM_STORIES", &stories)?,

            shows_all_timelines: std::env::var_os("SIM_TIMELINES").is_some(),
        })
    }

    /// Plays the seeds. `show` gets each failure as soon as its seed has ended.
    pub fn run(&self, show: &dyn Fn(&str)) -> Summary {
        let begin = Instant::now();
        let mut summary = Summary::default();

        let seeds = self.seeds.clone().unwrap_or_else(|| fastrand::u64(1_000..1_000_000_000)..u64::MAX);
        show(&format!("the first seed is {}", seeds.start));
        for seed in seeds {
            if self.seeds.is_none() && summary.seeds >= FRESH_SEEDS_MIN && begin.elapsed() >= FRESH_SEEDS_TIME
            {
                break;
            }
            if !self.clusters.is_empty() && !has(&self.clusters, ClusterKind::for_seed(seed).name()) {
                continue;
            }

            summary.seeds += 1;
            let Some(reports) = self.play(seed) else {
                show(&format!("SIM_SEEDS={seed} FAILS with a panic"));
                summary.panicked_seeds.push(seed);
                continue;
            };
            for report in reports {
                let has_new_kind = Self::count(seed, &report, &mut summary, show);
                if has_new_kind || self.shows_all_timelines {
                    show(&describe(seed, &report));
                }
            }
        }
        summary
    }

    /// Returns `None` after a panic, whose message names the seed.
    pub(crate) fn play(&self, seed: u64) -> Option<Vec<Report>> {
        for _ in 0..REPLAYS_MAX {
            let play = self.play_once(seed)?;
            if !play.has_stalled {
                return Some(play.reports);
            }
        }
        Some(self.play_once(seed)?.reports)
    }

    fn play_once(&self, seed: u64) -> Option<world::Play> {
        let stories: Vec<_> = STORIES.iter().filter(|story| self.selects(story, seed)).collect();
        let builder = thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES);
        builder.spawn(move || world::play(seed, &stories)).expect("the system has a free thread").join().ok()
    }

    fn selects(&self, story: &Story, seed: u64) -> bool {
        if !story.clusters.contains(&ClusterKind::for_seed(seed)) {
            return false;
        }
        if self.stories.is_empty() {
            return story.is_drawn(seed);
        }
        has(&self.stories, story.name) || has(&self.stories, story.family)
    }

    /// Returns whether the report has the first failure of a kind.
    fn count(seed: u64, report: &Report, summary: &mut Summary, show: &dyn Fn(&str)) -> bool {
        let story = report.story;
        *summary.plays.entry(story).or_default() += 1;

        let mut has_new_kind = false;
        for failure in &report.failures {
            show(&format!("SIM_SEEDS={seed} FAILS: {:?} ({}) in {story}", failure.symptom, failure.subject));
            let kind = Kind { symptom: failure.symptom, subject: failure.subject.clone(), story };
            let seeds = summary.failing_seeds.entry(kind).or_default();
            has_new_kind |= seeds.is_empty();
            seeds.insert(seed);
        }
        has_new_kind
    }
}

fn describe(seed: u64, report: &Report) -> String {
    let cluster = ClusterKind::for_seed(seed).name();
    let mut text = format!("\nSIM_SEEDS={seed}, story {}, cluster {cluster}\n", report.story);
    for Failure { symptom, subject, details } in &report.failures {
        text += &format!("breaks \"{}\": {symptom:?} ({subject}): {details}\n", symptom.property());
    }
    text + &report.timeline.join("\n")
}

impl Summary {
    /// Whether something was played, and nothing has failed.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        self.seeds > 0 && self.panicked_seeds.is_empty() && self.failing_seeds.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{} seeds, {} kinds of failure", self.seeds, self.failing_seeds.len())?;
        for (Kind { symptom, subject, story }, seeds) in &self.failing_seeds {
            // The first seed on each kind of cluster shows where the failure occurs.
            let mut examples = BTreeMap::new();
            for seed in seeds {
                let cluster = ClusterKind::for_seed(*seed);
                examples.entry(cluster).or_insert_with(|| format!("{} {seed}", cluster.name()));
            }
            let examples = examples.into_values().collect::<Vec<_>>().join(", ");
            let share = format!("{}/{}", seeds.len(), self.plays[story]);
            writeln!(f, "FAILS {share:>7} {symptom:?} ({subject}) in {story}: {examples}")?;
        }

        if !self.panicked_seeds.is_empty() {
            writeln!(f, "FAILS with a panic: the seeds {:?}", self.panicked_seeds)?;
        }
        Ok(())
    }
}
