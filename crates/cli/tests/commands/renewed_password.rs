//! The commands that run for long read their password again when they reconnect.

use std::fs;

use crate::commands::exporter::series;
use crate::commands::interfaces::word;
use crate::commands::support::{Server, eventually};

fn start_with_password(folder: tempfile::TempDir, address: &str, password: &str) -> Server {
    fs::write(folder.path().join("password"), password).unwrap();
    let users = format!(
        "listener.name.plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"{password}\";"
    );
    let settings =
        ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN", &users];
    let mut flags = vec!["--listen", address];
    flags.extend(settings.into_iter().flat_map(|setting| ["--set", setting]));
    Server::start_with(folder, &flags)
}

#[test]
fn the_exporter_the_page_the_recorders_and_a_watch_outlast_a_new_password() {
    let mut server = start_with_password(tempfile::tempdir().unwrap(), "127.0.0.1:0", "old");
    let folder = server.folder.path().display().to_string();
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\n\
         config.providers=directory\n\
         config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
         sasl.password=${{directory:{folder}:password}}\n"
    );
    fs::write(format!("{folder}/client"), properties).unwrap();
    let with_login = |line: &str| format!("{line} --client-config {folder}/client");
    let run = |server: &Server, line: &str| server.run(&Vec::from_iter(with_login(line).split(' ')));
    let spawn = |line: &str| server.spawn(&Vec::from_iter(with_login(line).split(' ')));
    let is_recorded = |history: &str, group: &str| {
        let mut folders = vec![std::path::Path::new(&folder).join(history)];
        let mut bytes = Vec::new();
        while let Some(path) = folders.pop() {
            folders.extend(fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()));
            bytes.extend(fs::read(&path).unwrap_or_default());
        }
        String::from_utf8_lossy(&bytes).contains(group)
    };
    run(&server, "topic create t").ok();
    run(&server, "group create before-renewal 0 --topic t --yes").ok();

    let recording = |history: &str| format!("--sample-interval 0.2 --recorded {folder}/{history}");
    let mut exporter = spawn(&format!("exporter --listen 0 --interval 0.2 --record {}", recording("a")));
    let mut page = spawn(&format!("ui --listen 0 --metrics 0 --interval 0.2 --record {}", recording("b")));
    let recorder = spawn(&format!("record {}", recording("c")));
    let mut watch = spawn("group watch --format json --interval 0.5");
    let ports = [word(&exporter.line(), "listen="), word(&page.line(), "metrics=")];
    let mut all_see = |group: &str| {
        for port in &ports {
            eventually(port, || series(port, &["kafka_consumergroup_lag"]).concat().contains(group));
        }
        for history in ["a", "b", "c"] {
            eventually(history, || is_recorded(history, group));
        }
        eventually("the watch shows the group", || watch.line().contains(group));
    };
    all_see("before-renewal");

    server.stop();
    let data = std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap());
    let server = start_with_password(data, &server.bootstrap, "new");
    run(&server, "group create after-renewal 0 --topic t --yes").ok();
    all_see("after-renewal");

    for running in [exporter, page, recorder, watch] {
        running.signal("TERM");
        running.end().ok();
    }
}

#[test]
fn a_command_stays_with_its_cluster_when_its_file_names_another() {
    let mut first = Server::start();
    let second = Server::start();
    let file = second.folder.path().join("client");
    fs::write(&file, format!("bootstrap.servers={}", first.bootstrap)).unwrap();
    first.run(&["topic", "create", "t"]).ok();
    first.run(&["group", "create", "billing", "0", "--topic", "t", "--yes"]).ok();
    let line = format!("exporter --listen 0 --interval 0.2 --timeout 2 --client-config {}", file.display());
    let mut exporter = second.spawn(&Vec::from_iter(line.split(' ')));
    let port = word(&exporter.line(), "listen=");

    fs::write(&file, format!("bootstrap.servers={}", second.bootstrap)).unwrap();
    first.stop();
    eventually("the poll fails", || !series(&port, &["milepost_exporter_up 0"]).is_empty());
    let data = std::mem::replace(&mut first.folder, tempfile::tempdir().unwrap());
    let _restarted = Server::start_with(data, &["--listen", &first.bootstrap]);

    eventually("the group is back", || {
        series(&port, &["kafka_consumergroup_lag"]).concat().contains("billing")
    });
    exporter.signal("TERM");
    exporter.end().ok();
}
