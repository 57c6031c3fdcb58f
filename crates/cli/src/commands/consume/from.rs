//! Parses where to start.

use milepost_client::start::Start;
use milepost_kafka_admin::target::PastTarget;
use milepost_kafka_admin::time::{TIMES, parse_time};
use milepost_model::Offset;

use crate::host;
use crate::typed;

/// Where `consume` starts.
#[derive(Clone, Debug)]
pub(super) enum StartingPoint {
    InLog(Start),
    /// Where a group was.
    Past(PastTarget),
}

pub(super) fn parse_place(text: &str) -> Result<StartingPoint, String> {
    match PastTarget::parse(text, host::now()) {
        Some(past) => past.map(StartingPoint::Past).map_err(|error| typed::correction(&error)),
        None => parse(text).map(StartingPoint::InLog),
    }
}

pub(crate) fn parse(text: &str) -> Result<Start, String> {
    if let Some(time) = text.strip_prefix('@') {
        return parse_time(time, host::now()).map(Start::Since).map_err(|error| typed::correction(&error));
    }
    let start = if text.eq_ignore_ascii_case("earliest") {
        Some(Start::Earliest)
    } else if text.eq_ignore_ascii_case("latest") {
        Some(Start::Latest)
    } else if let Some(count) = text.strip_prefix('-') {
        digits(count).map(Start::BeforeEnd)
    } else {
        digits(text).map(Offset).map(Start::At)
    };
    start.ok_or_else(|| match parse_time(text, host::now()) {
        Ok(_) => format!("a time begins with @: @{text}"),
        Err(_) => format!("expected earliest, latest, an offset, -N, or @TIME ({TIMES})"),
    })
}

/// A number without a sign.
fn digits(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use milepost_model::Timestamp;

    use super::*;

    #[test]
    fn every_form_of_a_start_is_parsed() {
        let known = [
            ("earliest", Start::Earliest),
            ("latest", Start::Latest),
            ("Latest", Start::Latest),
            ("0", Start::At(Offset(0))),
            ("42", Start::At(Offset(42))),
            ("-10", Start::BeforeEnd(10)),
            ("@1700000000000", Start::Since(Timestamp(1_700_000_000_000))),
            ("@2023-11-14T22:13:20Z", Start::Since(Timestamp(1_700_000_000_000))),
            ("@2024-02-29T00:00Z", Start::Since(Timestamp(1_709_164_800_000))),
            ("@1970-01-01T00:00:00.25Z", Start::Since(Timestamp(250))),
        ];
        for (text, start) in known {
            assert_eq!(parse(text), Ok(start), "{text}");
        }
    }

    #[test]
    fn an_invalid_start_is_refused() {
        let refused = [
            "",
            "-",
            "@",
            "first",
            "1.5",
            "+1",
            "--1",
            "@2023-02-29T00:00Z",
            "@2023-13-01T00:00Z",
            "@2023-11-14",
            "@2023-11-14T24:00Z",
            "@2023-11-14T22:13:20",
            "@1700000000",
            "@2023-11-14T22:13:20.Z",
            "99999999999999999999",
        ];
        for text in refused {
            assert!(parse(text).is_err(), "{text}");
        }
        assert_eq!(parse("-1h"), Err("a time begins with @: @-1h".to_owned()));
    }
}
