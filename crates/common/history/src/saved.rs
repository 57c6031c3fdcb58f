//! Saves state in memory as bytes, field by field, for a cache that only the same version reads.
//!
//! Samples hold what a history needs, and a recorder that is restored from them knows a little less than
//! before. A cache must not change any answer, so it saves every field. The types of the model have no
//! dependency on serde, which the embedded library would inherit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use milepost_model::{Generation, LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId};

use crate::format::bytes::{Input, put_bytes, put_signed, put_unsigned};

/// A value that can be saved and loaded again.
pub trait Saved: Sized {
    /// Appends the bytes of the value.
    fn save(&self, out: &mut Vec<u8>);

    /// Takes a value from the start of the input. Returns `None` if the bytes are no such value.
    fn load(input: &mut &[u8]) -> Option<Self>;
}

/// Implements [`Saved`](crate::saved::Saved) for a struct. It does not compile if a field is left out.
#[macro_export]
macro_rules! save_fields {
    ($type:ident $(<$item:ident>)? { $($field:ident),+ $(,)? }) => {
        impl$(<$item: $crate::saved::Saved>)? $crate::saved::Saved for $type$(<$item>)? {
            fn save(&self, out: &mut Vec<u8>) {
                $($crate::saved::Saved::save(&self.$field, out);)+
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: $crate::saved::Saved::load(input)?),+ })
            }
        }
    };
}

fn read<'a, T, E>(input: &mut &'a [u8], parse: impl FnOnce(&mut Input<'a>) -> Result<T, E>) -> Option<T> {
    let mut rest = Input(input);
    let value = parse(&mut rest).ok()?;
    *input = rest.0;
    Some(value)
}

macro_rules! save_numbers {
    ($put:ident, $take:ident, $wide:ty: $($type:ty),+) => {$(
        impl Saved for $type {
            fn save(&self, out: &mut Vec<u8>) {
                $put(out, *self as $wide);
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                read(input, Input::$take)
            }
        }
    )+};
}

save_numbers!(put_unsigned, unsigned, u128: u8, u16, u32, u64, usize);
save_numbers!(put_signed, signed, i64: i32, i64);

macro_rules! save_newtypes {
    ($($type:ty),+) => {$(
        impl Saved for $type {
            fn save(&self, out: &mut Vec<u8>) {
                self.0.save(out);
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                Saved::load(input).map(Self)
            }
        }
    )+};
}

save_newtypes!(Generation, LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId);

macro_rules! save_lists {
    ($($type:ident $(where $bound:ident)?),+) => {$(
        impl<T: Saved $(+ $bound)?> Saved for $type<T> {
            fn save(&self, out: &mut Vec<u8>) {
                self.len().save(out);
                for item in self {
                    item.save(out);
                }
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                (0..usize::load(input)?).map(|_| T::load(input)).collect()
            }
        }
    )+};
}

save_lists!(Vec, VecDeque, BTreeSet where Ord);

macro_rules! save_pointers {
    ($($type:ident),+) => {$(
        impl<T: Saved> Saved for $type<T> {
            fn save(&self, out: &mut Vec<u8>) {
                T::save(self, out);
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                T::load(input).map(Self::new)
            }
        }
    )+};
}

save_pointers!(Arc, Box);

macro_rules! save_texts {
    ($($type:ty),+) => {$(
        impl Saved for $type {
            fn save(&self, out: &mut Vec<u8>) {
                put_bytes(out, self.as_bytes());
            }

            fn load(input: &mut &[u8]) -> Option<Self> {
                read(input, Input::text).map(Self::from)
            }
        }
    )+};
}

save_texts!(String, Arc<str>);

impl Saved for bool {
    fn save(&self, out: &mut Vec<u8>) {
        u8::from(*self).save(out);
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        Some(u8::load(input)? != 0)
    }
}

impl<T: Saved> Saved for Option<T> {
    fn save(&self, out: &mut Vec<u8>) {
        self.is_some().save(out);
        if let Some(value) = self {
            value.save(out);
        }
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        if bool::load(input)? { T::load(input).map(Some) } else { Some(None) }
    }
}

impl<A: Saved, B: Saved> Saved for (A, B) {
    fn save(&self, out: &mut Vec<u8>) {
        self.0.save(out);
        self.1.save(out);
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        Some((A::load(input)?, B::load(input)?))
    }
}

impl<T: Saved, const N: usize> Saved for [T; N] {
    fn save(&self, out: &mut Vec<u8>) {
        for item in self {
            item.save(out);
        }
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        let items: Vec<T> = (0..N).map(|_| T::load(input)).collect::<Option<_>>()?;
        items.try_into().ok()
    }
}

impl<K: Saved + Ord, V: Saved> Saved for BTreeMap<K, V> {
    fn save(&self, out: &mut Vec<u8>) {
        self.len().save(out);
        for (key, value) in self {
            key.save(out);
            value.save(out);
        }
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        (0..usize::load(input)?).map(|_| <(K, V)>::load(input)).collect()
    }
}
