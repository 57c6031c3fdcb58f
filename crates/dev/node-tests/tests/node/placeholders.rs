//! Placeholders such as `${env:PASSWORD}` in the settings with which a server starts.

use milepost_config::{BrokerSettings, Loader, broker_setting};
use milepost_login::PLAIN_MODULE;
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use tempfile::TempDir;

use crate::node::altering_configs::BROKER;
use crate::node::harness::Broker;
use crate::node::logging_in::{authenticate, handshake, log_in, start};

const DECLARED: &str = "config.providers=file";
const JAAS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";

/// A file with secrets.
struct Secrets(TempDir);

impl Secrets {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("all"), "word=tulip\nthree=3\n").expect("a file");
        Self(folder)
    }

    fn placeholder(&self, key: &str) -> String {
        format!("${{file:{}:{key}}}", self.0.path().join("all").display())
    }
}

fn load(settings: &[&str]) -> Result<BrokerSettings, String> {
    let mut loader = Loader::default();
    settings.iter().try_for_each(|setting| loader.flag(setting)).map_err(|error| error.to_string())?;
    loader.finish().map_err(|error| error.to_string())
}

fn plain(broker: &mut Broker, password: &str) -> Result<Vec<u8>, ErrorCode> {
    let client = broker.connect();
    handshake(broker, client, "PLAIN");
    authenticate(broker, client, format!("\0ann\0{password}").as_bytes())
}

#[test]
fn the_value_of_a_placeholder_is_the_password() {
    let secrets = Secrets::new();
    let placeholder = secrets.placeholder("word");
    let mut broker =
        start(&[&format!("{JAAS}={PLAIN_MODULE} required user_ann=\"{placeholder}\";"), DECLARED]);
    assert_eq!(plain(&mut broker, "tulip"), Ok(Vec::new()));
    assert_eq!(plain(&mut broker, &placeholder), Err(ErrorCode::SaslAuthenticationFailed));
}

#[test]
fn a_server_does_not_start_with_a_placeholder_that_has_no_value() {
    let secrets = Secrets::new();
    for (placeholder, words) in
        [(secrets.placeholder("none"), "has no key"), ("${env:PATH}".to_owned(), "not declared")]
    {
        let users = format!("{JAAS}={PLAIN_MODULE} required user_a=\"hidden\" user_b=\"{placeholder}\";");
        let why = load(&[DECLARED, &users]).unwrap_err();
        assert!(
            why.contains("sasl.jaas.config: ") && why.contains(words) && !why.contains("hidden"),
            "{why}"
        );
    }
}

#[test]
fn any_setting_takes_a_placeholder_and_only_the_value_in_force_is_resolved() {
    let secrets = Secrets::new();
    let three = secrets.placeholder("three");
    let settings = load(&[
        &format!("num.partitions={three}"),
        &format!("log.retention.minutes={three}"),
        "node.id=${vault:a}",
        "node.id=5",
        "log.roll.hours=${vault:a}",
        "log.roll.hours=1",
        "num.io.threads=${vault:a}",
        "ssl.principal.mapping.rules=RULE:^CN=(.*)$/${1}/",
        DECLARED,
    ])
    .unwrap();
    assert_eq!((settings.num_partitions, settings.node_id), (3, 5));
    assert_eq!(settings.values.get(broker_setting("log.retention.ms")).0, "180000");
}

#[test]
fn an_invalid_value_is_reported_by_its_placeholder() {
    let secrets = Secrets::new();
    let word = secrets.placeholder("word");
    for name in ["num.partitions", "log.retention.hours", "super.users", "listeners"] {
        let why = load(&[DECLARED, &format!("{name}={word}")]).unwrap_err();
        assert!(
            why.starts_with(&format!("invalid value {name}={word}: ")) && !why.contains("tulip"),
            "{why}"
        );
    }
}

#[test]
fn clients_see_numbers_from_a_provider_but_no_text() {
    let secrets = Secrets::new();
    let url = format!("sasl.oauthbearer.jwks.endpoint.url=https://u:{}@id.test", secrets.placeholder("word"));
    let mut broker = start(&[DECLARED, &url, &format!("num.partitions={}", secrets.placeholder("three"))]);
    let admin = log_in(&mut broker);
    let configuration_keys = Some(vec!["num.partitions", "sasl.oauthbearer.jwks.endpoint.url"]);
    let resources =
        vec![DescribeConfigsResource { resource_type: BROKER, resource_name: "1", configuration_keys }];
    let request = DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let frame = broker.ask_on(admin, 4, &request);
    let response: DescribeConfigsResponse<'_> = frame.read();
    let shown: Vec<_> =
        response.results[0].configs.iter().map(|config| (config.value, config.is_sensitive)).collect();
    assert_eq!(shown, [(Some("3"), false), (None, true)]);
    assert!(!String::from_utf8_lossy(frame.bytes()).contains("tulip"));
}
