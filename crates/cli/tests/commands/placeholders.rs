//! Passwords from the environment and from files, in the settings of the server and of the commands.

use std::process::Command;

use crate::commands::support::{PROGRAM, Ran, Server, run_alone};

const FIRST_USER: &str = "SCRAM-SHA-256=[name=ann,password=${env:ANN_PASSWORD}]";

#[test]
fn the_server_and_the_commands_resolve_placeholders() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ann"), "tulip\n").unwrap();
    let user = format!("SCRAM-SHA-256=[name=ann,password=${{directory:{}:ann}}]", folder.path().display());
    let logins = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
    let flags = ["--set", logins, "--set", "config.providers=directory", "--add-scram", &user];
    let server = Server::start_with(folder, &flags);
    let list = |providers: &str, password: &str| {
        let file = server.folder.path().join("client.properties");
        let text = format!(
            "{providers}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.\
             kafka.common.security.scram.ScramLoginModule required username=\"ann\" password=\"${{e:ANN_PASSWORD}}\";"
        );
        std::fs::write(&file, text).unwrap();
        let mut command = Command::new(PROGRAM);
        command.args(["topic", "list", "--bootstrap", &server.bootstrap, "--client-config"]).arg(file);
        Ran::from_output(&command.env("ANN_PASSWORD", password).output().unwrap())
    };
    let declared = "config.providers=e\nconfig.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    list(declared, "tulip").ok();
    assert_ne!(list(declared, "rose").code, 0);
    let refused = list("", "tulip");
    assert!(refused.code == 2 && refused.stderr.contains("add that name to config.providers"), "{refused:?}");
}

#[test]
fn a_placeholder_does_not_become_the_password_of_the_first_user() {
    let folder = tempfile::tempdir().unwrap();
    for (providers, words) in [("config.providers=", "not declared"), ("config.providers=env", "is not set")]
    {
        let flags = ["serve", "--listen", "127.0.0.1:0", "--set", providers, "--add-scram", FIRST_USER];
        let ran = run_alone(&flags, folder.path());
        assert!(ran.code == 2 && ran.stderr.contains(words), "{ran:?}");
    }
}
