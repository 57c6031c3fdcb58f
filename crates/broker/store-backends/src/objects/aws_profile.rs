//! The last source of credentials for S3: a profile in `~/.aws`, if the machine has no role.
//!
//! AWS's own tools prefer the profile. Here it comes last, so that a forgotten file cannot change who a
//! server with a role is. For the same reason, a store keeps the source that gave it its first credential.
//!
//! With an AWS profile, the server may contact AWS's STS or SSO service to get credentials. These requests
//! honour proxy variables such as `HTTPS_PROXY`, although requests to the bucket do not. If you set
//! `AWS_CA_BUNDLE`, it must include the CAs of those services, because it replaces the system's CAs for these
//! requests.
//!
//! An AWS profile may have keys, a `credential_process`, a `role_arn` or an SSO session. If the keys have no
//! expiry, the server rereads them every minute, so you can rotate them while it runs. An SSO session ends
//! after some hours, so it does not suit an unattended server.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_aws::{Endpoints, Keys, Search};
use milepost_http::{Authorities, Tls};
use milepost_properties::input;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use tokio::sync::{Mutex, OnceCell};

/// The limit for reading a profile, which may run a program or ask a service.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(30);
/// Keys are renewed this long before they expire, as those of roles are.
const RENEWAL_LEAD: Duration = Duration::from_secs(5 * 60);
/// Keys without an expiry are read again after this time, because tools replace them in the file.
const REREAD_INTERVAL: Duration = Duration::from_secs(60);

/// Adds the profile behind the provider that `builder` has chosen, if that is the role of the machine.
pub(super) fn as_last_source(
    builder: &AmazonS3Builder,
    chosen: &AwsCredentialProvider,
    variables: &BTreeMap<String, String>,
) -> AwsCredentialProvider {
    let has = |key| builder.get_config_value(&key).is_some();
    if has(AmazonS3ConfigKey::AccessKeyId)
        || (has(AmazonS3ConfigKey::WebIdentityTokenFile) && has(AmazonS3ConfigKey::RoleArn))
        || has(AmazonS3ConfigKey::ContainerCredentialsRelativeUri)
        || has(AmazonS3ConfigKey::ContainerCredentialsFullUri)
    {
        return Arc::clone(chosen);
    }
    let has_endpoint = has(AmazonS3ConfigKey::Endpoint) || has(AmazonS3ConfigKey::S3Endpoint);
    Arc::new(MachineOrProfile {
        machine: Arc::clone(chosen),
        profile: Arc::new(Profile { variables: variables.clone(), has_endpoint }),
        source: OnceCell::new(),
        cached: Arc::default(),
    })
}

enum Source {
    Machine,
    Profile,
}

struct MachineOrProfile {
    machine: AwsCredentialProvider,
    profile: Arc<Profile>,
    source: OnceCell<Source>,
    cached: Arc<Mutex<Option<Cached>>>,
}

/// The credential of the profile, and when to renew it.
type Cached = (Arc<AwsCredential>, Instant);

impl MachineOrProfile {
    async fn choose(&self) -> object_store::Result<Source> {
        let Err(no_role) = self.machine.get_credential().await else { return Ok(Source::Machine) };
        let found = self.profile_credential().await;
        found
            .map_err(|why| error(format!("this machine got no role from AWS, and {why}")))?
            .ok_or(no_role)?;
        tracing::info!("this machine got no role from AWS, so the store uses the profile in ~/.aws");
        Ok(Source::Profile)
    }

    async fn profile_credential(&self) -> Result<Option<Arc<AwsCredential>>, String> {
        let mut cached = Arc::clone(&self.cached).lock_owned().await;
        if let Some((credential, _)) = cached.as_ref().filter(|(_, renew_at)| Instant::now() < *renew_at) {
            return Ok(Some(Arc::clone(credential)));
        }
        let profile = Arc::clone(&self.profile);
        // The thread keeps the lock and stores the result, because a slow program outlasts the request that
        // started it.
        let search = tokio::task::spawn_blocking(move || {
            let Some(keys) = profile.keys()? else { return Ok(None) };
            let credential = Arc::new(AwsCredential {
                key_id: keys.id().to_owned(),
                secret_key: keys.secret().to_owned(),
                token: keys.session_token().map(str::to_owned),
            });
            let kept = keys
                .lasts()
                .map_or(REREAD_INTERVAL, |lasts| lasts.saturating_sub(RENEWAL_LEAD).max(lasts / 2));
            *cached = Some((Arc::clone(&credential), Instant::now() + kept));
            Ok(Some(credential))
        });
        search.await.map_err(|error| error.to_string())?
    }
}

#[async_trait::async_trait]
impl CredentialProvider for MachineOrProfile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        match self.source.get_or_try_init(|| self.choose()).await? {
            Source::Machine => self.machine.get_credential().await,
            Source::Profile => {
                let found = self.profile_credential().await.map_err(error)?;
                found.ok_or_else(|| error("the profile in ~/.aws no longer has keys".to_owned()))
            }
        }
    }
}

impl fmt::Debug for MachineOrProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MachineOrProfile")
    }
}

struct Profile {
    variables: BTreeMap<String, String>,
    /// Whether a variable names the server of the store.
    has_endpoint: bool,
}

impl Profile {
    /// `None` if the profile does not say how to get keys. Blocks.
    fn keys(&self) -> Result<Option<Keys>, String> {
        let variable = |name: &str| self.variables.get(name).cloned();
        let authorities = match variable("AWS_CA_BUNDLE") {
            Some(file) => {
                let text = input::read_text(file.as_ref(), input::FILE_BYTES_MAX)
                    .map_err(|error| format!("AWS_CA_BUNDLE cannot be read: {file}: {error}"))?;
                Authorities::Pem(text.into_bytes())
            }
            None => Authorities::System,
        };
        let tls = Tls { authorities, identity: None };
        let keys = Search { tls, ..Search::default() }.keys_of_profile(&variable, SEARCH_TIME_MAX)?;
        // The client has its address already, and would send the data to Amazon instead.
        if keys.is_some()
            && !self.has_endpoint
            && Endpoints::read(None, &variable)?.configured("s3").is_some()
        {
            return Err(
                "the profile in ~/.aws has an endpoint_url, which stores do not read; set AWS_ENDPOINT_URL_S3 to that address"
                    .to_owned(),
            );
        }
        Ok(keys)
    }
}

fn error(why: String) -> object_store::Error {
    object_store::Error::Generic { store: "S3", source: why.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_for_another_server_needs_its_address_in_a_variable() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = "[default]\naws_access_key_id = a\naws_secret_access_key = s\nendpoint_url = http://127.0.0.1:1\n";
        std::fs::write(&file, config).unwrap();
        let variables = BTreeMap::from([("AWS_CONFIG_FILE".to_owned(), file.path().display().to_string())]);
        let keys = |has_endpoint| Profile { variables: variables.clone(), has_endpoint }.keys();
        assert!(keys(false).unwrap_err().contains("set AWS_ENDPOINT_URL_S3"));
        assert_eq!(keys(true).unwrap().unwrap().id(), "a");
    }
}
