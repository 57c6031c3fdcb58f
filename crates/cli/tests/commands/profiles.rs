//! How a command finds its cluster: profiles and properties files. Also the formats of its output.

use crate::commands::group_describe::{commit, server};
use crate::commands::support::run_alone;

#[test]
fn a_profile_or_a_properties_file_selects_the_cluster() {
    let server = server();
    let folder = server.folder.path();
    let config = format!(
        "[profiles.here]\nbootstrap.servers = \"{}\"\n[profiles.mistyped]\nbootsrap.servers = \"x:1\"\n",
        server.bootstrap
    );
    std::fs::create_dir(folder.join("milepost")).unwrap();
    std::fs::write(folder.join("milepost/config.toml"), config).unwrap();
    let properties = folder.join("client.properties");
    std::fs::write(&properties, format!("bootstrap.servers={}\nacks=all\n", server.bootstrap)).unwrap();
    let properties = properties.to_str().unwrap();
    for flags in [["--profile", "here"], ["--client-config", properties]] {
        let arguments = [["topic", "list"].as_slice(), &flags].concat();
        assert_eq!(server.run(&arguments).lines()[1], "t      2");
    }
    let ran = server.run(&["topic", "list", "--profile", "there"]);
    assert!(ran.code == 2 && ran.stderr.contains("available: here"), "{ran:?}");
    // A mistyped profile must not lead to the cluster of the environment.
    let ran = server.run(&["topic", "list", "--profile", "mistyped"]);
    assert!(ran.code == 2 && ran.stderr.contains("does not set bootstrap.servers"), "{ran:?}");
    // The file has precedence over the environment.
    let ran = run_alone(&["topic", "list", "--client-config", properties], folder);
    assert_eq!(ran.lines()[1], "t      2");
}

#[test]
fn unsuitable_files_are_refused_by_name() {
    let server = server();
    let folder = server.folder.path();
    std::fs::write(folder.join("README.md"), "# milepost\n\nOne binary, no JVM: `milepost serve`\n").unwrap();
    let file = folder.join("README.md");
    let file = file.to_str().unwrap();
    for (arguments, words) in [
        (
            ["topic", "list", "--profile", "prod"].as_slice(),
            "config.toml does not exist; create it with a table [profiles.prod]",
        ),
        (
            &["topic", "list", "--client-config", file],
            "README.md: this is not a properties file of a Kafka client",
        ),
        (&["serve", "--data-dir", file], "'--data-dir <DIR>': this is a file; specify a folder"),
        (&["import", "--from", file], "'--from <DIR>': this is a file; specify a folder"),
        (
            &["group", "snapshot", "list", "--snapshots", file],
            "'--snapshots <DIR>': this is a file; specify a folder",
        ),
    ] {
        let ran = server.run(arguments);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{ran:?}");
    }
}

#[test]
fn a_protocol_before_the_address_has_no_effect() {
    let server = server();
    for (protocol, is_told) in [("PLAINTEXT", false), ("SASL_SSL", true)] {
        let ran =
            server.run(&["topic", "list", "--bootstrap", &format!("{protocol}://{}", server.bootstrap)]);
        assert_eq!(ran.stderr.contains("this connection is not encrypted"), is_told, "{ran:?}");
        assert_eq!(ran.lines()[1], "t      2");
    }
}

#[test]
fn one_answer_has_many_formats() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let run = |flags: &[&str]| server.run(&[&["group", "list", "--lag"], flags].concat()).ok();
    let until_time_lag = format!(
        "GROUP,TYPE,STATE,PROTOCOL,COORDINATOR,PARTITIONS,LAG,STABLE-LAG,NEVER-COMMITTED,BEYOND-END,UNKNOWN,WAITING,TIME-LAG\n\
         g,classic,Empty,-,{},2,6,6,1,0,0,6,",
        server.bootstrap
    );
    let csv = run(&["--format", "csv"]);
    assert!(csv.strip_prefix(&until_time_lag).is_some_and(|rest| rest.lines().count() == 1), "{csv}");
    assert!(
        run(&["--format", "yaml"]).contains("\n  group: g\n")
            || run(&["--format", "yaml"]).contains("- coordinator:")
    );
    assert_eq!(run(&["--columns", "lag,group"]), "LAG  GROUP\n6    g\n");
    let ran = server.run(&["group", "list", "--columns", "nothing"]);
    assert!(ran.code == 2 && ran.stderr.contains("available: GROUP, TYPE"), "{ran:?}");
}

#[test]
fn a_closed_pipe_is_not_an_error() {
    let server = server();
    commit(&server, "g", &[(0, 4, None, "")]);
    let ran = server.spawn(&["group", "describe", "g", "--format", "json"]).abandon();
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
}
