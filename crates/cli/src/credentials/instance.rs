//! Keys that AWS gives to its machines and containers. The names of the variables are those of AWS's tools.

use std::time::Duration;

use milepost_client::{AwsKeys, Lease};
use milepost_http::{Authorities, Method, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::aws::printed_keys;
use super::{Environment, time_until};

/// How long the service of a machine can take to answer. Outside of AWS, nothing answers at its address.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(1);
const INSTANCE: &str = "http://169.254.169.254";
const CONTAINER: &str = "http://169.254.170.2";
/// How long the machine's service accepts the token that it asks for.
const TOKEN_SECONDS: &str = "60";

/// Finds keys for a pod with a service account, for a container, or for a machine.
pub(super) fn keys(variable: Environment<'_>, timeout: Duration) -> Result<Lease<AwsKeys>, String> {
    if let (Some(role), Some(path)) = (variable("AWS_ROLE_ARN"), variable("AWS_WEB_IDENTITY_TOKEN_FILE")) {
        return of_service_account(&role, &path, variable, timeout);
    }
    let relative =
        variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{CONTAINER}{path}"));
    if let Some(url) = relative.or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
        return of_container(&url, variable, timeout);
    }
    of_machine(variable, timeout.min(INSTANCE_TIMEOUT)).map_err(|why| {
        format!(
            "there are none in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or in ~/.aws, and this machine has no role in \
             AWS ({why})"
        )
    })
}

fn get(url: &str, headers: &[(&str, &str)], timeout: Duration) -> Result<Vec<u8>, String> {
    let request = Request { url, method: Method::Get, headers };
    milepost_http::send(request, &Authorities::System, timeout).map_err(|error| error.to_string())
}

fn of_container(url: &str, variable: Environment<'_>, timeout: Duration) -> Result<Lease<AwsKeys>, String> {
    let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(path) => Some(read(&path)?),
        None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    let header = token.as_deref().map(|token| ("authorization", token.trim()));
    printed_keys(&get(url, header.as_slice(), timeout)?)
}

fn of_machine(variable: Environment<'_>, timeout: Duration) -> Result<Lease<AwsKeys>, String> {
    let service = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT").unwrap_or_else(|| INSTANCE.to_owned());
    let service = service.trim_end_matches('/');
    let url = format!("{service}/latest/api/token");
    let headers = [("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_SECONDS)];
    let request = Request { url: &url, method: Method::Put, headers: &headers };
    let token = milepost_http::send(request, &Authorities::System, timeout);
    let token = text(token.map_err(|error| error.to_string())?)?;
    let headers = [("x-aws-ec2-metadata-token", token.as_str())];
    let roles = format!("{service}/latest/meta-data/iam/security-credentials/");
    let role = text(get(&roles, &headers, timeout)?)?;
    printed_keys(&get(&format!("{roles}{}", role.trim()), &headers, timeout)?)
}

/// Exchanges the token of a service account in Kubernetes for the keys of a role.
fn of_service_account(
    role: &str,
    path: &str,
    variable: Environment<'_>,
    timeout: Duration,
) -> Result<Lease<AwsKeys>, String> {
    #[derive(Deserialize)]
    struct Answer {
        #[serde(rename = "AssumeRoleWithWebIdentityResponse")]
        response: Response,
    }
    #[derive(Deserialize)]
    struct Response {
        #[serde(rename = "AssumeRoleWithWebIdentityResult")]
        result: Outcome,
    }
    #[derive(Deserialize)]
    struct Outcome {
        #[serde(rename = "Credentials")]
        credentials: Credentials,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Credentials {
        access_key_id: String,
        secret_access_key: String,
        session_token: String,
        expiration: f64,
    }
    let service = variable("AWS_ENDPOINT_URL_STS").unwrap_or_else(|| match variable("AWS_REGION") {
        Some(region) if region.starts_with("cn-") => format!("https://sts.{region}.amazonaws.com.cn"),
        Some(region) => format!("https://sts.{region}.amazonaws.com"),
        None => "https://sts.amazonaws.com".to_owned(),
    });
    let session = variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "milepost".to_owned());
    let escape = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let form = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}&WebIdentityToken={}",
        escape(role),
        escape(&session),
        escape(read(path)?.trim())
    );
    let request =
        Request { url: &service, method: Method::Post(&form), headers: &[("accept", "application/json")] };
    let answer =
        milepost_http::send(request, &Authorities::System, timeout).map_err(|error| error.to_string())?;
    // The error of the parser could repeat a part of the keys.
    let answer: Answer = serde_json::from_slice(&answer).map_err(|_| format!("{service} sent no keys"))?;
    let found = answer.response.result.credentials;
    let keys = AwsKeys {
        id: found.access_key_id,
        secret: found.secret_access_key,
        session_token: Some(found.session_token),
        region: None,
    };
    Ok(Lease { value: keys, lasts: Some(time_until(found.expiration).unwrap_or_default()) })
}

fn read(path: &str) -> Result<String, String> {
    super::read_file(path.as_ref()).map_err(|error| format!("{path}: {error}"))
}

fn text(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes)
        .map_err(|_| "the service of the machine sent something else than text".to_owned())
}
