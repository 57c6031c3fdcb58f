//! The header that logs in: a bearer token, or a user with a password.

use std::sync::{Mutex, MutexGuard, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_positions::{Address, Problem};

use crate::Context;

/// A shorter secret is not looked for in answers, because it would match ordinary text.
const SECRET_BYTES_MIN: usize = 4;

/// A login, or none.
pub(super) struct Login {
    /// The value of the header `authorization`.
    header: Mutex<Option<String>>,
    /// The password, or an empty text. It is kept so that it can be removed from answers.
    password: String,
    /// The address and the context name the file with the token, which may have to be read again.
    address: Address,
    context: Context,
}

impl Login {
    /// Chooses the login: the file with a token, else a token, else a user with a password. The address and
    /// the profile come before the variables `PREFIX_TOKEN`, `PREFIX_USER` and `PREFIX_PASSWORD`.
    pub(super) fn new(address: &Address, context: &Context, prefix: &str) -> Result<Self, Problem> {
        let setting = |name: &str| context.value(address, name, None);
        let variable = |name: &str| context.variable(&format!("{prefix}_{name}"));

        let configured_user = address.user.as_deref().or_else(|| setting("user"));
        let user = configured_user.or_else(|| variable("USER"));
        let password = setting("password").or_else(|| variable("PASSWORD"));
        // A token in a variable must not override a user that the address or the profile names.
        let variable_token = if configured_user.is_some() { None } else { variable("TOKEN") };
        let token = setting("token").or(variable_token);

        let header = if let Some(header) = header_from_token_file(address, context)? {
            Some(header)
        } else if let Some(token) = token {
            Some(bearer_header(token)?)
        } else if let Some(user) = user {
            let credentials = format!("{user}:{}", password.unwrap_or_default());
            Some(format!("Basic {}", BASE64.encode(credentials)))
        } else if password.is_some() {
            return Err(Problem::invalid(format!(
                "there is a password, but no user; set user in the profile, or {prefix}_USER"
            )));
        } else {
            None
        };

        Ok(Self {
            header: Mutex::new(header),
            password: password.unwrap_or_default().to_owned(),
            address: address.clone(),
            context: context.clone(),
        })
    }

    /// Returns the value of the header `authorization`.
    pub(super) fn header(&self) -> Option<String> {
        self.locked().clone()
    }

    /// Reads the file with the token again, because tokens expire while an exporter runs, and returns the new
    /// header. Without a usable file, it returns `None` and keeps the old header.
    pub(super) fn reload_token(&self) -> Option<String> {
        let Ok(Some(header)) = header_from_token_file(&self.address, &self.context) else { return None };
        *self.locked() = Some(header.clone());
        Some(header)
    }

    /// Replaces the secrets that a server repeats in its answer with `***`.
    pub(super) fn redact(&self, answer: &[u8]) -> Vec<u8> {
        let header = self.header().unwrap_or_default();
        let (_scheme, credentials) = header.split_once(' ').unwrap_or_default();

        let mut text = String::from_utf8_lossy(answer).into_owned();
        for secret in [credentials, &self.password] {
            if secret.len() >= SECRET_BYTES_MIN {
                text = text.replace(secret, "***");
            }
        }
        text.into_bytes()
    }

    fn locked(&self) -> MutexGuard<'_, Option<String>> {
        self.header.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the header for the token in the file that `token-file` names, or `None` if no file is named.
fn header_from_token_file(address: &Address, context: &Context) -> Result<Option<String>, Problem> {
    let Some(token) = context.file(address, "token-file", None)? else { return Ok(None) };
    bearer_header(&token).map(Some)
}

fn bearer_header(token: &str) -> Result<String, Problem> {
    let token = token.trim();
    if token.is_empty() || !token.chars().all(|character| character.is_ascii_graphic()) {
        return Err(Problem::invalid(
            "the token is empty, or has spaces or characters that are not ASCII; give only the token itself",
        ));
    }
    Ok(format!("Bearer {token}"))
}
