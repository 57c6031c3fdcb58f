//! An `Option<Timestamp>` in half the memory. The recorder keeps six for each group.

use std::num::NonZeroI64;

use milepost_model::Timestamp;

use crate::saved::Saved;

/// A time is stored with its sign bit flipped, so that only `i64::MIN` would become zero, which stands for
/// `None`. That earliest possible time is therefore stored as a millisecond later.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OptionalTime(Option<NonZeroI64>);

impl OptionalTime {
    pub(crate) const NONE: Self = Self(None);

    #[inline]
    pub(crate) fn some(time: Timestamp) -> Self {
        Self(NonZeroI64::new(time.0.max(i64::MIN + 1) ^ i64::MIN))
    }

    #[inline]
    pub(crate) fn get(self) -> Option<Timestamp> {
        self.0.map(|bits| Timestamp(bits.get() ^ i64::MIN))
    }

    #[inline]
    pub(crate) fn is_some(self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(crate) fn get_or_insert(&mut self, time: Timestamp) -> Timestamp {
        if let Some(known) = self.get() {
            return known;
        }
        *self = Self::some(time);
        time
    }

    pub(crate) fn take(&mut self) -> Option<Timestamp> {
        std::mem::take(self).get()
    }
}

impl From<Option<Timestamp>> for OptionalTime {
    fn from(time: Option<Timestamp>) -> Self {
        time.map_or(Self::NONE, Self::some)
    }
}

impl Saved for OptionalTime {
    fn save(&self, out: &mut Vec<u8>) {
        self.get().save(out);
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        Option::<Timestamp>::load(input).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_time_is_taken_for_none() {
        for time in [i64::MIN + 1, -1, 0, 1, i64::MAX].map(Timestamp) {
            let mut optional = OptionalTime::NONE;
            assert_eq!([time, Timestamp(7)].map(|new| optional.get_or_insert(new)), [time; 2]);
            assert_eq!([optional.take(), optional.get()], [Some(time), None]);
        }
        assert_eq!(OptionalTime::some(Timestamp(i64::MIN)).get(), Some(Timestamp(i64::MIN + 1)));
    }
}
