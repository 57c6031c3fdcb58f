//! Figures of several rounds.

/// How many measurements are compared with as many before them.
const WINDOW: usize = 3;
/// A subject is warm once it has gained less than this share.
const GAIN: f64 = 0.05;

/// The middle and the range of several figures.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize)]
pub struct Spread {
    /// Half of the figures are smaller, half are larger.
    pub median: f64,
    /// The smallest.
    pub min: f64,
    /// The largest.
    pub max: f64,
}

impl Spread {
    /// `None` without figures.
    #[must_use]
    pub fn from_figures(figures: &[f64]) -> Option<Self> {
        let mut sorted = figures.to_vec();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let middle = sorted.len() / 2;
        let median = if sorted.len().is_multiple_of(2) {
            f64::midpoint(sorted[middle - 1], sorted[middle])
        } else {
            sorted[middle]
        };
        Some(Self { median, min, max })
    }
}

/// Whether a subject whose speeds are given, the oldest first, no longer gets faster.
#[must_use]
pub fn is_steady(speeds: &[f64]) -> bool {
    let Some(earlier) = speeds.len().checked_sub(2 * WINDOW) else { return false };
    let (before, after) = speeds[earlier..].split_at(WINDOW);
    after.iter().sum::<f64>() < before.iter().sum::<f64>() * (1.0 + GAIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spread_has_the_middle_and_the_range() {
        assert_eq!(Spread::from_figures(&[3.0, 9.0, 1.0]), Some(Spread { median: 3.0, min: 1.0, max: 9.0 }));
        assert_eq!(
            Spread::from_figures(&[4.0, 1.0, 2.0, 9.0]),
            Some(Spread { median: 3.0, min: 1.0, max: 9.0 })
        );
        assert_eq!(Spread::from_figures(&[]), None);
    }

    #[test]
    fn a_subject_is_warm_when_it_no_longer_gets_faster() {
        assert!(!is_steady(&[100.0; 5]), "too few to compare");
        assert!(!is_steady(&[10.0, 20.0, 40.0, 60.0, 80.0, 90.0]));
        assert!(is_steady(&[10.0, 90.0, 100.0, 98.0, 101.0, 95.0, 102.0]));
    }
}
