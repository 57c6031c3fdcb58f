//! The result of a comparison as Markdown: a table for each workload.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::{DiskFigures, Document, Entry, Figures, Outcome, Spread, Subject, SubjectFigures};

/// The whole text.
pub(crate) fn render<S: Subject>(document: &Document<S>) -> String {
    let length = if document.seconds == 0 { String::new() } else { format!(" of {} s", document.seconds) };
    let mut text = format!(
        "Each figure is the median of {} rounds{length}, with the smallest and the largest. A ratio compares figures of the same round.\n",
        document.rounds
    );
    if document.scale < 1.0 {
        add(
            &mut text,
            &format!("Groups, members and records are reduced to {} of their full number.", document.scale),
        );
    }
    for entry in &document.workloads {
        workload(&mut text, entry);
    }
    text
}

fn add(text: &mut String, line: &str) {
    writeln!(text, "{line}").expect("writing to a string never fails");
}

fn row(text: &mut String, cells: &[String]) {
    add(text, &format!("| {} |", cells.join(" | ")));
}

fn heading(text: &mut String, cells: &[String]) {
    row(text, cells);
    row(text, &vec!["---".to_owned(); cells.len()]);
}

fn workload<S: Subject>(text: &mut String, entry: &Entry<S>) {
    add(text, &format!("\n### {}\n\n{}\n", entry.name, entry.description));
    match &entry.outcome {
        Outcome::Failed { error } => add(text, &format!("Not measured: {error}")),
        Outcome::Measured { disk, subjects, ratios } => {
            figures(text, subjects, ratios);
            notes(text, *disk, subjects);
        }
    }
}

fn figures<S: Subject>(
    text: &mut String,
    subjects: &BTreeMap<S, SubjectFigures>,
    ratios: &BTreeMap<S, Figures>,
) {
    let names = subjects.keys().map(|subject| subject.name().to_owned());
    let ratio_names = ratios.keys().map(|subject| format!("{} ÷ {}", S::OWN.name(), subject.name()));
    heading(text, &std::iter::once(String::new()).chain(names).chain(ratio_names).collect::<Vec<_>>());
    let first = subjects.values().next();
    for metric in first.into_iter().flat_map(|subject| subject.figures.keys()) {
        let cell = |figures: &Figures| figures.get(metric).map_or_else(String::new, spread);
        let measured = subjects.values().map(|subject| cell(&subject.figures));
        let cells =
            std::iter::once(metric.name().to_owned()).chain(measured).chain(ratios.values().map(cell));
        row(text, &cells.collect::<Vec<_>>());
    }
}

fn notes<S: Subject>(text: &mut String, disk: DiskFigures, subjects: &BTreeMap<S, SubjectFigures>) {
    add(
        text,
        &format!("\nDisk: write and sync of 4 KiB p50 {:.3} ms, p99 {:.3} ms.", disk.p50_ms, disk.p99_ms),
    );
    for (subject, figures) in subjects {
        if figures.rounds_limited_by_generator > 0 {
            let rounds = figures.rounds_limited_by_generator;
            let name = subject.name();
            add(
                text,
                &format!(
                    "The load generator was the limit for {name}, which may be able to do more (rounds: {rounds})."
                ),
            );
        }
        if !figures.was_steady {
            add(
                text,
                &format!("The rate of {} was not steady yet when the first round began.", subject.name()),
            );
        }
    }
}

fn spread(spread: &Spread) -> String {
    if spread.min == spread.max {
        return number(spread.median);
    }
    format!("{} ({} to {})", number(spread.median), number(spread.min), number(spread.max))
}

/// A number with three significant digits, or all digits before the point.
fn number(figure: f64) -> String {
    let decimals = match figure.abs() {
        100.0.. => 0,
        10.0.. => 1,
        1.0.. => 2,
        _ => 3,
    };
    let text = format!("{figure:.decimals$}");
    if decimals > 0 {
        return text;
    }
    let separated = |(index, digit): (usize, char)| {
        let is_first_of_three = index > 0 && (text.len() - index).is_multiple_of(3);
        is_first_of_three.then_some(',').into_iter().chain(std::iter::once(digit))
    };
    text.chars().enumerate().flat_map(separated).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::Metric;

    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
    pub(crate) enum Server {
        Milepost,
        Kafka,
    }

    impl Subject for Server {
        const OWN: Self = Self::Milepost;

        fn name(self) -> &'static str {
            match self {
                Self::Milepost => "milepost",
                Self::Kafka => "Kafka",
            }
        }
    }

    fn server(rate: f64, limited: usize) -> SubjectFigures {
        let spread = |median: f64| Spread { median, min: median, max: median * 2.0 };
        let figures =
            BTreeMap::from([(Metric::RequestsPerSecond, spread(rate)), (Metric::P50Ms, spread(0.5))]);
        SubjectFigures { figures, was_steady: true, rounds_limited_by_generator: limited }
    }

    #[test]
    fn a_table_has_figures_ratios_and_warnings() {
        let ratio = Spread { median: 2.5, min: 2.0, max: 3.0 };
        let outcome = Outcome::Measured {
            disk: DiskFigures { p50_ms: 0.1, p99_ms: 0.25 },
            subjects: BTreeMap::from([
                (Server::Milepost, server(50_000.0, 2)),
                (Server::Kafka, server(20_000.0, 0)),
            ]),
            ratios: BTreeMap::from([(Server::Kafka, BTreeMap::from([(Metric::RequestsPerSecond, ratio)]))]),
        };
        let entry = Entry::new("w", "Work.", outcome);
        let failed = Outcome::Failed { error: "no Java".to_owned() };
        let failed = Entry::new("v", "More.", failed);
        let document = Document { rounds: 3, seconds: 5, scale: 1.0, workloads: vec![entry, failed] };
        let expected = "\
Each figure is the median of 3 rounds of 5 s, with the smallest and the largest. A ratio compares figures of the same round.

### w

Work.

|  | milepost | Kafka | milepost ÷ Kafka |
| --- | --- | --- | --- |
| requests/s | 50,000 (50,000 to 100,000) | 20,000 (20,000 to 40,000) | 2.50 (2.00 to 3.00) |
| p50, ms | 0.500 (0.500 to 1.00) | 0.500 (0.500 to 1.00) |  |

Disk: write and sync of 4 KiB p50 0.100 ms, p99 0.250 ms.
The load generator was the limit for milepost, which may be able to do more (rounds: 2).

### v

More.

Not measured: no Java
";
        assert_eq!(render(&document), expected);
    }

    #[test]
    fn numbers_have_three_digits_or_more() {
        let numbers = [0.0123, 3.256, 42.42, 999.4, 1000.0, 1_234_567.0];
        assert_eq!(numbers.map(number), ["0.012", "3.26", "42.4", "999", "1,000", "1,234,567"]);
    }
}
