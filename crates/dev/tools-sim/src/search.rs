//! Plays many seeds, and shrinks the first story with each kind of harm.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{env, thread};

use milepost_cli::hosted::PlantedBug;

use crate::case::Report;
use crate::oracle::symptom::CEILINGS;
use crate::oracle::{Failure, Symptom};
use crate::setup::ClusterKind;
use crate::stories::{GROUPS_PER_SEED, Step, Story};
use crate::summary::Summary;
use crate::world;

const LONG_SEEDS: Range<u64> = 0..24;
const FRESH_SEEDS_MINUTES: u64 = 30;
const GATE_SEEDS: Range<u64> = 0..4;
const STACK_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum OnHarm {
    #[default]
    Shrink,
    Stop,
    Count,
}

/// Which seeds and stories to play. An empty filter selects everything.
#[derive(Default)]
pub struct Search {
    pub(crate) seeds: Range<u64>,
    /// No further seed begins after this time.
    time_limit: Option<Duration>,
    group: Option<usize>,
    /// The groups play these steps in place of those that they draw.
    steps: Vec<Step>,
    /// The symptoms that the chosen stories have.
    expected: BTreeSet<Symptom>,
    bug: Option<PlantedBug>,
    on_harm: OnHarm,
    shows_all_timelines: bool,
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number"))
}

fn parse_symptom(name: &str) -> Result<Symptom, String> {
    let mut rates = CEILINGS.iter().map(|(symptom, _)| *symptom);
    let found = rates.find(|symptom| format!("{symptom:?}") == name);
    found.ok_or_else(|| {
        format!("SIM_EXPECT has {name:?}; name only symptoms with a ceiling in oracle/symptom.rs")
    })
}

fn parse_bug(name: &str) -> Result<PlantedBug, String> {
    match name {
        "loss" => Ok(PlantedBug::TimeNamesLoss),
        "repeat" => Ok(PlantedBug::LivePlanNotRebased),
        "claim" => Ok(PlantedBug::SkipBeginsEarly),
        "busy" => Ok(PlantedBug::CommitsInPauseIgnored),
        "consent" => Ok(PlantedBug::ConsentAssumed),
        _ => Err(format!("SIM_BUG is {name:?}; choose loss, repeat, claim, busy or consent")),
    }
}

/// Leaves out steps for as long as the rest still fails. No single step of the result can be left out.
pub(crate) fn shrink<T: Clone>(mut steps: Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut index = steps.len();
    while index > 0 && steps.len() > 1 {
        index -= 1;
        let mut fewer = steps.clone();
        fewer.remove(index);
        if fails(&fewer) {
            steps = fewer;
            index = steps.len();
        }
    }
    steps
}

impl Search {
    /// The search that the variables `SIM_…` describe. Without them, it plays the seeds of the gate, or with
    /// `TEST_LENGTH=long` more fixed ones.
    ///
    /// # Errors
    /// If a variable has an invalid value.
    pub fn from_environment() -> Result<Self, String> {
        Self::from_variables(|name| env::var(name).ok())
    }

    /// The search for a line of variables, as a failure prints it.
    ///
    /// # Errors
    /// If a variable has an invalid value.
    pub fn from_line(line: &str) -> Result<Self, String> {
        let variables = || line.split(' ').filter_map(|word| word.split_once('='));
        Self::from_variables(|wanted| Some(variables().find(|(name, _)| *name == wanted)?.1.to_owned()))
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let mut search = Self { seeds: GATE_SEEDS, ..Self::default() };
        let mut minutes = variable("SIM_MINUTES").as_deref().map(parse_number).transpose()?;
        let is_long = variable("TEST_LENGTH").as_deref() == Some("long");
        match variable("SIM_SEEDS").as_deref() {
            None if is_long => search.seeds = LONG_SEEDS,
            None => {}
            Some("fresh") => {
                search.seeds = fastrand::u64(1_000..1_000_000_000)..u64::MAX;
                minutes.get_or_insert(FRESH_SEEDS_MINUTES);
            }
            Some(text) => {
                search.seeds = match text.split_once("..") {
                    Some((first, end)) => parse_number(first)?..parse_number(end)?,
                    None => parse_number(text)?..parse_number(text)?.saturating_add(1),
                };
            }
        }
        search.time_limit = minutes.map(|minutes| Duration::from_secs(minutes * 60));

        if let Some(text) = variable("SIM_GROUP") {
            search.group = Some(parse_number(&text)? as usize);
        }
        if let Some(text) = variable("SIM_ACTIONS") {
            search.steps = text.split(',').map(Step::parse).collect::<Result<_, _>>()?;
        }
        if let Some(text) = variable("SIM_EXPECT") {
            search.expected = text.split(',').map(parse_symptom).collect::<Result<_, _>>()?;
        }
        search.bug = variable("SIM_BUG").as_deref().map(parse_bug).transpose()?;
        search.on_harm = match variable("SIM_ON_HARM").as_deref() {
            None | Some("shrink") => OnHarm::Shrink,
            Some("stop") => OnHarm::Stop,
            Some("count") => OnHarm::Count,
            Some(_) => return Err("SIM_ON_HARM must be shrink, stop or count".to_owned()),
        };
        search.shows_all_timelines = variable("SIM_TIMELINES").is_some();
        if search.stories(search.seeds.start).is_empty() {
            return Err(
                "no group fits SIM_GROUP and SIM_ACTIONS; only the odd ones below 24 have trouble".to_owned()
            );
        }
        Ok(search)
    }

    /// Plays the seeds. `show` gets each symptom as soon as its seed has ended.
    pub fn run(&self, show: &dyn Fn(&str)) -> Summary {
        let begin = Instant::now();
        let mut summary = Summary::default();
        if self.has_chosen_stories() {
            summary.expected = Some(self.expected.clone());
        }
        let mut described = BTreeSet::new();
        show(&format!("the first seed is {}", self.seeds.start));
        for seed in self.seeds.clone() {
            self.run_seed(seed, &mut summary, &mut described, show);
            let is_late = self.time_limit.is_some_and(|limit| begin.elapsed() >= limit);
            if is_late || (self.on_harm == OnHarm::Stop && summary.has_harm()) {
                break;
            }
        }
        summary
    }

    /// Whether the stories are no fair sample, so that their rates would mean nothing.
    fn has_chosen_stories(&self) -> bool {
        self.group.is_some() || !self.steps.is_empty()
    }

    pub(crate) fn stories(&self, seed: u64) -> Vec<Story> {
        let numbers = (0..GROUPS_PER_SEED).filter(|number| self.group.is_none_or(|group| group == *number));
        if self.steps.is_empty() {
            return numbers.map(|number| Story::draw(seed, number)).collect();
        }
        numbers.filter_map(|number| Story::with_steps(seed, number, &self.steps)).collect()
    }

    /// `described` has the kinds of harm whose timeline was shown.
    fn run_seed(
        &self,
        seed: u64,
        summary: &mut Summary,
        described: &mut BTreeSet<(Symptom, String)>,
        show: &dyn Fn(&str),
    ) {
        summary.seeds += 1;
        let stories = self.stories(seed);
        let Some(reports) = self.play(seed, &stories) else {
            show(&format!("SIM_SEEDS={seed} FAILS with a panic"));
            summary.panicked_seeds.push(seed);
            return;
        };
        summary.stories += stories.len();

        for report in reports {
            let story = stories.iter().find(|story| Some(story.number) == report.group);
            let variables = format!("SIM_SEEDS={seed} {}", story.map(Story::to_string).unwrap_or_default());
            summary.add(&variables, &report.failures);
            let kinds: BTreeSet<_> = report.failures.iter().map(Failure::kind).collect();
            for (symptom, subject) in kinds {
                let class = if symptom.is_harm() { "HARM" } else { "rate" };
                show(&format!("{class}: {symptom:?} ({subject}): {variables}"));
            }

            // The later harm of a story is mostly a consequence of its first.
            let first_harm = report.failures.iter().find(|failure| failure.symptom.is_harm());
            if let Some(harm) = first_harm
                && described.insert(harm.kind())
            {
                let shortest = story.and_then(|story| self.describe_shortest(seed, story, harm));
                show(&shortest.unwrap_or_else(|| describe(&variables, seed, &report)));
                continue;
            }
            let is_unexpected =
                report.failures.iter().any(|failure| !self.expected.contains(&failure.symptom));
            if self.shows_all_timelines || (self.has_chosen_stories() && is_unexpected) {
                show(&describe(&variables, seed, &report));
            }
        }
    }

    /// Returns `None` if no shorter story has the same kind of harm, or if the search does not shrink.
    fn describe_shortest(&self, seed: u64, story: &Story, harm: &Failure) -> Option<String> {
        if self.on_harm != OnHarm::Shrink {
            return None;
        }
        let has_same_harm =
            |report: &&Report| report.failures.iter().any(|other| other.kind() == harm.kind());
        let mut description = None;
        shrink(story.steps.clone(), |steps| {
            let mut shorter = story.clone();
            shorter.steps = steps.to_vec();
            let variables = format!("shrunk to SIM_SEEDS={seed} {shorter}");
            let reports = self.play(seed, &[shorter]).unwrap_or_default();
            let Some(report) = reports.iter().find(has_same_harm) else { return false };
            description = Some(describe(&variables, seed, report));
            true
        });
        description
    }

    /// Returns `None` after a panic, whose message names the seed.
    pub(crate) fn play(&self, seed: u64, stories: &[Story]) -> Option<Vec<Report>> {
        let builder = thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES);
        thread::scope(|scope| {
            let world = builder.spawn_scoped(scope, || world::play(seed, self.bug, stories));
            world.expect("the system has a free thread").join().ok()
        })
    }
}

fn describe(variables: &str, seed: u64, report: &Report) -> String {
    let mut text = format!("\n{variables}, cluster {}\n", ClusterKind::for_seed(seed).name());
    for Failure { symptom, subject, details } in &report.failures {
        text += &format!("{symptom:?} ({subject}): {details}\n");
    }
    text + &report.timeline.join("\n") + "\n"
}
