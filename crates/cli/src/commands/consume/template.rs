//! The formats of records.

use std::io::{self, Write};

use milepost_client::Record;
use milepost_ops::decoding::{Decoder, Side};
use milepost_ops::documents::content::Content;

use crate::documents::records;
use crate::output;

/// A format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Template {
    /// One JSON object per line.
    Json,
    /// A template: these parts in order.
    Parts(Vec<Part>),
}

/// A part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Text(String),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    Headers,
}

/// Parses `--format`.
pub(super) fn parse(format: &str) -> Result<Template, String> {
    match format {
        "text" => Ok(Template::Parts(vec![Part::Value])),
        "json" => Ok(Template::Json),
        _ if format.contains('%') => parts(format).map(Template::Parts),
        _ => Err("expected text, json, or a template with placeholders such as %v".to_owned()),
    }
}

fn parts(format: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut text = String::new();
    let mut letters = format.chars();
    while let Some(letter) = letters.next() {
        let part = match letter {
            '%' => match letters.next() {
                Some('%') => {
                    text.push('%');
                    continue;
                }
                Some('t') => Part::Topic,
                Some('p') => Part::Partition,
                Some('o') => Part::Offset,
                Some('T') => Part::Timestamp,
                Some('k') => Part::Key,
                Some('v') => Part::Value,
                Some('h') => Part::Headers,
                Some(other) => {
                    return Err(format!("unknown placeholder %{other}; use %t %p %o %T %k %v %h or %%"));
                }
                None => {
                    return Err("unfinished placeholder at the end; write %% for a percent sign".to_owned());
                }
            },
            '\\' => {
                text.push(match letters.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some('\\') => '\\',
                    Some(other) => return Err(format!("unknown escape \\{other}; use \\n \\t or \\\\")),
                    None => return Err("unfinished escape at the end; write \\\\ for a backslash".to_owned()),
                });
                continue;
            }
            other => {
                text.push(other);
                continue;
            }
        };
        if !text.is_empty() {
            parts.push(Part::Text(std::mem::take(&mut text)));
        }
        parts.push(part);
    }
    if !text.is_empty() {
        parts.push(Part::Text(text));
    }
    Ok(parts)
}

impl Template {
    /// Writes a record and a newline. Without a decoder, a template gets its exact bytes.
    pub(super) fn write(
        &self,
        record: &Record<'_>,
        mut decoder: Option<&mut Decoder>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        match self {
            Self::Json => {
                let mut document = records::Record::from(record);
                if let Some(decoder) = decoder {
                    let topic = &record.partition.topic;
                    document.key_decoded = decoder.decode(topic, Side::Key, record.key);
                    document.value_decoded = decoder.decode(topic, Side::Value, record.value);
                }
                output::write_line(&document, out)
            }
            Self::Parts(parts) => {
                for part in parts {
                    part.write(record, decoder.as_deref_mut(), out)?;
                }
                out.write_all(b"\n")
            }
        }
    }
}

impl Part {
    fn write(
        &self,
        record: &Record<'_>,
        decoder: Option<&mut Decoder>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        match self {
            Self::Text(text) => out.write_all(text.as_bytes()),
            Self::Topic => write!(out, "{}", record.partition.topic),
            Self::Partition => write!(out, "{}", record.partition.partition),
            Self::Offset => write!(out, "{}", record.offset),
            // Kafka's value for a record without a timestamp.
            Self::Timestamp => write!(out, "{}", record.timestamp.map_or(-1, |timestamp| timestamp.0)),
            Self::Key | Self::Value => {
                let (side, bytes) =
                    if *self == Self::Key { (Side::Key, record.key) } else { (Side::Value, record.value) };
                let bytes = bytes.unwrap_or_default();
                match decoder.map(|decoder| decoder.decode(&record.partition.topic, side, Some(bytes))) {
                    Some(decoded) => {
                        out.write_all(Content::new(bytes).with_decoded(&decoded).whole().as_bytes())
                    }
                    None => out.write_all(bytes),
                }
            }
            Self::Headers => {
                for (index, header) in record.headers.enumerate() {
                    let comma: &[u8] = if index > 0 { b"," } else { b"" };
                    for bytes in [comma, header.key, b"=", header.value.unwrap_or_default()] {
                        match decoder {
                            Some(_) => out.write_all(Content::new(bytes).whole().as_bytes())?,
                            None => out.write_all(bytes)?,
                        }
                    }
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_parsed() {
        assert_eq!(parse("text"), Ok(Template::Parts(vec![Part::Value])));
        assert_eq!(parse("json"), Ok(Template::Json));
        let text = |text: &str| Part::Text(text.to_owned());
        let expected = vec![text("a% "), Part::Topic, text("\t"), Part::Key, Part::Value, text("\\n\n")];
        assert_eq!(parse(r"a%% %t\t%k%v\\n\n"), Ok(Template::Parts(expected)));
        assert_eq!(
            parse("%p%o%T%h").map(|template| matches!(template, Template::Parts(parts) if parts.len() == 4)),
            Ok(true)
        );
    }

    #[test]
    fn an_invalid_template_is_refused() {
        for format in ["", "yaml", "%x", "100%", r"%v\", r"%v\x"] {
            assert!(parse(format).is_err(), "{format}");
        }
    }
}
