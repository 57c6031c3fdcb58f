//! Settings from their sources up to their typed values.

use std::io::Write as _;
use std::path::Path;

use milepost_login::PLAIN_MODULE;

use super::environment::kafka_name;
use super::*;

#[test]
fn a_flag_wins_over_the_environment_and_that_over_the_file() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "group.max.size = 7\nnum.partitions = 3\n\"node.id\" = 9").unwrap();
    let mut loader = Loader::default();
    loader.flag("num.partitions=5").unwrap();
    loader.environment([("MILEPOST_NUM_PARTITIONS".to_owned(), "4".to_owned())].into_iter()).unwrap();
    loader.file(file.path()).unwrap();
    let settings = loader.finish().unwrap();
    assert_eq!(settings.num_partitions, 5);
    assert_eq!(settings.node_id, 9);
    assert_eq!(settings.values.get(broker_setting("group.max.size")), ("7", Source::File));
}

#[test]
fn an_unknown_key_names_the_nearest_known_one() {
    let error = Loader::default().flag("num.partition=3").unwrap_err().to_string();
    assert!(error.contains("did you mean \"num.partitions\"?"), "{error}");
    assert!(Loader::default().flag("novalue").is_err());
}

#[test]
fn what_is_not_served_is_refused_with_the_reason_or_said_to_have_no_effect() {
    for name in ["ssl.engine.factory.class", "listener.name.a.ssl.engine.factory.class"] {
        let error = Loader::default().flag(&format!("{name}=1")).unwrap_err().to_string();
        assert!(error.contains(&format!("cannot set {name} ")), "{error}");
    }
    let mut loader = Loader::default();
    loader.flag("group.coordinator.threads=4").unwrap();
    let notices = loader.finish().unwrap().notices;
    assert_eq!(notices.len(), 1);
    assert!(notices[0].starts_with("group.coordinator.threads (on the command line) has no effect: "));
}

#[test]
fn settings_that_ask_for_more_than_one_node_gives_are_refused() {
    for said in [
        "offsets.topic.replication.factor=3",
        "min.insync.replicas=2",
        "offsets.topic.compression.codec=5",
        "remote.log.storage.system.enable=True",
    ] {
        assert!(Loader::default().flag(said).is_err(), "{said}");
    }
    let mut loader = Loader::default();
    loader.flag("group.coordinator.rebalance.protocols=consumer").unwrap();
    assert!(loader.finish().unwrap_err().to_string().contains("classic"));
}

#[test]
fn a_value_outside_its_bounds_is_refused_with_the_bound_it_breaks() {
    let error = Loader::default().flag("num.partitions=0").unwrap_err().to_string();
    assert!(error.contains("at least 1"), "{error}");
    let mut loader = Loader::default();
    loader.flag("group.min.session.timeout.ms=5000").unwrap();
    loader.flag("group.max.session.timeout.ms=4000").unwrap();
    assert!(loader.finish().is_err());
}

/// What the file `config/server.properties` of Kafka 4.4 sets.
const SERVER_PROPERTIES: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("node.id", "7"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("advertised.listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ("controller.listener.names", "CONTROLLER"),
    ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL"),
    ("num.network.threads", "3"),
    ("num.io.threads", "8"),
    ("socket.send.buffer.bytes", "102400"),
    ("socket.receive.buffer.bytes", "102400"),
    ("socket.request.max.bytes", "104857600"),
    ("log.dirs", "/tmp/kraft-combined-logs"),
    ("num.partitions", "3"),
    ("num.recovery.threads.per.data.dir", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("log.retention.hours", "48"),
    ("log.segment.bytes", "1073741824"),
    ("log.retention.check.interval.ms", "300000"),
];

#[test]
fn the_settings_of_a_kafka_broker_start_this_server_too() {
    let mut loader = Loader::default();
    for (name, value) in SERVER_PROPERTIES {
        loader.flag(&format!("{name}={value}")).unwrap();
    }
    let settings = loader.finish().unwrap();
    assert_eq!((settings.node_id, settings.num_partitions, settings.listeners.len()), (7, 3, 1));
    assert_eq!(settings.values.get(broker_setting("log.retention.ms")).0, "172800000");
    let has_notice = |name: &str| settings.notices.iter().any(|notice| notice.starts_with(name));
    assert_eq!(settings.values.data_folders(), [Path::new("/tmp/kraft-combined-logs")]);
    for name in ["num.io.threads", "inter.broker.listener.name", "not listening on CONTROLLER"] {
        assert!(has_notice(name), "{name}: {:?}", settings.notices);
    }
}

#[test]
fn in_the_file_of_a_kafka_broker_unknown_settings_are_ignored_and_others_checked() {
    let load = |name: &str, value: &str| {
        let mut loader = Loader::default();
        let pairs = [(name.to_owned(), value.to_owned())];
        loader.properties(Path::new("server.properties"), pairs).and_then(|()| loader.finish())
    };
    let notices = load("example.reporters", "com.example.Reporter").unwrap().notices;
    assert_eq!(notices.len(), 1);
    assert!(notices[0].starts_with("ignoring unknown setting \"example.reporters\" (in server.properties)"));
    for (name, value) in [
        ("num.partitions", "many"),
        ("log.retention.hours", "long"),
        ("min.insync.replicas", "2"),
        ("authorizer.class.name", "com.example.Authorizer"),
    ] {
        assert!(load(name, value).is_err(), "{name}={value}");
    }
}

#[test]
fn the_variables_of_kafkas_images_are_settings_and_others_are_ignored_with_one_notice() {
    let load = |variables: &[(&str, &str)]| {
        let mut loader = Loader::default();
        let pairs = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        loader.kafka_environment(pairs).and_then(|()| loader.finish())
    };
    let settings = load(&[
        ("KAFKA_NUM_PARTITIONS", "3"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ("KAFKA_CLUSTERS_0_NAME", "local"),
        ("HOME", "/"),
    ])
    .unwrap();
    assert_eq!(settings.num_partitions, 3);
    assert_eq!(
        settings.notices,
        ["ignoring variables that name no setting: KAFKA_CLUSTERS_0_NAME, KAFKA_HEAP_OPTS"]
    );
    assert!(load(&[("KAFKA_NUM_PARTITIONS", "many")]).is_err());
    assert_eq!(kafka_name("KAFKA_LISTENER_NAME_A___B__C_SSL").unwrap(), "listener.name.a-b_c.ssl");
    assert_eq!(kafka_name("KAFKA_TLS_CLIENT_AUTH").unwrap(), "ssl.client.auth");
    assert_eq!(kafka_name("KAFKA_TLS_CLIENT_CLIENT_AUTH").unwrap(), "listener.name.client.ssl.client.auth");
}

type Load<'a> = dyn Fn(&mut Loader) -> Result<(), ConfigError> + 'a;

#[test]
fn a_setting_that_would_open_or_empty_the_server_is_refused_from_any_source() {
    for (name, value, words) in [
        ("log.retention.days", "90", "did you mean \"log.retention.ms\"?"),
        ("authorizer.class", "a.B", "did you mean \"authorizer.class.name\"?"),
        ("super.users", "User:admin", "without an authorizer every client can do everything"),
        ("create.topic.policy.class.name", "a.B", "does not load Java classes"),
        ("alter.config.policy.class.name", "a.B", "does not load Java classes"),
        ("principal.builder.class", "a.B", "does not load Java classes"),
    ] {
        let variable = |prefix: &str| format!("{prefix}_{}", name.to_uppercase().replace('.', "_"));
        let sources: [&Load<'_>; 4] = [
            &|loader| loader.properties(Path::new("server.properties"), variables(&[(name, value)])),
            &|loader| loader.kafka_environment(variables(&[(&variable("KAFKA"), value)])),
            &|loader| loader.environment(variables(&[(&variable("MILEPOST"), value)])),
            &|loader| loader.flag(&format!("{name}={value}")),
        ];
        for read in sources {
            let mut loader = Loader::default();
            let step = read(&mut loader);
            let why = loader.finish_after([step]).unwrap_err().to_string();
            assert!(why.contains(words), "{name}: {why}");
        }
    }

    let kafkas_builder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    assert!(load(&[&format!("principal.builder.class={kafkas_builder}")]).is_ok());
}

#[test]
fn log_dirs_wins_over_log_dir_as_in_kafka() {
    let settings = load(&["log.dirs=/a, /b", "log.dir=/c"]).unwrap();
    assert_eq!(settings.values.data_folders(), [Path::new("/a"), Path::new("/b")]);
    assert_eq!(load(&["log.dir=/c"]).unwrap().values.data_folders(), [Path::new("/c")]);
}

#[test]
fn a_coarser_unit_does_not_override_a_finer_one_from_a_weaker_source() {
    let load = |variable: &str, flag: &str| {
        let mut loader = Loader::default();
        loader.kafka_environment([(variable.to_owned(), "-1".to_owned())].into_iter()).unwrap();
        loader.flag(flag).unwrap();
        loader.finish().map(|_| ()).map_err(|error| error.to_string())
    };
    for variable in ["KAFKA_LOG_RETENTION_MS", "KAFKA_LOG_RETENTION_MINUTES"] {
        let refusal = load(variable, "log.retention.hours=168").unwrap_err();
        assert!(refusal.contains("log.retention.hours gives another time"), "{refusal}");
        assert_eq!(load(variable, "log.retention.hours=-1"), Ok(()));
    }
    assert_eq!(load("KAFKA_LOG_RETENTION_HOURS", "log.retention.ms=5"), Ok(()));
}

#[test]
fn the_finer_unit_of_a_time_wins_as_in_kafka() {
    for (said, expected_ms) in [
        (&["log.retention.hours=1", "log.retention.minutes=2"][..], "120000"),
        (&["log.retention.ms=3", "log.retention.minutes=2"], "3"),
        (&["log.retention.hours=-1"], "-1"),
    ] {
        let mut loader = Loader::default();
        for said in said.iter() {
            loader.flag(said).unwrap();
        }
        let settings = loader.finish().unwrap();
        assert_eq!(settings.values.get(broker_setting("log.retention.ms")).0, expected_ms, "{said:?}");
    }
}

/// Takes all flags, also after a bad one.
fn load_with(mut loader: Loader, flags: &[&str]) -> Result<BrokerSettings, String> {
    let steps: Vec<_> = flags.iter().map(|flag| loader.flag(flag)).collect();
    loader.finish_after(steps).map_err(|error| error.to_string())
}

fn load(flags: &[&str]) -> Result<BrokerSettings, String> {
    load_with(Loader::default(), flags)
}

fn variables(pairs: &[(&str, &str)]) -> impl Iterator<Item = (String, String)> + use<> {
    Vec::from_iter(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))).into_iter()
}

fn logs_in(settings: &BrokerSettings, listener: usize, user: &str, password: &str) -> bool {
    settings.listeners[listener].security.login.as_ref().unwrap().policy.passwords.is_right(user, password)
}

#[test]
fn values_that_kafka_starts_with_become_the_nearest_that_the_server_has() {
    for (name, given, used, notices) in [
        ("auto.create.topics.enable", "False", "false", 0),
        ("allow.everyone.if.no.acl.found", "TRUE", "true", 0),
        ("group.consumer.migration.policy", "DISABLED", "disabled", 0),
        ("group.consumer.assignors", "org.apache.kafka.coordinator.group.assignor.RangeAssignor", "range", 0),
        ("group.coordinator.rebalance.protocols", "classic, consumer,streams,share", "classic,consumer", 1),
        ("group.coordinator.append.linger.ms", "5", "0", 1),
        ("group.min.session.timeout.ms", "0", "1", 1),
        ("queued.max.request.bytes", "-1", "536870912", 1),
        ("connections.max.idle.ms", "-1", "9223372036854775807", 0),
        ("log.retention.ms", "-2", "-1", 1),
        ("transaction.two.phase.commit.enable", "True", "false", 1),
    ] {
        let settings = load(&[&format!("{name}={given}")]).unwrap();
        assert_eq!(settings.values.get(broker_setting(name)).0, used, "{name}");
        assert_eq!(settings.notices.len(), notices, "{name}: {:?}", settings.notices);
    }
    // A default shrinks with the ceiling; a value that was set would not fit.
    assert!(load(&["queued.max.request.bytes=-1", "milepost.memory.max.bytes=134217728"]).is_ok());
    let why = load(&["ssl.enabled.protocols=TLSv1,TLSv1.1"]).unwrap_err();
    assert!(why.contains("TLSv1.2, TLSv1.3"), "{why}");
    let why = load(&["listeners=SASL_PLAINTEXT://h:1", "sasl.enabled.mechanisms=GSSAPI"]).unwrap_err();
    assert!(why.contains("a mechanism other than GSSAPI"), "{why}");
}

#[test]
fn only_a_cluster_takes_the_replicas_of_a_cluster() {
    let flags = [
        "default.replication.factor=3",
        "min.insync.replicas=2",
        "offsets.topic.replication.factor=3",
        "transaction.state.log.min.isr=2",
        "transaction.state.log.replication.factor=3",
    ];
    assert_eq!(load_with(Loader::for_cluster(), &flags).unwrap().notices.len(), 5);
    let why = load(&flags).unwrap_err();
    assert!(why.starts_with("5 settings must change:") && why.matches("--store").count() == 5, "{why}");
    assert!(load_with(Loader::for_cluster(), &["min.insync.replicas=0"]).is_err());
}

#[test]
fn one_message_has_all_bad_settings_and_none_that_only_follows_from_them() {
    let users = format!(
        "listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN_MODULE} required user_a=\"${{env:A}}\";"
    );
    let why = load(&[
        "num.partitions=many",
        "num.partition=3",
        "listeners=SASL_PLAINTEXT://h:1,SSL://h:2",
        "sasl.enabled.mechanisms=PLAIN",
        &users,
        "listener.name.sasl_ssl.scram-sha-256.connections.max.reauth.ms=5",
        "group.max.session.timeout.ms=5",
        "super.users=admin",
    ])
    .unwrap_err();
    let starts = [
        "7 settings must change:",
        "  - invalid value num.partitions=many",
        "  - unknown setting \"num.partition\"",
        "  - listener.name.sasl_plaintext.plain.sasl.jaas.config: ",
        "  - invalid value listener.name.sasl_ssl.scram-sha-256.connections.max.reauth.ms=",
        "  - invalid value ssl.keystore.location=",
        "  - invalid value group.min.session.timeout.ms=",
        "  - invalid value super.users=",
    ];
    assert!(why.lines().zip(starts).all(|(line, start)| line.starts_with(start)), "{why}");
}

#[test]
fn settings_of_controllers_and_unused_logins_have_no_effect() {
    let settings = load(&[
        "listeners=CLIENT://h:1,CONTROLLER://h:2",
        "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_SSL",
        "listener.name.controller.sasl.enabled.mechanisms=PLAIN",
        "listener.name.controller.ssl.client.auth=required",
        "listener.name.controller.plain.sasl.jaas.config=a.B required;",
        "listener.name.client.plain.sasl.jaas.config=a.B required;",
        "listener.name.client.gssapi.sasl.jaas.config=a.B required;",
        "listener.name.client.oauthbearer.sasl.login.callback.handler.class=a.B",
        "sasl.jaas.config=a.B required;",
    ])
    .unwrap();
    assert_eq!(settings.notices.iter().filter(|notice| notice.contains("has no effect")).count(), 7);
    let why = load(&["listener.name.plaintxt.ssl.client.auth=required"]).unwrap_err();
    assert!(why.contains("none of the listeners PLAINTEXT"), "{why}");
}

#[test]
fn the_server_reads_passwords_as_kafka_does() {
    let users = format!(
        "listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN_MODULE} required password=\"broker\" \
         user_a='secret' /* user_b=\"old\" */ user_c=\"\\101\";"
    );
    let settings =
        load(&["listeners=SASL_PLAINTEXT://h:1", "sasl.enabled.mechanisms=PLAIN", &users]).unwrap();
    assert!(logs_in(&settings, 0, "a", "secret") && logs_in(&settings, 0, "c", "A"));
    assert!(!logs_in(&settings, 0, "a", "'secret'") && !logs_in(&settings, 0, "b", "old"));
}

#[test]
fn users_come_from_the_jaas_file_of_the_jvm() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let load = |text: &str, mechanism: &str| {
        std::fs::write(file.path(), text.replace("PLAIN", PLAIN_MODULE)).unwrap();
        let options = format!("-Xmx1G -Djava.security.auth.login.config={} -Da=b", file.path().display());
        let mut loader = Loader::default();
        loader.kafka_environment(variables(&[("KAFKA_OPTS", &options)])).unwrap();
        let map = "listener.security.protocol.map=A:SASL_PLAINTEXT,B_C:SASL_PLAINTEXT";
        load_with(
            loader,
            &["listeners=A://h:1,B_C://h:2", map, &format!("sasl.enabled.mechanisms={mechanism}")],
        )
    };
    let text = "KafkaServer { a.B required user_x=\"1\"; PLAIN required user_all=\"2\"; };\n\
                b_c.KafkaServer { PLAIN required user_own=\"3\"; };\n\
                KafkaClient { PLAIN required user_y=\"4\"; };";
    let settings = load(text, "PLAIN").unwrap();
    assert!(logs_in(&settings, 0, "all", "2") && logs_in(&settings, 1, "own", "3"));
    for (listener, user, password) in [(0, "x", "1"), (0, "y", "4"), (0, "own", "3"), (1, "all", "2")] {
        assert!(!logs_in(&settings, listener, user, password), "{user}");
    }
    for (text, words) in [
        ("KafkaClient { PLAIN required user_a=\"tulip\"; };", "no section KafkaServer"),
        ("KafkaServer { PLAIN required password=\"tulip\"; };", "has no user"),
        ("KafkaServer { PLAIN required user_a=\"${tulip}\"; };", "write the password itself"),
        ("KafkaServer { PLAIN required user_a=\"tulip\" };", "semicolon"),
    ] {
        let why = load(text, "PLAIN").unwrap_err();
        assert!(why.contains(words) && !why.contains("tulip"), "{why}");
        assert!(load(text, "SCRAM-SHA-256").is_ok(), "only PLAIN needs the file");
    }
}

#[test]
fn the_variables_that_kubernetes_sets_for_services_are_no_settings() {
    let links = [
        ("MILEPOST_SERVICE_HOST", "10.0.0.5"),
        ("MILEPOST_SERVICE_PORT", "9092"),
        ("MILEPOST_SERVICE_PORT_KAFKA", "9092"),
        ("MILEPOST_PORT", "tcp://10.0.0.5:9092"),
        ("MILEPOST_PORT_9092_TCP", "tcp://10.0.0.5:9092"),
        ("MILEPOST_PORT_9092_TCP_PROTO", "tcp"),
        ("MILEPOST_METRICS_PORT_9644_TCP_ADDR", "10.0.0.6"),
        ("MILEPOST_A_SERVICE_HOST", "10.0.0.7"),
    ];
    Loader::default().environment(variables(&links)).unwrap();
    let mistakes = [("MILEPOST_PORT", "9092"), ("MILEPOST_NUM_PARTITION", "3")];
    let why = Loader::default().environment(variables(&mistakes)).unwrap_err().to_string();
    assert!(why.starts_with("2 settings must change"), "{why}");
}

#[test]
fn the_listeners_of_the_image_give_way_to_those_of_the_user() {
    let listeners = |pairs: &[(&str, &str)]| {
        let image = [
            ("KAFKA_LISTENERS", "PLAINTEXT://:9092"),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT"),
        ];
        let mut loader = Loader::default();
        loader.kafka_environment(variables(pairs).chain(variables(&image))).unwrap();
        Vec::from_iter(loader.finish().unwrap().listeners.iter().map(ToString::to_string)).join(",")
    };
    assert_eq!(listeners(&[("KAFKA_CFG_LISTENERS", "HOST://h:1")]), "HOST://h:1");
    assert_eq!(listeners(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://a:1")]), "PLAINTEXT://0.0.0.0:9092");
    assert_eq!(
        listeners(&[("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://a:1,HOST://b:2")]),
        "PLAINTEXT://0.0.0.0:1,HOST://0.0.0.0:2"
    );
}

#[test]
fn a_host_can_have_its_own_limit_of_connections() {
    let mut loader = Loader::default();
    loader.machine(None);
    let settings = load_with(loader, &["max.connections.per.ip.overrides=localhost:100, [::2]:3"]).unwrap();
    let of = |address: &str| settings.connections.max_for_address(address.parse().unwrap());
    assert_eq!((of("127.0.0.1"), of("::2")), (Some(100), Some(3)));
}

#[test]
fn text_that_may_be_a_secret_is_not_repeated() {
    let mut loader = Loader::default();
    let lines = [("MIIEvQIBADANBgkqhkiG9w0BAQEFAASC", ""), ("hunter.2", "")];
    loader
        .properties(std::path::Path::new("p"), lines.map(|(name, value)| (name.to_owned(), value.to_owned())))
        .unwrap();
    let refused = loader.flag("ssl.keystore.password:hunter2").unwrap_err().to_string();
    assert_eq!(refused, "invalid setting \"ssl.keystore.password\": expected KEY=VALUE");
    let notices = loader.finish().unwrap().notices;
    assert_eq!(
        notices,
        ["ignoring lines that set nothing (2 in p); a value continues only after a backslash"]
    );
}

#[test]
fn listen_says_that_it_replaces_a_secured_listener() {
    for (before, warnings) in [("SASL_SSL://127.0.0.1:0", 1), ("PLAINTEXT://127.0.0.1:0", 0)] {
        let mut loader = Loader::default();
        loader.flag(&format!("listeners={before}")).unwrap();
        loader.listen("127.0.0.1:0").unwrap();
        let notices = loader.finish().unwrap().notices;
        assert_eq!(
            notices.iter().filter(|notice| notice.contains("without TLS or authentication")).count(),
            warnings
        );
    }
}
