//! Every file that people bring becomes text by the same rule.

use std::fs;

use crate::commands::support::{Server, run_alone};

const SASL_SETTINGS: [(&str, &str); 3] = [
    ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_Zoë=\"päss\";",
    ),
];
const EXPORT_HEADER: &str = r#"{"format":"milepost-offsets","version":1,"name":"n","created_ms":0}"#;

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|letter| u8::try_from(letter).unwrap()).collect()
}

/// The text in UTF-8 without and with a byte order mark, and in UTF-16 with one.
fn valid_encodings(text: &str) -> [Vec<u8>; 3] {
    let marked = format!("\u{feff}{text}");
    [text.into(), marked.clone().into(), utf16(&marked)]
}

#[test]
fn a_password_is_the_same_in_every_valid_encoding_of_both_sides() {
    let properties = SASL_SETTINGS.map(|(name, value)| format!("{name}={value}\n")).concat();
    let toml = SASL_SETTINGS.map(|(name, value)| format!("{name} = '{value}'\n")).concat();
    let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                  sasl.jaas.config=username=\"Zoë\" password=\"päss\"\n";

    for (name, settings) in [("server.properties", properties), ("server.toml", toml)] {
        for server_bytes in valid_encodings(&settings) {
            let folder = tempfile::tempdir().unwrap();
            let server_file = folder.path().join(name);
            let client_file = folder.path().join("client.properties");
            fs::write(&server_file, server_bytes).unwrap();
            let server = Server::start_with(folder, &["--config", server_file.to_str().unwrap()]);

            for client_bytes in valid_encodings(client) {
                fs::write(&client_file, client_bytes).unwrap();
                server.run(&["topic", "list", "--client-config", client_file.to_str().unwrap()]).ok();
            }
        }
    }
}

#[test]
fn a_group_is_the_same_in_every_valid_encoding_of_its_offsets() {
    let server = Server::start();
    server.run(&["topic", "create", "t"]).ok();
    server.run_with(&["produce", "t"], "a\nb\n").ok();
    let file = server.folder.path().join("offsets");

    let row = r#"{"group":"café","topic":"t","partition":0,"offset":1}"#;
    let table = "GROUP  TOPIC  PARTITION  CURRENT-OFFSET\ncafé   t      0          1\n";
    for text in ["café,t,0,1\n", table, &format!("[{row}]"), &format!("{EXPORT_HEADER}\n{row}\n")] {
        for bytes in valid_encodings(text) {
            fs::write(&file, bytes).unwrap();
            server
                .run(&["group", "import", file.to_str().unwrap(), "--yes", "--accept", "uncertain-copy"])
                .ok();
            assert_eq!(server.run(&["group", "export", "café", "--as", "csv"]).ok(), "t,0,1\n", "{text}");
            server.run(&["group", "delete", "café", "--yes"]).ok();
        }
    }
}

#[test]
fn invalid_text_is_refused_with_the_name_of_the_file_the_line_and_the_remedy() {
    let server = Server::start();
    let export = format!("{EXPORT_HEADER}\n{{\"group\":\"hidden-ä\"}}\n");
    let settings = "# settings\nsasl.password=hidden-ä\n";
    let pem = "-----BEGIN CERTIFICATE-----\nhidden-ä\n-----END CERTIFICATE-----\n";

    for (command, name, text) in [
        ("serve --listen 127.0.0.1:0 --config", "server.properties", settings),
        ("serve --listen 127.0.0.1:0 --config", "server.toml", settings),
        ("serve --listen 127.0.0.1:0 --config", "server.conf", settings),
        ("topic list --client-config", "client.properties", settings),
        ("group import --yes", "offsets.csv", "g,t,0,1\nhidden-ä,t,0,1\n"),
        ("group import --yes", "offsets.jsonl", &export),
        ("user create ann --password-file", "password.txt", "first\nhidden-ä\n"),
        ("ui --listen 0 --users", "users.txt", settings),
        ("ui --listen 0 --roles", "roles.toml", settings),
        ("ui --listen 0 --notify", "notify.toml", settings),
        ("ui --listen 0 --tls-cert", "page.pem", pem),
    ] {
        let file = server.folder.path().join(name);
        let mut arguments: Vec<&str> = command.split(' ').collect();
        arguments.push(file.to_str().unwrap());

        for (bytes, line) in [(latin1(text), 2), (utf16(text), 1)] {
            fs::write(&file, bytes).unwrap();
            let is_server = command.starts_with("serve");
            let ran =
                if is_server { run_alone(&arguments, server.folder.path()) } else { server.run(&arguments) };

            let remedy = format!("line {line} is not valid text; save the file as UTF-8");
            assert!(ran.code == 2 && ran.stderr.contains(&remedy), "{name}: {ran:?}");
            assert_eq!(ran.stderr.matches(name).count(), 1, "{ran:?}");
            assert!(!ran.stderr.contains("hidden"), "{ran:?}");
        }
    }
}

#[test]
fn toml_in_a_properties_file_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    for (text, words) in [
        ("[num]\npartitions = 3\n", "rename the file to .toml"),
        ("\"num.partitions\" = 3\n", "rename the file to .toml"),
        ("num.partitions = 3 # of new topics\n", "num.partitions"),
        ("log.cleanup.policy = \"delete\"\n", "log.cleanup.policy"),
    ] {
        fs::write(folder.path().join("server.properties"), text).unwrap();
        let ran =
            run_alone(&["serve", "--listen", "127.0.0.1:0", "--config", "server.properties"], folder.path());
        assert!(ran.code == 2 && ran.stderr.contains(words), "{text}: {ran:?}");
    }
}
