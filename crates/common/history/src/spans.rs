//! Sets of times.

use std::ops::RangeInclusive;

use milepost_model::Timestamp;

use crate::event::Gap;

pub(crate) type Span = RangeInclusive<Timestamp>;

pub(crate) const BEGINNING: Timestamp = Timestamp(i64::MIN);

/// Spans that are sorted, and do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spans(Vec<Span>);

impl Spans {
    /// All time up to `until`, except for these gaps.
    pub(crate) fn without_gaps<'a>(until: Timestamp, gaps: impl Iterator<Item = &'a Gap>) -> Self {
        let gaps: Self = gaps.map(|gap| gap.from.unwrap_or(BEGINNING)..=gap.until).collect();
        let mut spans = Vec::new();
        let mut start = BEGINNING;
        for gap in gaps.0 {
            if start < *gap.start() {
                spans.push(start..=until.min(gap.start().plus_ms(-1)));
            }
            if *gap.end() >= until {
                return spans.into_iter().collect();
            }
            start = gap.end().plus_ms(1);
        }
        spans.push(start..=until);
        spans.into_iter().collect()
    }

    pub(crate) fn contains(&self, span: &Span) -> bool {
        let index = self.0.partition_point(|own| own.end() < span.end());
        self.0.get(index).is_some_and(|own| own.start() <= span.start())
    }

    pub(crate) fn end(&self) -> Option<Timestamp> {
        self.0.last().map(|span| *span.end())
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Span> + ExactSizeIterator + '_ {
        self.0.iter().cloned()
    }
}

impl FromIterator<Span> for Spans {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        let mut spans: Vec<Span> = spans.into_iter().filter(|span| !span.is_empty()).collect();
        spans.sort_by_key(|span| *span.start());
        spans.dedup_by(|later, earlier| {
            let overlaps = later.start() <= earlier.end();
            if overlaps {
                *earlier = *earlier.start()..=*earlier.end().max(later.end());
            }
            overlaps
        });
        Self(spans)
    }
}
