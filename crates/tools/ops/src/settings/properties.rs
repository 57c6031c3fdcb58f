//! Parses properties files as `java.util.Properties` does: with escapes, and with a backslash at the end of
//! lines that continue.
//!
//! The tools of librdkafka read such files without escapes, so the settings that only librdkafka has are read
//! verbatim. This matters for Windows paths and passwords.

use super::Properties;

/// Settings that Java's clients do not have, and whose values may contain a backslash.
const VERBATIM: [&str; 11] = [
    "https.ca.location",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.token.command",
    "sasl.password",
    "sasl.username",
    "schema.registry.ssl.ca.location",
    "schema.registry.ssl.certificate.location",
    "schema.registry.ssl.key.location",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
];

/// Parses the text of a properties file. If several lines set one name, the last one counts.
///
/// # Errors
/// If Java refuses the file too, with the line number.
pub(super) fn parse(text: &str) -> Result<Properties, String> {
    let mut settings = milepost_properties::properties::parse(text, verbatim)?;
    trim_values(&mut settings);
    Ok(settings)
}

/// Removes white space from the end of each value. Java keeps it, but no setting that is used here has any.
pub(super) fn trim_values(settings: &mut Properties) {
    for value in settings.values_mut() {
        value.truncate(value.trim_end().len());
    }
}

/// Returns the name and the value in a line, if the line has a setting that is read without escapes.
fn verbatim(line: &str) -> Option<(String, String)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    // Java would give all lines of a shell script the name `export`, and so hide the one with the brokers.
    if VERBATIM.contains(&name) || name.starts_with("export ") {
        Some((name.to_owned(), value.trim().to_owned()))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the text of a file, and returns the settings on one line.
    fn read(text: &str) -> Result<String, String> {
        Ok(parse(text)?.iter().map(|(name, value)| format!("{name}={value}|")).collect())
    }

    /// The results of `Utils.loadProps` of Kafka 4.4.0, except for blanks at the end.
    #[test]
    fn files_are_read_as_by_java() {
        for (text, expected) in [
            ("a=1\nb : 2\nc 3\nd\t4\ne==5\nf= = 6\ng:=7\n", "a=1|b=2|c=3|d=4|e==5|f== 6|g==7|"),
            ("i\\=x=9\nj\\ k=1\n", "i=x=9|j k=1|"),
            ("a=caf\\u00e9\nb=café\n# für\n", "a=café|b=café|"),
            ("c=\\t\\n\\r\\f\\q\\\\x\\:\\=\\#\\!\\\"\\ y\n", "c=\t\n\r\u{c}q\\x:=#!\" y|"),
            ("a=1 \\\n   2 \\\n\\  3\nb=x\\\\\nc=y\\\n\nd=z\\\n# no\n", "a=1 2   3|b=x\\|c=y|d=z# no|"),
            ("e=1\r\nf=2\rg=3\r\n\u{c} h=4\n!i=1\n  #j=1\n=k\nm\nn=\n", "=k|e=1|f=2|g=3|h=4|m=|n=|"),
            ("a=\\uD83D\\uDE00\na=\\uD83D\\uDE01", "a=😁|"),
            ("a=1\\", "a=1|"),
            ("a\\\n  b=1\nc\\\n=2\nd \\\n = 3\n", "ab=1|c=2|d=3|"),
            ("path=C:\\certs\\new\\x.pem\n", "path=C:certs\newx.pem|"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text:?}");
        }
        for text in ["a=\\u00e\n", "a=1\nb=\\uuuu\n", "a=\\u+123\n"] {
            assert!(read(text).unwrap_err().contains("four hexadecimal digits"), "{text:?}");
        }
    }

    #[test]
    fn settings_of_librdkafka_alone_are_read_verbatim() {
        let text = "ssl.ca.location = D:\\new\\ca.pem\nsasl.password=a\\b€\nssl.key.location=C:\\certs\\\nacks=all\n";
        let expected =
            "acks=all|sasl.password=a\\b€|ssl.ca.location=D:\\new\\ca.pem|ssl.key.location=C:\\certs\\|";
        assert_eq!(read(text).unwrap(), expected);
    }
}
