//! Numbers and strings in entries. Numbers have seven bits in each byte, the lowest first; signed ones are
//! zigzag-encoded.

use super::FormatError;

pub(crate) fn put_unsigned(out: &mut Vec<u8>, number: impl Into<u128>) {
    let mut number = number.into();
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn put_count(out: &mut Vec<u8>, count: usize) {
    put_unsigned(out, count as u64);
}

/// Maps 0, -1, 1, -2 to 0, 1, 2, 3 and so on, so that a small negative number takes few bytes too.
pub(super) const fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

pub(super) const fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

pub(crate) fn put_signed(out: &mut Vec<u8>, number: impl Into<i64>) {
    put_unsigned(out, zigzag(number.into()));
}

/// Writes 0 for `None`, and otherwise one more than the zigzag-encoded number.
pub(super) fn put_optional(out: &mut Vec<u8>, number: Option<impl Into<i64>>) {
    put_unsigned(out, number.map_or(0, |number| u128::from(zigzag(number.into())) + 1));
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Bytes that are not read yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

/// The longest number: 64 bits and two flags.
const NUMBER_BYTES_MAX: usize = 10;

impl<'a> Input<'a> {
    pub(super) fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], FormatError> {
        let (taken, rest) =
            self.0.split_at_checked(count).ok_or(FormatError::Damaged("an entry ends early"))?;
        self.0 = rest;
        Ok(taken)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], FormatError> {
        Ok(self.take(N)?.try_into().expect("it has this length"))
    }

    pub(super) fn byte(&mut self) -> Result<u8, FormatError> {
        Ok(self.take(1)?[0])
    }

    /// Reads what [`put_unsigned`] has written. The highest bit of a byte says that another byte follows.
    pub(crate) fn unsigned<T: TryFrom<u128>>(&mut self) -> Result<T, FormatError> {
        let mut number = 0;
        for index in 0..NUMBER_BYTES_MAX {
            let byte = self.byte()?;
            number |= u128::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                return narrow(number);
            }
        }
        Err(OUT_OF_RANGE)
    }

    pub(crate) fn signed<T: TryFrom<i64>>(&mut self) -> Result<T, FormatError> {
        narrow(unzigzag(self.unsigned()?))
    }

    /// Reads what [`put_optional`] has written.
    pub(super) fn optional<T: TryFrom<i64>>(&mut self) -> Result<Option<T>, FormatError> {
        let stored: u128 = self.unsigned()?;
        if stored == 0 {
            return Ok(None);
        }
        let number = unzigzag(narrow(stored - 1)?);
        narrow(number).map(Some)
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], FormatError> {
        let count = self.unsigned()?;
        self.take(count)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, FormatError> {
        str::from_utf8(self.bytes()?).map_err(|_| FormatError::Damaged("a name is not UTF-8"))
    }
}

const OUT_OF_RANGE: FormatError = FormatError::Damaged("a number is out of range");

/// Converts a number to a smaller type. A number that does not fit is damage.
pub(super) fn narrow<F, T: TryFrom<F>>(number: F) -> Result<T, FormatError> {
    T::try_from(number).map_err(|_| OUT_OF_RANGE)
}
