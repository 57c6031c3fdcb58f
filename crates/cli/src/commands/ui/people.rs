//! The flags that say who may use the page, and for what.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use milepost_properties::input;
use milepost_ui::{Access, Backend, MECHANISMS, Network, Proxy, Roles, Setup, SignOn};

use super::SECURITY;
use crate::failure::Failure;

#[derive(Debug, Args)]
pub(super) struct PeopleFlags {
    /// Let people log in as users of the Kafka cluster
    ///
    /// With --login, people log in to the web UI with their own Kafka user name and password, so the
    /// cluster's ACLs and audit log apply to them. The listed SASL mechanisms are tried in order. The web UI
    /// uses its own credentials only for background work: --metrics, --record, --notify and --keep-offsets.
    #[arg(
        long, value_name = "MECHANISM,...", num_args = 0..=1, require_equals = true, value_delimiter = ',',
        default_missing_value = "SCRAM-SHA-512,SCRAM-SHA-256", value_parser = MECHANISMS,
        help_heading = SECURITY, hide_short_help = true
    )]
    login: Vec<String>,
    /// Let the people in this file log in: NAME=PASSWORD
    ///
    /// With --users, people log in with a password from the file, and the web UI connects to Kafka with its
    /// own credentials for all of them. Only --roles lets them see records.
    ///
    /// To keep plain passwords out of the --users file, write placeholders such as ${env:PASSWORD}. Or add
    /// the output of `htpasswd -nB NAME`, which is a bcrypt hash.
    #[arg(long, value_name = "FILE", conflicts_with = "login", help_heading = SECURITY, hide_short_help = true)]
    users: Option<PathBuf>,
    /// Take the user from this header of the proxy
    ///
    /// Use --user-header for single sign-on, for example with oauth2-proxy's header X-Forwarded-User. You
    /// must also identify the proxy with --trusted-proxy, --proxy-secret or both. The web UI then refuses all
    /// requests that do not come from the proxy.
    #[arg(
        long, value_name = "HEADER", requires = "behind_proxy", conflicts_with_all = ["login", "users"],
        help_heading = SECURITY, hide_short_help = true
    )]
    user_header: Option<String>,
    /// Take the user's groups from this header, comma-separated
    #[arg(long, value_name = "HEADER", requires = "user_header", help_heading = SECURITY, hide_short_help = true)]
    groups_header: Option<String>,
    /// The proxy connects from this address or network
    ///
    /// Repeat --trusted-proxy to trust several addresses or networks.
    #[arg(long, value_name = "IP[/BITS]", requires = "user_header", help_heading = SECURITY, hide_short_help = true)]
    trusted_proxy: Vec<Network>,
    /// The proxy sends the content of this file in X-Milepost-Secret
    #[arg(long, value_name = "FILE", requires = "user_header", help_heading = SECURITY, hide_short_help = true)]
    proxy_secret: Option<PathBuf>,
    /// The roles in this file say who may look, see records and move
    ///
    /// With --roles, a person who has no role cannot view records or change anything, and sees no group if
    /// any role limits `look`. With --users or --user-header, only a role lets people view records.
    #[arg(long, value_name = "FILE", help_heading = SECURITY, hide_short_help = true)]
    roles: Option<PathBuf>,
}

impl PeopleFlags {
    /// Whether the page itself asks for passwords.
    pub(super) fn has_login(&self) -> bool {
        self.uses_own_logins() || self.users.is_some()
    }

    /// Whether each person logs in to the cluster.
    pub(super) fn uses_own_logins(&self) -> bool {
        !self.login.is_empty()
    }

    pub(super) fn access(
        &self,
        setup: &Arc<Setup>,
        source: &Arc<dyn Backend>,
        proxy: Option<&Proxy>,
    ) -> Result<Access, Failure> {
        if let Some(user_header) = &self.user_header {
            let secret = self.proxy_secret.as_deref().map(read_secret).transpose()?;
            let sign_on =
                SignOn::new(user_header, self.groups_header.as_deref(), self.trusted_proxy.clone(), secret)?;
            return Ok(Access::SignOn(sign_on));
        }
        if let Some(path) = &self.users {
            return Ok(Access::with_users_file(path, Arc::clone(source))?);
        }
        if self.uses_own_logins() {
            return Ok(Access::with_cluster_logins(setup, self.login.clone())?);
        }
        // Without a login nobody has a role, so roles leave nothing for a token to guard. Behind a proxy, the
        // token keeps the records from everybody whom the proxy lets in.
        if self.has_roles() || !(proxy.is_some() || setup.has_credentials()?) {
            return Ok(Access::Open);
        }
        Access::with_new_token().map_err(|problem| Failure::Failed(problem.message))
    }

    pub(super) const fn has_roles(&self) -> bool {
        self.roles.is_some()
    }

    pub(super) fn roles(&self, setup: &Setup) -> Result<Option<Roles>, Failure> {
        Ok(self.roles.as_deref().map(|path| Roles::read(path, setup.clusters())).transpose()?)
    }
}

fn read_secret(path: &Path) -> Result<String, Failure> {
    let text = input::read_text(path, input::FILE_BYTES_MAX)
        .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    // Editors add a line break.
    Ok(text.trim().to_owned())
}
