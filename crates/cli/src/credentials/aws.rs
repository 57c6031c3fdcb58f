//! Keys of AWS, from the places where its own tools look for them: the environment, the files in `~/.aws`, commands, and the services
//! that machines and containers in AWS have.

use std::path::PathBuf;
use std::time::Duration;

use milepost_client::{AwsKeys, Lease, Renewed};
use serde::Deserialize;

use super::aws_profile::{Profile, section};
use super::{Environment, instance, process, time_until};
use crate::quote;

/// Keys in the JSON of AWS. Its tools and its services name the session token differently.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Printed {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "Token")]
    session_token: Option<String>,
    expiration: Option<String>,
}

/// The keys of the user. `profile` names a profile in the settings of the connection.
pub(crate) fn aws_login(profile: Option<String>) -> Renewed<AwsKeys> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    Renewed::new(move |timeout| {
        let found = find(profile.as_deref(), &variable, timeout);
        found.map_err(|why| format!("cannot get the keys of AWS: {why}"))
    })
}

fn find(
    profile: Option<&str>,
    variable: Environment<'_>,
    timeout: Duration,
) -> Result<Lease<AwsKeys>, String> {
    let from_environment = || {
        Some(AwsKeys {
            id: variable("AWS_ACCESS_KEY_ID")?,
            secret: variable("AWS_SECRET_ACCESS_KEY")?,
            session_token: variable("AWS_SESSION_TOKEN"),
            region: None,
        })
    };
    // A profile in the settings of the connection counts more than the environment.
    let own = if profile.is_some() { None } else { from_environment() };
    let name = profile.map(str::to_owned).or_else(|| variable("AWS_PROFILE"));
    let settings = read_profile(name.as_deref().unwrap_or("default"), variable)?;
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.or_else(|| settings.as_ref()?.get("region").cloned());
    let lease = match (own, settings) {
        (Some(value), _) => Lease { value, lasts: None },
        (None, Some(settings)) if name.is_some() || has_keys(&settings) => {
            of_profile(name.as_deref().unwrap_or("default"), &settings, timeout)?
        }
        (None, None) if name.is_some() => {
            return Err(format!("there is no profile {:?} in ~/.aws", name.unwrap_or_default()));
        }
        _ => instance::keys(variable, timeout)?,
    };
    Ok(Lease { value: AwsKeys { region, ..lease.value }, ..lease })
}

/// Whether a profile says how to get keys, and not only other things such as a region.
fn has_keys(settings: &Profile) -> bool {
    let is_origin = |name: &String| {
        ["aws_access_key_id", "credential_process", "role_arn"].contains(&name.as_str())
            || name.starts_with("sso_")
    };
    settings.keys().any(is_origin)
}

fn of_profile(name: &str, settings: &Profile, timeout: Duration) -> Result<Lease<AwsKeys>, String> {
    let value = |name: &str| settings.get(name).cloned();
    if let (Some(id), Some(secret)) = (value("aws_access_key_id"), value("aws_secret_access_key")) {
        let keys = AwsKeys { id, secret, session_token: value("aws_session_token"), region: None };
        return Ok(Lease { value: keys, lasts: None });
    }
    if let Some(command) = value("credential_process") {
        let printed = process::output_of(&command, timeout);
        let printed =
            printed.map_err(|why| format!("the credential_process of the profile {name:?}: {why}"))?;
        return printed_keys(printed.as_bytes());
    }
    // Roles and single sign-on: AWS's own command line has them, with its cache and its questions.
    let command =
        format!("aws configure export-credentials --format process --profile {}", quote::quoted(name));
    let printed = process::output_of(&command, timeout);
    let printed = printed.map_err(|why| {
        format!("the profile {name:?} has no keys, so the AWS command line must get them: `{command}`: {why}")
    })?;
    printed_keys(printed.as_bytes())
}

/// Keys in JSON, with the time at which they expire.
pub(super) fn printed_keys(json: &[u8]) -> Result<Lease<AwsKeys>, String> {
    // The error of the parser could repeat a part of the keys.
    let printed: Printed =
        serde_json::from_slice(json).map_err(|_| "expected AccessKeyId and SecretAccessKey in JSON")?;
    let lasts = match printed.expiration {
        None => None,
        Some(time) => {
            let time: jiff::Timestamp = time.parse().map_err(|_| "the keys have no valid Expiration")?;
            Some(time_until(time.as_duration().as_secs_f64()).ok_or("the keys have expired")?)
        }
    };
    let (id, secret) = (printed.access_key_id, printed.secret_access_key);
    Ok(Lease { value: AwsKeys { id, secret, session_token: printed.session_token, region: None }, lasts })
}

/// The settings of a profile in both files of AWS's tools. `None` if neither file has it.
fn read_profile(name: &str, variable: Environment<'_>) -> Result<Option<Profile>, String> {
    let path = |own: &str, file: &str| {
        let home = || Some(PathBuf::from(variable("HOME")?).join(".aws").join(file));
        variable(own).map(PathBuf::from).or_else(home)
    };
    let read = |path: Option<PathBuf>| match path.map(|path| (super::read_file(&path), path)) {
        None => Ok(String::new()),
        Some((Ok(text), _)) => Ok(text),
        Some((Err(error), _)) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Some((Err(error), path)) => Err(format!("{}: {error}", path.display())),
    };
    let config = read(path("AWS_CONFIG_FILE", "config"))?;
    let credentials = read(path("AWS_SHARED_CREDENTIALS_FILE", "credentials"))?;
    let config = section(&config, &format!("profile {name}"))
        .or_else(|| if name == "default" { section(&config, name) } else { None });
    let credentials = section(&credentials, name);
    // The file with the keys counts more.
    Ok(match (config, credentials) {
        (Some(mut config), Some(credentials)) => {
            config.extend(credentials);
            Some(config)
        }
        (config, credentials) => config.or(credentials),
    })
}

#[cfg(test)]
#[path = "aws_tests.rs"]
mod tests;
