//! Counts the stories with each symptom, and decides whether a run has passed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::oracle::symptom::{CEILINGS, count_max};
use crate::oracle::{Failure, Symptom};

/// The result of a [`Search`](crate::Search).
#[derive(Default)]
pub struct Summary {
    pub(crate) seeds: usize,
    pub(crate) stories: usize,
    pub(crate) panicked_seeds: Vec<u64>,
    /// The symptoms that chosen stories must have. Drawn stories have the ceilings instead.
    pub(crate) expected: Option<BTreeSet<Symptom>>,
    /// For each symptom, the variables that play the stories with it.
    found: BTreeMap<Symptom, Vec<String>>,
}

impl Summary {
    /// Notes the failures of one story. Each symptom counts once.
    pub(crate) fn add(&mut self, variables: &str, failures: &[Failure]) {
        let symptoms: BTreeSet<Symptom> = failures.iter().map(|failure| failure.symptom).collect();
        for symptom in symptoms {
            self.found.entry(symptom).or_default().push(variables.to_owned());
        }
    }

    pub(crate) fn count(&self, symptom: Symptom) -> usize {
        self.found.get(&symptom).map_or(0, Vec::len)
    }

    pub(crate) fn has_harm(&self) -> bool {
        self.found.keys().any(|symptom| symptom.is_harm())
    }

    /// Whether something was played, and nothing has failed.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        self.reasons_to_fail().is_empty()
    }

    fn reasons_to_fail(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        if self.stories == 0 {
            reasons.push("no story was played to its end".to_owned());
        }
        if !self.panicked_seeds.is_empty() {
            reasons.push(format!("the seeds {:?} have panicked", self.panicked_seeds));
        }

        for (symptom, stories) in self.found.iter().filter(|(symptom, _)| symptom.is_harm()) {
            reasons.push(format!("harm: {symptom:?} in {} stories, first {}", stories.len(), stories[0]));
        }

        if let Some(expected) = &self.expected {
            let found: BTreeSet<Symptom> =
                self.found.keys().copied().filter(|symptom| !symptom.is_harm()).collect();
            if found != *expected {
                reasons.push(format!(
                    "the stories have the symptoms {found:?}, but SIM_EXPECT has {expected:?}"
                ));
            }
            return reasons;
        }
        for &(symptom, ceiling) in CEILINGS {
            if self.count(symptom) > count_max(ceiling, self.stories) {
                reasons.push(format!("{symptom:?} is above its ceiling, first {}", self.found[&symptom][0]));
            }
        }
        reasons
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{} seeds, {} stories", self.seeds, self.stories)?;
        if self.expected.is_none() {
            writeln!(f, "{:24}{:>8}{:>9}{:>9}", "symptom", "stories", "rate", "ceiling")?;
            for &(symptom, ceiling) in CEILINGS {
                let count = self.count(symptom);
                let percent = 100.0 * count as f64 / self.stories.max(1) as f64;
                writeln!(f, "{:24}{count:8}{percent:7.1} %{ceiling:7.1} %", format!("{symptom:?}"))?;
            }
        }
        for reason in self.reasons_to_fail() {
            writeln!(f, "FAILS: {reason}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(stories: usize, symptom: Symptom, count: usize) -> Summary {
        let mut summary = Summary { stories, ..Summary::default() };
        for _ in 0..count {
            summary.add("", &[Failure::new(symptom, "one", ""), Failure::new(symptom, "another", "")]);
        }
        summary
    }

    #[test]
    fn one_harm_fails_any_run_and_a_rate_only_above_its_ceiling() {
        assert!(!summary(100_000, Symptom::Missed, 1).has_passed());
        for &(symptom, ceiling) in CEILINGS {
            let at_ceiling = (ceiling * 1_000.0) as usize;
            assert!(summary(100_000, symptom, at_ceiling).has_passed());
            assert!(!summary(100_000, symptom, at_ceiling * 3 / 2).has_passed());
        }
        assert!(!summary(0, Symptom::Missed, 0).has_passed());
    }

    #[test]
    fn a_chosen_story_must_have_exactly_the_expected_symptoms() {
        let passes = |expected: &[Symptom], count| {
            let expected = Some(expected.iter().copied().collect());
            Summary { expected, ..summary(1, Symptom::LateAlert, count) }.has_passed()
        };
        assert!(passes(&[], 0) && passes(&[Symptom::LateAlert], 1));
        assert!(!passes(&[], 1) && !passes(&[Symptom::LateAlert], 0));
    }
}
