//! The notation that describes every message once, and the code that it generates.
//!
//! ```text
//! messages! {
//!     /// The purpose of the structure.
//!     pub struct FancyRequest<'a>: request of Fancy { // the outermost structure names its API
//!         group_id: &'a str [0..],                  // a field, its type, the versions that have it
//!         reason: Option<&'a str> [2..; ignorable] nullable [3..],
//!         partitions: Vec<FancyPartition> [0..],
//!         epoch: i32 [1..] = -1,                    // the default for versions without it; otherwise zero
//!         cluster_id: Option<&'a str> [4..] nullable [4..] tag 0,
//!     }
//!     pub struct FancyPartition { index: i32 [0..] } // a nested one has no API
//! }
//! ```
//!
//! Fields have the order of the wire. Tagged ones come last, in ascending order. `nullable` belongs to
//! `Option` and names the versions in which null can be encoded; in others, `None` becomes an empty value.
//! `ignorable` marks a field that a client can omit without an error if the version does not have it. The
//! table of [`ApiKey`](crate::ApiKey) shows the flexible versions. Types: the integers, `f64`, `bool`,
//! `TopicId`, `ErrorCode`, `&'a str`, `&'a [u8]` (also for records), other structures, `Vec` of each,
//! `Option` of all but numbers, and `SecretBytes<'a>`, which is never printed.

use crate::api::ApiKey;
use crate::error_code::ErrorCode;
use crate::errors::{DecodeError, EncodeError};
use crate::reader::Reader;

/// A whole request or response.
pub trait Message<'a>: Sized + Default {
    /// Its API.
    const API: ApiKey;

    /// Decodes the body at the reader's position. The caller checks that no bytes are left.
    ///
    /// # Errors
    /// The version is not known, or the bytes are not such a body.
    fn decode(reader: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError>;

    /// Appends the body. Leaves out the fields that the version does not have.
    ///
    /// # Errors
    /// The version is not known, or a string or the whole message is longer than the format allows. `out` may
    /// then end with a part of the body.
    fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), EncodeError>;

    /// Checks that [`Self::encode`] leaves out nothing that matters. Clients call it. A server answers with
    /// what the version of the client has.
    ///
    /// # Errors
    /// [`EncodeError::NotInVersion`] with the first field whose value the version cannot contain.
    fn check(&self, version: i16) -> Result<(), EncodeError>;
}

/// A message that clients send.
pub trait Request<'a>: Message<'a> {}

/// A message that servers send.
pub trait Response<'a>: Message<'a> + Clone {
    /// Calls `visit` with each error code in the response, also in nested structures.
    fn for_each_error(&self, visit: &mut dyn FnMut(ErrorCode));

    /// The same response with another `throttle_time_ms`. The few responses that never had this field do not
    /// change.
    #[must_use]
    fn throttled(&self, throttle_time_ms: i32) -> Self;
}

macro_rules! messages {
    ($(
        $(#[$meta:meta])*
        pub struct $name:ident $(<$life:lifetime>)? $(: $direction:ident of $api:ident)? { $($fields:tt)* }
    )+) => {$(
        structure! { [$($life)?] $(#[$meta])* $name { $($fields)* } }
        message! { [$($direction $api)?] $name [$($life)?] }
    )+};
}

macro_rules! structure {
    ([] $($rest:tt)*) => { structure! { ['wire] [] $($rest)* } };
    ([$life:lifetime] $(#[$meta:meta])* $name:ident $($rest:tt)*) => {
        structure! { [$life] [<$life>] $(#[$meta])* $name $($rest)* }
    };
    ([$life:lifetime] [$($generics:tt)*] $(#[$meta:meta])* $name:ident {$(
        $(#[$field_meta:meta])*
        $field:ident: $type:ty [$versions:expr $(; $flag:ident)?]
            $(nullable [$nullable:expr])? $(tag $tag:literal)? $(= $default:expr)?
    ),* $(,)?}) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name $($generics)* {
            $(
                $(#[$field_meta])*
                #[allow(missing_docs)] // A field means what the protocol says; words stand where there is more.
                pub $field: $type,
            )*
        }

        impl $($generics)* Default for $name $($generics)* {
            fn default() -> Self {
                Self { $($field: default_of!($type $(, $default)?),)* }
            }
        }

        impl<$life> $crate::field::Field<$life> for $name $($generics)* {
            fn min_len(shape: $crate::field::Shape) -> usize {
                let mut len = usize::from(shape.flexible);
                $(
                    if !has_tag!($($tag)?) && ($versions).contains(&shape.version) {
                        let shape = shape.field(contains!(shape.version $(, $nullable)?));
                        len += <$type as $crate::field::Field<$life>>::min_len(shape);
                    }
                )*
                len
            }

            #[inline]
            fn read(
                reader: &mut $crate::reader::Reader<$life>,
                shape: $crate::field::Shape,
            ) -> Result<Self, $crate::errors::DecodeError> {
                let mut value = Self::default();
                $(
                    if !has_tag!($($tag)?) && ($versions).contains(&shape.version) {
                        let shape = shape.field(contains!(shape.version $(, $nullable)?));
                        value.$field = $crate::field::Field::read(reader, shape)?;
                    }
                )*
                if shape.flexible {
                    reader.tagged_fields(|_tag, _reader| {
                        $(
                            if has_tag!($($tag)?)
                                && tag_of!($($tag)?) == Some(_tag)
                                && ($versions).contains(&shape.version)
                            {
                                let shape = shape.field(contains!(shape.version $(, $nullable)?));
                                value.$field = $crate::field::Field::read(_reader, shape)?;
                                return Ok(true);
                            }
                        )*
                        Ok(false)
                    })?;
                }
                Ok(value)
            }

            #[inline]
            fn write(
                &self,
                out: &mut Vec<u8>,
                shape: $crate::field::Shape,
            ) -> Result<(), $crate::errors::EncodeError> {
                $(
                    if !has_tag!($($tag)?) && ($versions).contains(&shape.version) {
                        let shape = shape.field(contains!(shape.version $(, $nullable)?));
                        $crate::field::Field::write(&self.$field, out, shape)?;
                    }
                )*
                if shape.flexible $(&& !has_tag!($($tag)?))* {
                    out.push(0);
                } else if shape.flexible {
                    #[allow(unused_mut)] // A structure without tagged fields.
                    let mut tagged = $crate::field::TaggedFields::default();
                    $(
                        if has_tag!($($tag)?)
                            && let Some(tag) = tag_of!($($tag)?)
                            && ($versions).contains(&shape.version)
                            && self.$field != default_of!($type $(, $default)?)
                        {
                            let shape = shape.field(contains!(shape.version $(, $nullable)?));
                            tagged.add(tag, &self.$field, shape)?;
                        }
                    )*
                    tagged.write(out);
                }
                Ok(())
            }

            fn lost_field(
                &self,
                _name: &'static str,
                shape: $crate::field::Shape,
            ) -> Option<&'static str> {
                $(
                    let name = stringify!($field);
                    if ($versions).contains(&shape.version) {
                        let shape = shape.field(contains!(shape.version $(, $nullable)?));
                        let lost = $crate::field::Field::lost_field(&self.$field, name, shape);
                        if lost.is_some() {
                            return lost;
                        }
                    } else if !is_ignorable!($($flag)?) && self.$field != default_of!($type $(, $default)?) {
                        return Some(name);
                    }
                )*
                None
            }

            fn for_each_error(&self, _visit: &mut dyn FnMut($crate::error_code::ErrorCode)) {
                $($crate::field::Field::for_each_error(&self.$field, _visit);)*
            }

            fn set_throttle_time_ms(&mut self, _throttle_time_ms: i32) {
                $(set_throttle_time!($field, self.$field, _throttle_time_ms);)*
            }

            #[cfg(test)]
            fn arbitrary(random: &mut $crate::testing::Random, shape: $crate::field::Shape) -> Self {
                let mut value = Self::default();
                $(
                    if ($versions).contains(&shape.version)
                        && (!has_tag!($($tag)?) || random.below(2) == 1)
                    {
                        let shape = shape.field(contains!(shape.version $(, $nullable)?));
                        value.$field = $crate::field::Field::arbitrary(random, shape);
                    }
                )*
                value
            }

            #[cfg(test)]
            fn sketch(&self) -> $crate::testing::Sketch {
                $crate::testing::Sketch::Structure(vec![
                    $((stringify!($field).to_owned(), $crate::field::Field::sketch(&self.$field)),)*
                ])
            }
        }

        impl<$life> $crate::field::Nullable<$life> for $name $($generics)* {
            fn read_nullable(
                reader: &mut $crate::reader::Reader<$life>,
                shape: $crate::field::Shape,
            ) -> Result<Option<Self>, $crate::errors::DecodeError> {
                $crate::field::read_presence(reader)?
                    .then(|| $crate::field::Field::read(reader, shape.field(false)))
                    .transpose()
            }

            fn write_null(out: &mut Vec<u8>, _shape: $crate::field::Shape) {
                $crate::field::write_presence(out, false);
            }

            fn write_present(
                &self,
                out: &mut Vec<u8>,
                shape: $crate::field::Shape,
            ) -> Result<(), $crate::errors::EncodeError> {
                $crate::field::write_presence(out, true);
                $crate::field::Field::write(self, out, shape.field(false))
            }

            fn write_empty(
                out: &mut Vec<u8>,
                shape: $crate::field::Shape,
            ) -> Result<(), $crate::errors::EncodeError> {
                $crate::field::Field::write(&Self::default(), out, shape.field(false))
            }

            fn min_len_nullable(_shape: $crate::field::Shape) -> usize {
                1
            }
        }
    };
}

macro_rules! message {
    ([] $($nested:tt)*) => {};
    ([$direction:ident $api:ident] $name:ident []) => {
        message! { @impl $direction $api ['wire] [$name] }
    };
    ([$direction:ident $api:ident] $name:ident [$life:lifetime]) => {
        message! { @impl $direction $api [$life] [$name<$life>] }
    };
    (@impl $direction:ident $api:ident [$life:lifetime] [$name:ty]) => {
        impl<$life> $crate::schema::Message<$life> for $name {
            const API: $crate::api::ApiKey = $crate::api::ApiKey::$api;

            fn decode(
                reader: &mut $crate::reader::Reader<$life>,
                version: i16,
            ) -> Result<Self, $crate::errors::DecodeError> {
                if !Self::API.serves(version) {
                    return Err($crate::errors::DecodeError::UnsupportedVersion);
                }
                $crate::field::Field::read(reader, $crate::field::Shape::outermost(Self::API, version))
            }

            fn encode(&self, out: &mut Vec<u8>, version: i16) -> Result<(), $crate::errors::EncodeError> {
                if !Self::API.serves(version) {
                    return Err($crate::errors::EncodeError::UnsupportedVersion);
                }
                $crate::field::Field::write(self, out, $crate::field::Shape::outermost(Self::API, version))
            }

            fn check(&self, version: i16) -> Result<(), $crate::errors::EncodeError> {
                let shape = $crate::field::Shape::outermost(Self::API, version);
                match $crate::field::Field::lost_field(self, "message", shape) {
                    Some(field) => Err($crate::errors::EncodeError::NotInVersion(field)),
                    None => Ok(()),
                }
            }
        }

        message! { @marker $direction [$life] [$name] }
    };
    (@marker request [$life:lifetime] [$name:ty]) => {
        impl<$life> $crate::schema::Request<$life> for $name {}
    };
    (@marker response [$life:lifetime] [$name:ty]) => {
        impl<$life> $crate::schema::Response<$life> for $name {
            fn for_each_error(&self, visit: &mut dyn FnMut($crate::error_code::ErrorCode)) {
                $crate::field::Field::for_each_error(self, visit);
            }

            fn throttled(&self, throttle_time_ms: i32) -> Self {
                let mut response = self.clone();
                $crate::field::Field::set_throttle_time_ms(&mut response, throttle_time_ms);
                response
            }
        }
    };
}

macro_rules! set_throttle_time {
    (throttle_time_ms, $field:expr, $value:expr) => {
        $field = $value
    };
    ($other:ident, $field:expr, $value:expr) => {};
}

macro_rules! default_of {
    ($type:ty) => {
        <$type as Default>::default()
    };
    ($type:ty, $default:expr) => {
        std::convert::identity::<$type>($default)
    };
}

macro_rules! tag_of {
    () => {
        None::<u32>
    };
    ($tag:literal) => {
        Some::<u32>($tag)
    };
}

macro_rules! contains {
    ($version:expr) => {
        false
    };
    ($version:expr, $versions:expr) => {
        ($versions).contains(&$version)
    };
}

/// A literal, so that the compiler drops the unused branch of each field before it generates code.
macro_rules! has_tag {
    () => {
        false
    };
    ($tag:literal) => {
        true
    };
}

macro_rules! is_ignorable {
    () => {
        false
    };
    (ignorable) => {
        true
    };
}
