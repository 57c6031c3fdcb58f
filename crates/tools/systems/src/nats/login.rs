//! The login and the TLS of a connection, from the address, the profile, and the variables of the `nats`
//! command line.

use async_nats::ConnectOptions;
use milepost_http::{Authorities, Tls};
use milepost_positions::{Address, Problem};

use crate::Context;

/// Returns the options of a connection. It reads the files each time, so that a new connection uses renewed
/// credentials.
pub(super) fn options(address: &Address, context: &Context) -> Result<ConnectOptions, Problem> {
    // The login goes only to the servers that the user has named.
    let mut options = login(address, context)?
        .name("milepost")
        .ignore_discovered_servers()
        .connection_timeout(context.timeout)
        .request_timeout(None);
    if let Some(prefix) = context.value(address, "inbox_prefix", None) {
        for token in prefix.split('.') {
            check_name("part of inbox_prefix", token)?;
        }
        options = options.custom_inbox_prefix(prefix);
    }

    let is_tls_first = match context.value(address, "tls_first", None) {
        None | Some("false") => false,
        Some("true") => true,
        Some(other) => return Err(Problem::invalid(format!("tls_first is {other:?}; use true or false"))),
    };
    let tls = context.tls(address, [Some("NATS_CA"), Some("NATS_CERT"), Some("NATS_KEY")])?;
    let has_files = !matches!(tls, Tls { authorities: Authorities::System, identity: None });
    if has_files || is_tls_first || address.scheme == "nats+tls" {
        let config =
            tls.client_config().map_err(|error| Problem::invalid(format!("ca, cert or key: {error}")))?;
        options = options.require_tls(true).tls_client_config(config);
    }
    Ok(if is_tls_first { options.tls_first() } else { options })
}

/// Returns options with only the login: a file with credentials or a key, and a user with a password or a
/// token.
fn login(address: &Address, context: &Context) -> Result<ConnectOptions, Problem> {
    // If the address or the profile has a login, the environment's variables are probably for another server,
    // and must not join it.
    let has_own_login =
        ["creds", "nkey", "token", "user"].iter().any(|name| context.value(address, name, None).is_some());
    let variable = |name| if has_own_login { None } else { Some(name) };

    let creds_file = context.file(address, "creds", variable("NATS_CREDS"))?;
    let nkey_file = context.file(address, "nkey", variable("NATS_NKEY"))?;
    let options = match (creds_file, nkey_file) {
        (Some(_), Some(_)) => return Err(Problem::invalid("both creds and nkey are set; keep one")),
        (Some(file), None) => login_with_creds(&file)?,
        (None, Some(file)) => login_with_nkey(&file)?,
        (None, None) => ConnectOptions::new(),
    };

    let user = context.value(address, "user", variable("NATS_USER"));
    // The password is an exception: it may come from the environment for a user that the address or the
    // profile names.
    let password = context.value(address, "password", Some("NATS_PASSWORD"));
    if let (Some(user), Some(password)) = (user, password) {
        return Ok(options.user_and_password(user.to_owned(), password.to_owned()));
    }

    // The `nats` command line takes a user without a password for a token.
    match context.value(address, "token", variable("NATS_TOKEN")).or(user) {
        Some(token) => Ok(options.token(token.to_owned())),
        None => Ok(options),
    }
}

fn login_with_creds(file: &str) -> Result<ConnectOptions, Problem> {
    // The library wants a line end after the last line.
    let text = format!("{file}\n");
    ConnectOptions::new().credentials(&text).map_err(|_| {
        Problem::invalid("the file that creds names has no user JWT with a valid seed; name a .creds file")
    })
}

fn login_with_nkey(file: &str) -> Result<ConnectOptions, Problem> {
    let seed = file.lines().map(str::trim).find(|line| line.starts_with("SU")).ok_or_else(|| {
        Problem::invalid("the file that nkey names has no seed of a user; such a seed begins with SU")
    })?;
    Ok(ConnectOptions::new().nkey(seed.to_owned()))
}

/// Refuses a name that would change the subject that it is put into.
pub(super) fn check_name(what: &str, name: &str) -> Result<(), Problem> {
    let is_reserved =
        |character: char| character.is_whitespace() || character.is_control() || ".*>".contains(character);
    if name.is_empty() || name.contains(is_reserved) {
        return Err(Problem::invalid(format!(
            "invalid {what} {name:?}: a name in NATS is not empty, and has no space, dot, * or >"
        )));
    }
    Ok(())
}
