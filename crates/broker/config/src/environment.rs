//! What the names of environment variables mean: ours, those of Kafka's container images, and those that
//! Kubernetes adds.
//!
//! The server treats each environment variable that begins with `MILEPOST_` as a setting, and so refuses
//! unknown ones. These variables are exempt:
//!
//! - `MILEPOST_ADD_SCRAM`, which creates the first user;
//! - the variables of other commands: `MILEPOST_BOOTSTRAP`, `MILEPOST_PROFILE`, `MILEPOST_RECORDED`,
//!   `MILEPOST_SNAPSHOTS`, `MILEPOST_CONTROL`, `MILEPOST_CONSUMER_COPY`, `MILEPOST_SCENARIO` and
//!   `MILEPOST_SWEEP_SERVER`;
//! - the variables that Kubernetes sets for services, such as `MILEPOST_SERVICE_HOST`.
//!
//! If several variables name the same setting, `MILEPOST_*` wins over `KAFKA_CFG_*`, which wins over
//! `KAFKA_*`.

use super::jaas_file::JAAS_FILE;

/// The prefix of our own variables.
pub(super) const OWN_PREFIX: &str = "MILEPOST_";

/// The setting that a variable of Kafka's images names. There, two underscores stand for one, and three for a
/// dash.
pub(super) fn kafka_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_CFG_").or_else(|| variable.strip_prefix("KAFKA_"))?;
    let name = name.to_ascii_lowercase();
    // Bitnami's image has variables of its own that demand certificates, for all listeners or for one.
    if let Some(listener) = name.strip_prefix("tls_").and_then(|rest| rest.strip_suffix("client_auth")) {
        return Some(match listener.strip_suffix('_') {
            Some(listener) => format!("listener.name.{listener}.ssl.client.auth"),
            None => "ssl.client.auth".to_owned(),
        });
    }
    Some(name.replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_"))
}

/// The JAAS file, if the variable has options of the JVM that name one. As in Java, the last option counts.
pub(super) fn jaas_file<'a>(variable: &str, value: &'a str) -> Option<&'a str> {
    if variable != "KAFKA_OPTS" {
        return None;
    }

    let options = value.split_whitespace();
    let mut paths =
        options.filter_map(|option| option.strip_prefix("-D")?.strip_prefix(JAAS_FILE)?.strip_prefix('='));
    // Java also takes a second equals sign, and a URL.
    let path = paths.next_back()?.trim_start_matches('=');
    Some(path.strip_prefix("file://").or_else(|| path.strip_prefix("file:")).unwrap_or(path))
}

/// Whether Kubernetes sets such a variable in each pod for a service, such as one with the name `milepost`.
pub(super) fn is_service_link(variable: &str, value: &str) -> bool {
    let parts: Vec<&str> = variable.split('_').collect();
    let is_port = |three: &[&str]| matches!(three, ["PORT", number, "TCP" | "UDP" | "SCTP"] if number.parse::<u16>().is_ok());
    variable.ends_with("_SERVICE_HOST")
        || parts.windows(2).any(|two| two == ["SERVICE", "PORT"])
        || parts.windows(3).any(is_port)
        || (variable.ends_with("_PORT") && value.contains("://"))
}
