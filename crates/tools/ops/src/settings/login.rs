//! Interprets `sasl.*`: who the user is. The names are those of Java's clients and of librdkafka, which
//! differ for tokens.

use std::collections::BTreeMap;

use milepost_client::{Hash, Login, User};
use milepost_http::Authorities;
use milepost_properties::jaas;

use super::Properties;
use super::kerberos::{KERBEROS_MODULE, kerberos_settings};
use super::tls::{TRUSTSTORE, authorities};
use crate::credentials::kerberos::Kerberos;
use crate::credentials::{Endpoint, TokenOrigin, aws_login};

const MECHANISMS: &str = "use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, AWS_MSK_IAM or GSSAPI";
const INSTALL_WITH_KERBEROS: &str = "cargo install --locked --path crates/cli --features kerberos";
/// A command that prints a token. Only milepost has this setting.
pub(super) const TOKEN_COMMAND: &str = "sasl.oauthbearer.token.command";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// With this class, Java's clients use tokens of AWS. The brokers of AWS accept both mechanisms.
const AWS_TOKENS: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
/// With this class, Java's clients use tokens of Google, whose brokers refuse a bare access token.
const GOOGLE_TOKENS: &str = "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler";
const HANDLER_CLASS: &str = "sasl.login.callback.handler.class";
/// What the names of further fields begin with in `sasl.jaas.config`.
const FIELD_PREFIX: &str = "extension_";

/// The settings, with the options in `sasl.jaas.config`.
struct Settings<'a> {
    all: &'a Properties,
    jaas: BTreeMap<String, String>,
}

/// Returns the login that the settings ask for. It fetches no token, key or ticket yet.
pub(super) fn login(all: &Properties, kerberos: Option<&Kerberos>) -> Result<Login, String> {
    let mechanism = all.get("sasl.mechanism").or_else(|| all.get("sasl.mechanisms"));
    if let Some(setting) = setting_that_asks_for_kerberos(all, mechanism.map(String::as_str)) {
        let Some(kerberos) = kerberos else {
            return Err(format!(
                "{setting} asks for Kerberos, which this build of milepost lacks; in a clone of its source, run \
                 `{INSTALL_WITH_KERBEROS}`, which on Debian needs libkrb5-dev, libclang-dev, pkg-config and krb5-user; \
                 for another mechanism, {MECHANISMS}"
            ));
        };
        return Ok(kerberos.login(kerberos_settings(all, kerberos.environment())?));
    }
    let Some(mechanism) = mechanism else {
        return Err(format!(
            "sasl.mechanism is not set, and its default, Kerberos, does not fit the other settings; {MECHANISMS}"
        ));
    };

    let jaas = match all.get("sasl.jaas.config") {
        Some(text) => jaas::module(text).map_err(|why| format!("sasl.jaas.config: {why}"))?.options,
        None => BTreeMap::new(),
    };
    let settings = Settings { all, jaas };
    match mechanism.to_ascii_uppercase().as_str() {
        "PLAIN" => Ok(Login::Plain(settings.user()?)),
        "SCRAM-SHA-256" => Ok(Login::Scram(Hash::Sha256, settings.user()?)),
        "SCRAM-SHA-512" => Ok(Login::Scram(Hash::Sha512, settings.user()?)),
        "OAUTHBEARER" if settings.has_handler(AWS_TOKENS) => settings.aws(),
        "OAUTHBEARER" => settings.token(),
        "AWS_MSK_IAM" => settings.aws(),
        _ => Err(format!("sasl.mechanism={mechanism} is not supported; {MECHANISMS}")),
    }
}

/// Names the setting that asks for Kerberos, if one does. Kerberos is the default of Kafka's clients, so a
/// file need not name the mechanism.
fn setting_that_asks_for_kerberos(all: &Properties, mechanism: Option<&str>) -> Option<String> {
    const OTHER_LOGINS: [&str; 3] = ["sasl.jaas.config", "sasl.oauthbearer.", "sasl.username"];

    // A named mechanism decides alone, because templates leave settings of Kerberos beside other mechanisms.
    if let Some(mechanism) = mechanism {
        return mechanism.eq_ignore_ascii_case("GSSAPI").then(|| format!("sasl.mechanism={mechanism}"));
    }
    if all.get("sasl.jaas.config").is_some_and(|jaas| jaas.contains(KERBEROS_MODULE)) {
        return Some(format!("{KERBEROS_MODULE} in sasl.jaas.config"));
    }
    // Beside a password or the settings of a token, the mechanism was forgotten.
    if all.keys().any(|name| OTHER_LOGINS.iter().any(|start| name.starts_with(start))) {
        return None;
    }
    if let Some(name) = all.keys().find(|name| name.starts_with("sasl.kerberos.")) {
        return Some(name.clone());
    }
    Some("sasl.mechanism is not set, and its default".to_owned())
}

/// Whether an address without a scheme is a port of this machine. librdkafka uses plain HTTP for any such
/// address, but that would show the client's secret to the network.
fn is_local_port(url: &str) -> bool {
    let authority = url.split('/').next().unwrap_or_default();
    let Some((host, port)) = authority.rsplit_once(':') else { return false };
    ["localhost", "127.0.0.1", "[::1]"].contains(&host) && port.parse::<u16>().is_ok()
}

impl Settings<'_> {
    /// Returns the value of the first of these settings that is set, or else that of an option in
    /// `sasl.jaas.config`.
    fn value(&self, names: &[&str], option: &str) -> Option<String> {
        names.iter().find_map(|name| self.all.get(*name)).or_else(|| self.jaas.get(option)).cloned()
    }

    /// Returns the value like [`Settings::value`], or an error that says how to set it.
    fn required_value(&self, names: &[&str], option: &str) -> Result<String, String> {
        self.value(names, option)
            .ok_or_else(|| format!("{} is not set; set it, or {option} in sasl.jaas.config", names[0]))
    }

    fn has_handler(&self, class: &str) -> bool {
        self.all.get(HANDLER_CLASS).is_some_and(|found| found == class)
    }

    fn user(&self) -> Result<User, String> {
        Ok(User {
            name: self.required_value(&["sasl.username"], "username")?,
            password: self.required_value(&["sasl.password"], "password")?,
        })
    }

    fn aws(&self) -> Result<Login, String> {
        if self.jaas.contains_key("awsRoleArn") {
            return Err("awsRoleArn in sasl.jaas.config is not supported; create a profile with role_arn in ~/.aws/config, \
                 and name it with awsProfileName"
                .to_owned());
        }
        Ok(Login::Aws(aws_login(self.jaas.get("awsProfileName").cloned())))
    }

    /// Returns a login with OAUTHBEARER. Its tokens come from a command if one is set, and otherwise from an
    /// address.
    fn token(&self) -> Result<Login, String> {
        let origin = if let Some(command) = self.all.get(TOKEN_COMMAND) {
            TokenOrigin::Command(command.clone())
        } else if let Some(url) = self.all.get(TOKEN_URL) {
            self.token_origin_at(url)?
        } else if self.has_handler(GOOGLE_TOKENS) {
            return Err(format!(
                "{HANDLER_CLASS}={GOOGLE_TOKENS} works only in Java; run Google's kafka-auth-local-server, set \
                 {TOKEN_URL}=http://localhost:14293, and give any sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret"
            ));
        } else {
            return Err(format!(
                "OAUTHBEARER needs a token; set {TOKEN_URL} to the address of the identity provider, or {TOKEN_COMMAND} \
                 to a command that prints a token"
            ));
        };
        Ok(Login::Token { token: origin.renewed(), fields: self.fields()? })
    }

    /// Returns the identity provider or the file that the address of tokens names.
    fn token_origin_at(&self, url: &str) -> Result<TokenOrigin, String> {
        if is_local_port(url) {
            return Ok(TokenOrigin::Endpoint(self.endpoint(&format!("http://{url}"))?));
        }
        match url.split_once(':') {
            // Java writes such addresses with one slash or three.
            Some(("file", path)) => Ok(TokenOrigin::File(path.strip_prefix("//").unwrap_or(path).into())),
            Some(("https" | "http", _)) => Ok(TokenOrigin::Endpoint(self.endpoint(url)?)),
            _ => Err(format!("{TOKEN_URL}={url}: expected https://…, http://… or file:///…")),
        }
    }

    /// Returns the identity provider at `url`, with the client's credentials and the certificates to trust.
    fn endpoint(&self, url: &str) -> Result<Endpoint, String> {
        let id_names = ["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
        let secret_names =
            ["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];

        // librdkafka has settings for the provider's certificates, whereas Java has a trust store in
        // `sasl.jaas.config`.
        let mut trusted = authorities(self.all, &["https.ca.pem"], &["https.ca.location"])?;
        if trusted.is_none() {
            trusted = authorities(&self.jaas, &[], &[TRUSTSTORE])?;
        }

        Ok(Endpoint {
            url: url.to_owned(),
            client_id: self.required_value(&id_names, "clientId")?,
            client_secret: self.required_value(&secret_names, "clientSecret")?,
            scope: self.value(&["sasl.oauthbearer.scope"], "scope").filter(|scope| !scope.is_empty()),
            escapes: self.all.get("sasl.oauthbearer.header.urlencode").is_some_and(|value| value == "true"),
            authorities: trusted.map_or(Authorities::System, Authorities::Pem),
        })
    }

    /// Returns the extensions that are sent to the broker with a token, such as the id of a cluster at a
    /// cloud provider.
    fn fields(&self) -> Result<Vec<(String, String)>, String> {
        const INVALID: &str = "sasl.oauthbearer.extensions: expected NAME=VALUE,NAME=VALUE";

        // Java has them as options in `sasl.jaas.config`, and librdkafka as a list in one setting.
        let mut fields = Vec::new();
        for (option, value) in &self.jaas {
            if let Some(name) = option.strip_prefix(FIELD_PREFIX) {
                fields.push((name.to_owned(), value.clone()));
            }
        }
        let list = self.all.get("sasl.oauthbearer.extensions").map_or("", String::as_str);
        for pair in list.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').ok_or(INVALID)?;
            fields.push((name.to_owned(), value.to_owned()));
        }

        // OAUTHBEARER separates the fields of its message with a control character.
        if fields.iter().any(|(_, value)| value.contains(char::is_control)) {
            return Err(INVALID.to_owned());
        }
        Ok(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAAS: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=\"me\" \
        clientSecret=\"hidden\" scope=\"kafka\" extension_logicalCluster=\"lkc-1\";";

    fn read(pairs: &[(&str, &str)]) -> Result<Login, String> {
        login(&pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(), None)
    }

    #[test]
    fn client_credentials_of_java_and_librdkafka_are_understood() {
        let url = (TOKEN_URL, "https://id.test/token");
        for pairs in [
            &[("sasl.mechanism", "OAUTHBEARER"), url, ("sasl.jaas.config", JAAS)][..],
            &[
                ("sasl.mechanisms", "OAUTHBEARER"),
                ("sasl.oauthbearer.method", "oidc"),
                url,
                ("sasl.oauthbearer.client.id", "me"),
                ("sasl.oauthbearer.client.secret", "hidden"),
                ("sasl.oauthbearer.scope", "kafka"),
                ("sasl.oauthbearer.extensions", "logicalCluster=lkc-1"),
            ],
        ] {
            let all = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let jaas = pairs.iter().find(|(name, _)| *name == "sasl.jaas.config");
            let jaas = jaas.map(|(_, jaas)| jaas::module(jaas).unwrap().options).unwrap_or_default();
            let endpoint = Settings { all: &all, jaas }.endpoint(url.1).unwrap();
            assert_eq!((endpoint.client_id.as_str(), endpoint.client_secret.as_str()), ("me", "hidden"));
            assert_eq!(endpoint.scope.as_deref(), Some("kafka"));
            let login = login(&all, None).unwrap();
            assert!(!format!("{login:?}").contains("hidden"));
            let Login::Token { fields, .. } = login else { panic!("{login:?}") };
            assert_eq!(fields, [("logicalCluster".to_owned(), "lkc-1".to_owned())]);
        }
    }

    #[test]
    fn a_missing_setting_is_named() {
        let bearer = ("sasl.mechanism", "OAUTHBEARER");
        for (pairs, words) in [
            (&[bearer][..], "sasl.oauthbearer.token.command to a command that prints a token"),
            (&[bearer, (TOKEN_URL, "ftp://a")], "expected https://"),
            (&[bearer, (TOKEN_URL, "https://a")], "sasl.oauthbearer.client.credentials.client.id is not set"),
            (&[bearer, (TOKEN_COMMAND, "true"), ("sasl.oauthbearer.extensions", "a")], "NAME=VALUE"),
            (
                &[("sasl.mechanism", "AWS_MSK_IAM"), ("sasl.jaas.config", "a.B required awsRoleArn=\"x\";")],
                "create a profile with role_arn",
            ),
        ] {
            let error = read(pairs).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn a_build_without_kerberos_says_how_to_get_one_with_it() {
        let jaas =
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=/etc/a.keytab;";
        let service = ("sasl.kerberos.service.name", "kafka");
        for (pair, sign) in [
            (("sasl.jaas.config", jaas), KERBEROS_MODULE),
            (("sasl.mechanisms", "gssapi"), "sasl.mechanism=gssapi"),
            (service, service.0),
        ] {
            let error = read(&[pair]).unwrap_err();
            assert!(error.starts_with(sign) && error.contains(INSTALL_WITH_KERBEROS), "{error}");
        }
        assert!(read(&[]).unwrap_err().contains("its default asks for Kerberos"));
        assert!(
            read(&[("sasl.username", "ops")]).unwrap_err().contains("its default, Kerberos, does not fit")
        );
        // Templates leave the name of the service beside other mechanisms.
        assert!(read(&[("sasl.mechanism", "OAUTHBEARER"), (TOKEN_COMMAND, "true"), service]).is_ok());
    }

    #[test]
    fn the_settings_for_google_work_or_name_its_token_server() {
        let bearer = ("sasl.mechanism", "OAUTHBEARER");
        let with_url = |url| read(&[bearer, (TOKEN_URL, url), ("sasl.jaas.config", JAAS)]);
        for url in ["localhost:14293", "127.0.0.1:8080/token"] {
            assert!(with_url(url).is_ok(), "{url}");
        }
        for url in ["id.test:14293", "localhost:1@id.test", "localhost.id.test:80"] {
            assert!(with_url(url).unwrap_err().contains("expected https://"), "{url}");
        }
        let error = read(&[bearer, (HANDLER_CLASS, GOOGLE_TOKENS)]).unwrap_err();
        assert!(error.contains("kafka-auth-local-server"), "{error}");
    }

    #[test]
    fn brokers_of_aws_are_recognised_by_the_mechanism_or_the_class() {
        for pairs in [
            &[
                ("sasl.mechanism", "aws_msk_iam"),
                ("sasl.jaas.config", "a.B required awsProfileName=\"ops\";"),
            ][..],
            &[("sasl.mechanism", "OAUTHBEARER"), (HANDLER_CLASS, AWS_TOKENS)],
        ] {
            assert!(matches!(read(pairs), Ok(Login::Aws(_))), "{pairs:?}");
        }
    }
}
