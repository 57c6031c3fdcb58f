//! Inputs in the forms of 28f9633 work beside those of today.

use crate::commands::support::{Server, run_alone};

fn server_with(file: &[u8], more: &[&str]) -> Server {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("server.properties");
    std::fs::write(&path, file).unwrap();
    Server::start_with(folder, &[&["--config", path.to_str().unwrap()], more].concat())
}

#[test]
fn a_properties_file_may_contain_toml() {
    for file in [
        "num.partitions=3\nno.such.setting=1\n",
        "num.partitions = 3 # of new topics\nlog.cleanup.policy = \"delete\"\n",
        "[num]\npartitions = 3\n",
        "\"num.partitions\" = 3\n",
    ] {
        let server = server_with(file.as_bytes(), &[]);
        server.run(&["topic", "create", "t"]).ok();
        assert_eq!(
            server.run(&["topic", "list", "--no-headers", "--columns", "partitions"]).ok(),
            "3\n",
            "{file}"
        );
    }
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.properties"), "num.partitions=many\n").unwrap();
    let ran = run_alone(&["serve", "--config", "a.properties"], folder.path());
    assert!(ran.code == 2 && ran.stderr.contains("num.partitions"), "{ran:?}");
}

#[test]
fn a_client_file_may_be_in_latin_1_or_utf_8_and_have_a_plain_list_of_options() {
    // The second user is one that Java's tools created from a file in UTF-8.
    let server = server_with(
        b"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
          listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
          user_Zo\xeb=\"p\xe4ss\" user_ann=\"p\xc3\xa4ss\";\n",
        &[],
    );
    let log_in = |jaas: &[u8]| {
        let path = server.folder.path().join("client.properties");
        let start = b"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=";
        std::fs::write(&path, [start, jaas].concat()).unwrap();
        server.run(&["topic", "list", "--client-config", path.to_str().unwrap()])
    };
    log_in(b"a.B required username=\"Zo\xeb\" password=\"p\xe4ss\";").ok();
    log_in("a.B required username=\"Zoë\" password=\"päss\";".as_bytes()).ok();
    log_in("a.B required username=\"ann\" password=\"päss\";".as_bytes()).ok();
    log_in("username=Zoë password=päss".as_bytes()).ok();
    let refused = log_in("username=Zoë password=wröng".as_bytes());
    assert!(refused.code != 0 && refused.stderr.contains("password"), "{refused:?}");
}

#[test]
fn short_client_files_small_times_and_aligned_rows_are_accepted() {
    let server = Server::start();
    let path = server.folder.path().join("client.properties");
    std::fs::write(&path, "acks=all\n").unwrap();
    server.run(&["topic", "create", "t", "--client-config", path.to_str().unwrap()]).ok();
    server.run_with(&["produce", "t"], "a\nb\n").ok();
    for time in ["@1", "@1700000000000000"] {
        assert_eq!(server.run(&["consume", "t", "--until-end", "--from", time]).lines(), ["a", "b"]);
    }
    server.run_with(&["group", "import", "-", "--yes"], " billing  , t, 0, 1\n").ok();
    assert_eq!(server.run(&["group", "export", "billing", "--as", "csv"]).ok(), "t,0,1\n");
}
