//! Interprets `sasl.*`: who the user is. The names are those of Java's clients and of librdkafka, which differ for tokens.

use std::collections::BTreeMap;

use milepost_client::{Hash, Login, User};
use milepost_http::Authorities;
use milepost_properties::jaas;

use super::Properties;
use super::properties::utf8;
use super::tls::{TRUSTSTORE, authorities};
use crate::credentials::{Endpoint, TokenOrigin, aws_login};

const MECHANISMS: &str = "use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM";
/// A command that prints a token. Only milepost has this setting.
pub(super) const TOKEN_COMMAND: &str = "sasl.oauthbearer.token.command";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// With this class, Java's clients use tokens of AWS. The brokers of AWS accept both mechanisms.
const AWS_TOKENS: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
/// With this class, Java's clients use tokens of Google, whose brokers refuse a bare access token.
const GOOGLE_TOKENS: &str = "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler";
const HANDLER_CLASS: &str = "sasl.login.callback.handler.class";
/// The end of the class with which Java's clients log in to Kerberos.
const KERBEROS_MODULE: &str = "Krb5LoginModule";
/// What the names of further fields begin with in `sasl.jaas.config`.
const FIELD_PREFIX: &str = "extension_";

/// The settings, with the options in `sasl.jaas.config`.
struct Settings<'a> {
    all: &'a Properties,
    jaas: BTreeMap<String, String>,
}

pub(super) fn login(all: &Properties) -> Result<Login, String> {
    let name = all.get("sasl.mechanism").or_else(|| all.get("sasl.mechanisms"));
    if let Some(sign) = sign_of_kerberos(all, name.map(String::as_str)) {
        return Err(format!(
            "{sign} asks for Kerberos, which is not supported; connect to a listener with another login, and {MECHANISMS}"
        ));
    }
    let name = name.ok_or_else(|| {
        format!("sasl.mechanism is not set, and its default, Kerberos, is not supported; {MECHANISMS}")
    })?;
    let jaas = all.get("sasl.jaas.config").map(|jaas| jaas::module(jaas)).transpose();
    let jaas = jaas.map_err(|why| format!("sasl.jaas.config: {why}"))?;
    let jaas = jaas.map(|module| module.options).unwrap_or_default();
    let settings = Settings { all, jaas };
    match name.to_ascii_uppercase().as_str() {
        "PLAIN" => Ok(Login::Plain(settings.user()?)),
        "SCRAM-SHA-256" => Ok(Login::Scram(Hash::Sha256, settings.user()?)),
        "SCRAM-SHA-512" => Ok(Login::Scram(Hash::Sha512, settings.user()?)),
        "OAUTHBEARER" if settings.has_handler(AWS_TOKENS) => settings.aws(),
        "OAUTHBEARER" => settings.token(),
        "AWS_MSK_IAM" => settings.aws(),
        _ => Err(format!("sasl.mechanism={name} is not supported; {MECHANISMS}")),
    }
}

/// The setting that asks for Kerberos. It is the default of Kafka's clients, so a file need not name the mechanism.
fn sign_of_kerberos(all: &Properties, mechanism: Option<&str>) -> Option<String> {
    if let Some(mechanism) = mechanism {
        return mechanism.eq_ignore_ascii_case("GSSAPI").then(|| format!("sasl.mechanism={mechanism}"));
    }
    if all.get("sasl.jaas.config").is_some_and(|jaas| jaas.contains(KERBEROS_MODULE)) {
        return Some(format!("{KERBEROS_MODULE} in sasl.jaas.config"));
    }
    all.keys().find(|name| name.starts_with("sasl.kerberos.")).cloned()
}

/// Whether an address without a scheme is a port of this machine. librdkafka uses plain HTTP for any such address, but that would
/// show the client's secret to the network.
fn is_local_port(url: &str) -> bool {
    let authority = url.split('/').next().unwrap_or_default();
    let Some((host, port)) = authority.rsplit_once(':') else { return false };
    ["localhost", "127.0.0.1", "[::1]"].contains(&host) && port.parse::<u16>().is_ok()
}

/// The login that a properties file means if it is in UTF-8, as 28f9633 read it, and not in Latin-1. `None` if both are the same.
pub(crate) fn in_utf8(login: &Login) -> Option<Login> {
    let decoded = |user: &User| {
        let (name, password) = (utf8(&user.name), utf8(&user.password));
        (name != user.name || password != user.password).then_some(User { name, password })
    };
    match login {
        Login::Plain(user) => decoded(user).map(Login::Plain),
        Login::Scram(hash, user) => decoded(user).map(|user| Login::Scram(*hash, user)),
        Login::Token { .. } | Login::Aws(_) => None,
    }
}

impl Settings<'_> {
    /// The value under one of these names, or that of an option in `sasl.jaas.config`.
    fn value(&self, names: &[&str], option: &str) -> Option<String> {
        names.iter().find_map(|name| self.all.get(*name)).or_else(|| self.jaas.get(option)).cloned()
    }

    fn has_handler(&self, class: &str) -> bool {
        self.all.get(HANDLER_CLASS).is_some_and(|found| found == class)
    }

    fn user(&self) -> Result<User, String> {
        let part = |name: &str| {
            let missing = || format!("sasl.{name} is not set; set it, or {name} in sasl.jaas.config");
            self.value(&[&format!("sasl.{name}")], name).ok_or_else(missing)
        };
        Ok(User { name: part("username")?, password: part("password")? })
    }

    fn aws(&self) -> Result<Login, String> {
        if self.jaas.contains_key("awsRoleArn") {
            return Err("awsRoleArn in sasl.jaas.config is not supported; create a profile with role_arn in ~/.aws/config, \
                 and name it with awsProfileName"
                .to_owned());
        }
        Ok(Login::Aws(aws_login(self.jaas.get("awsProfileName").cloned())))
    }

    fn token(&self) -> Result<Login, String> {
        let origin = match (self.all.get(TOKEN_COMMAND), self.all.get(TOKEN_URL)) {
            (Some(command), _) => TokenOrigin::Command(command.clone()),
            (None, Some(url)) if is_local_port(url) => {
                TokenOrigin::Endpoint(self.endpoint(&format!("http://{url}"))?)
            }
            (None, Some(url)) => match url.split_once(':') {
                // Java writes such addresses with one slash or three.
                Some(("file", path)) => TokenOrigin::File(path.strip_prefix("//").unwrap_or(path).into()),
                Some(("https" | "http", _)) => TokenOrigin::Endpoint(self.endpoint(url)?),
                _ => return Err(format!("{TOKEN_URL}={url}: expected https://…, http://… or file:///…")),
            },
            (None, None) if self.has_handler(GOOGLE_TOKENS) => {
                return Err(format!(
                    "{HANDLER_CLASS}={GOOGLE_TOKENS} works only in Java; run Google's kafka-auth-local-server, set \
                     {TOKEN_URL}=http://localhost:14293, and give any sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret"
                ));
            }
            (None, None) => {
                return Err(format!(
                    "OAUTHBEARER needs a token; set {TOKEN_URL} to the address of the identity provider, or {TOKEN_COMMAND} \
                     to a command that prints a token"
                ));
            }
        };
        Ok(Login::Token { token: origin.renewed(), fields: self.fields()? })
    }

    fn endpoint(&self, url: &str) -> Result<Endpoint, String> {
        let needed = |names: [&str; 2], option: &str| {
            let missing = || format!("{} is not set; set it, or {option} in sasl.jaas.config", names[0]);
            self.value(&names, option).ok_or_else(missing)
        };
        let id = ["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
        let secret = ["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];
        let authorities = match authorities(self.all, &["https.ca.pem"], &["https.ca.location"])? {
            Some(pem) => Authorities::Pem(pem),
            None => {
                authorities(&self.jaas, &[], &[TRUSTSTORE])?.map_or(Authorities::System, Authorities::Pem)
            }
        };
        Ok(Endpoint {
            url: url.to_owned(),
            client_id: needed(id, "clientId")?,
            client_secret: needed(secret, "clientSecret")?,
            scope: self.value(&["sasl.oauthbearer.scope"], "scope").filter(|scope| !scope.is_empty()),
            escapes: self.all.get("sasl.oauthbearer.header.urlencode").is_some_and(|value| value == "true"),
            authorities,
        })
    }

    /// Further fields for the broker, such as the cluster of a provider.
    fn fields(&self) -> Result<Vec<(String, String)>, String> {
        let options = self.jaas.iter();
        let options =
            options.filter_map(|(name, value)| Some((name.strip_prefix(FIELD_PREFIX)?, value.as_str())));
        let list = self.all.get("sasl.oauthbearer.extensions").map_or("", String::as_str);
        let pairs =
            list.split(',').filter(|pair| !pair.trim().is_empty()).map(|pair| pair.trim().split_once('='));
        options
            .map(Some)
            .chain(pairs)
            .map(|field| match field {
                Some((name, value)) if !value.contains(char::is_control) => {
                    Ok((name.to_owned(), value.to_owned()))
                }
                _ => Err("sasl.oauthbearer.extensions: expected NAME=VALUE,NAME=VALUE".to_owned()),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAAS: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=\"me\" \
        clientSecret=\"hidden\" scope=\"kafka\" extension_logicalCluster=\"lkc-1\";";

    fn read(pairs: &[(&str, &str)]) -> Result<Login, String> {
        login(&pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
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
            let login = login(&all).unwrap();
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
    fn settings_that_ask_for_kerberos_are_told_so() {
        let jaas =
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=/etc/a.keytab;";
        let service = ("sasl.kerberos.service.name", "kafka");
        for (pair, sign) in [
            (("sasl.jaas.config", jaas), KERBEROS_MODULE),
            (("sasl.mechanisms", "gssapi"), "sasl.mechanism=gssapi"),
            (service, service.0),
        ] {
            let error = read(&[pair]).unwrap_err();
            assert!(error.starts_with(sign) && error.contains("asks for Kerberos"), "{error}");
        }
        assert!(read(&[]).unwrap_err().contains("its default, Kerberos,"));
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
