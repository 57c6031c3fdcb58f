//! Reads the files in `~/.aws` for the parser of AWS, which would read any amount and ignore a file that it
//! cannot open.

use std::io::ErrorKind;
use std::path::PathBuf;

use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use milepost_properties::input;

use crate::Variables;

pub(crate) fn read(variable: Variables<'_>) -> Result<EnvConfigFiles, String> {
    Ok(EnvConfigFiles::builder()
        .with_contents(EnvConfigFileKind::Config, text(variable, "AWS_CONFIG_FILE", "config")?)
        .with_contents(
            EnvConfigFileKind::Credentials,
            text(variable, "AWS_SHARED_CREDENTIALS_FILE", "credentials")?,
        )
        .build())
}

fn text(variable: Variables<'_>, own_variable: &str, name: &str) -> Result<String, String> {
    let path = variable(own_variable).unwrap_or_else(|| format!("~/.aws/{name}"));
    let path = match (path.strip_prefix("~/"), variable("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
        (Some(_), None) => return Ok(String::new()),
        (None, _) => PathBuf::from(path),
    };
    let text = match input::read_text(&path, input::FILE_BYTES_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
        Err(error) => return Err(format!("{}: {error}", path.display())),
    };

    // The AWS command line accepts `[profile "name"]`, and the parser does not.
    Ok(text
        .split_inclusive('\n')
        .map(|line| if line.starts_with('[') { line.replace('"', "") } else { line.to_owned() })
        .collect())
}
