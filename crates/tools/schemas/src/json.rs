//! Writes JSON within limits. Every value adds text, so the limit of the text also limits the time.

use std::fmt::Write as _;
use std::ops::Range;

use jiff::Timestamp;
use serde::Serialize;
use serde::de::IgnoredAny;

/// The decoders recurse once for each level. Protobuf's own libraries have the same limit.
const DEPTH_MAX: usize = 100;
/// The text for any input, and for each of its bytes: one byte can stand for a long field name, and a null needs none.
const TEXT_BYTES_FIXED: usize = 64 << 10;
const TEXT_BYTES_PER_BYTE: usize = 64;
const TEXT_BYTES_MAX: usize = 8 << 20;
/// About 300 digits. The conversion takes quadratic time.
const DECIMAL_BYTES_MAX: usize = 128;
/// A larger scale is written as an exponent.
const SCALE_MAX: usize = 300;

/// The steps that add no text, such as comparing the branches of a union.
const STEPS_MAX: usize = 20_000_000;
/// The key for the name of a type, as in Protobuf's own JSON. No valid name of a field begins so.
pub(crate) const TYPE_KEY: &str = "@type";

/// An entry of an object, and where the text has it.
pub(crate) struct Entry<'a> {
    key: &'a [u8],
    place: Range<usize>,
}

pub(crate) struct Writer {
    text: String,
    bytes_max: usize,
    depth: usize,
    steps: usize,
    is_annotated: bool,
    has_left_out_annotations: bool,
}

impl Writer {
    pub(crate) fn for_input_of(bytes: usize) -> Self {
        let bytes_max = TEXT_BYTES_MAX.min(TEXT_BYTES_FIXED + TEXT_BYTES_PER_BYTE * bytes);
        Self {
            text: String::new(),
            bytes_max,
            depth: 0,
            steps: 0,
            is_annotated: false,
            has_left_out_annotations: false,
        }
    }

    pub(crate) fn with_annotations(self) -> Self {
        Self { is_annotated: true, ..self }
    }

    /// Whether to write the annotated form of a value that has one. A plain writer remembers the question.
    pub(crate) fn asks_for_annotation(&mut self) -> bool {
        self.has_left_out_annotations = !self.is_annotated;
        self.is_annotated
    }

    pub(crate) fn has_left_out_annotations(&self) -> bool {
        self.has_left_out_annotations
    }

    /// Counts work that adds no text.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), String> {
        self.steps += steps;
        if self.steps > STEPS_MAX {
            return Err(format!("the data takes more than {STEPS_MAX} steps"));
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> String {
        self.text
    }

    fn push(&mut self, text: &str) -> Result<(), String> {
        if self.text.len() + text.len() > self.bytes_max {
            return Err(format!("its JSON would have more than {} bytes", self.bytes_max));
        }
        if !self.text.is_empty() && !self.text.ends_with(['[', '{', ':']) {
            self.text.push(',');
        }
        self.text.push_str(text);
        Ok(())
    }

    /// Counts a level, also one that writes no brackets.
    pub(crate) fn nested(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        if self.depth == DEPTH_MAX {
            return Err(format!("the data has more than {DEPTH_MAX} levels"));
        }
        self.depth += 1;
        inner(self)?;
        self.depth -= 1;
        Ok(())
    }

    pub(crate) fn object(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.push("{")?;
        self.nested(inner).map(|()| self.text.push('}'))
    }

    pub(crate) fn array(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.push("[")?;
        self.nested(inner).map(|()| self.text.push(']'))
    }

    pub(crate) fn key(&mut self, name: &str) -> Result<(), String> {
        self.value(name).map(|()| self.text.push(':'))
    }

    /// Writes an entry that [`Writer::sort`] can move.
    pub(crate) fn entry<'a>(
        &mut self,
        key: &'a [u8],
        value: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<Entry<'a>, String> {
        // A comma comes before each entry but the first.
        let start = if self.text.ends_with('{') { self.text.len() } else { self.text.len() + 1 };
        self.key(&String::from_utf8_lossy(key))?;
        value(self)?;
        Ok(Entry { key, place: start..self.text.len() })
    }

    /// Sorts all entries of the open object by key. Of two entries with the same key, the later one counts.
    pub(crate) fn sort(&mut self, mut entries: Vec<Entry<'_>>) {
        let Some(start) = entries.first().map(|entry| entry.place.start) else { return };
        entries.reverse();
        entries.sort_by_key(|entry| entry.key);
        entries.dedup_by_key(|entry| entry.key);

        let texts: Vec<&str> = entries.into_iter().map(|entry| &self.text[entry.place]).collect();
        let sorted = texts.join(",");
        // Dropped text has taken time, so it still counts.
        let dropped_bytes = self.text.len() - start - sorted.len();
        self.bytes_max = self.bytes_max.saturating_sub(dropped_bytes);
        self.text.replace_range(start.., &sorted);
    }

    /// Invalid UTF-8 becomes U+FFFD, as in Java.
    pub(crate) fn string(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.value(String::from_utf8_lossy(bytes))
    }

    /// Checks JSON without recursion, and keeps its numbers as they are written.
    pub(crate) fn json(&mut self, data: &[u8]) -> Result<(), String> {
        let text = std::str::from_utf8(data).map_err(|_| "a string is not UTF-8")?;
        serde_json::from_str::<IgnoredAny>(text).map_err(|_| "the data is not JSON")?;
        // No string of valid JSON has a line break.
        self.text.extend(text.split(['\n', '\r']).map(|line| line.trim_matches([' ', '\t'])));
        Ok(())
    }

    pub(crate) fn value(&mut self, value: impl Serialize) -> Result<(), String> {
        self.push(&serde_json::to_string(&value).map_err(|error| error.to_string())?)
    }

    pub(crate) fn null(&mut self) -> Result<(), String> {
        self.push("null")
    }

    /// JSON has no numbers that are not finite, so those become strings.
    pub(crate) fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<(), String> {
        let wide: f64 = number.into();
        match wide {
            f64::INFINITY => self.value("Infinity"),
            f64::NEG_INFINITY => self.value("-Infinity"),
            _ if wide.is_nan() => self.value("NaN"),
            _ => self.value(number),
        }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.value(hex(bytes))
    }

    /// A decimal from its unscaled value in two's complement. It is a string, so that no reader rounds it.
    pub(crate) fn decimal(&mut self, unscaled: &[u8], scale: i64) -> Result<(), String> {
        if unscaled.len() > DECIMAL_BYTES_MAX {
            return Err(format!("a decimal has more than {DECIMAL_BYTES_MAX} bytes"));
        }
        let is_negative = unscaled.first().is_some_and(|byte| *byte >= 0x80);
        // The lowest digit comes first. A negative number is its complement plus 1.
        let mut digits = vec![0_u8];
        for (at, byte) in unscaled.iter().enumerate() {
            let is_last = at + 1 == unscaled.len();
            let mut carry =
                if is_negative { u32::from(!byte) + u32::from(is_last) } else { u32::from(*byte) };
            for digit in &mut digits {
                carry += u32::from(*digit) * 256;
                (*digit, carry) = ((carry % 10) as u8, carry / 10);
            }
            while carry > 0 {
                digits.push((carry % 10) as u8);
                carry /= 10;
            }
        }
        let digits: String = digits.iter().rev().map(|digit| char::from(b'0' + digit)).collect();
        let sign = if is_negative { "-" } else { "" };
        self.value(match usize::try_from(scale) {
            Ok(0) => format!("{sign}{digits}"),
            Ok(scale @ ..=SCALE_MAX) => {
                let padded = format!("{digits:0>width$}", width = scale + 1);
                let (whole, fraction) = padded.split_at(padded.len() - scale);
                format!("{sign}{whole}.{fraction}")
            }
            _ => format!("{sign}{digits}e{}", -i128::from(scale)),
        })
    }
}

/// Whether [`Writer::decimal`] takes this unscaled value. Other bytes do not fit the type, and stay bytes.
pub(crate) fn is_decimal(unscaled: &[u8]) -> bool {
    (1..=DECIMAL_BYTES_MAX).contains(&unscaled.len())
}

/// Bytes as `0x` and two digits for each.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold("0x".to_owned(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a string takes any text");
        text
    })
}

/// A time in RFC 3339, unless its year has more than four digits.
pub(crate) fn time(nanoseconds: i128) -> Option<String> {
    const BILLION: i128 = 1_000_000_000;
    let seconds = i64::try_from(nanoseconds.div_euclid(BILLION)).ok()?;
    let time = Timestamp::new(seconds, i32::try_from(nanoseconds.rem_euclid(BILLION)).ok()?).ok()?;
    Some(time.to_string())
}
