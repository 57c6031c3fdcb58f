//! The search for keys. It reads the environment, so each one runs in a process of its own, in which every
//! service is on loopback.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::{Duration, SystemTime};

use milepost_aws::Search;
use serde_json::Value;

const PRINTED: &str = r#"{"Version":1,"AccessKeyId":"P","SecretAccessKey":"hidden","SessionToken":"t","Expiration":"2100-01-01T00:00:00Z"}"#;
const SERVED: &str =
    r#"{"AccessKeyId":"P","SecretAccessKey":"hidden","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#;
const ENVIRONMENT: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "E"), ("AWS_SECRET_ACCESS_KEY", "hidden")];
const ROLE: &str = "[default]\nrole_arn = arn:aws:iam::1:role/r\nsource_profile = base\n\
                    [profile base]\naws_access_key_id = B\naws_secret_access_key = hidden\n";

/// The process that [`found`] starts. Without its variable, it has nothing to do.
#[test]
fn child() {
    let Ok(profile) = std::env::var("SEARCH_PROFILE") else { return };
    let seconds = std::env::var("SEARCH_SECONDS").map_or(120, |seconds| seconds.parse().unwrap());
    let search = Search { profile: Some(profile).filter(|name| !name.is_empty()), ..Search::default() };
    let words = search.keys(Duration::from_secs(seconds)).map(|keys| {
        let sign = |host| keys.msk_message(host, SystemTime::now());
        let message = sign("broker.test").or_else(|_| sign("b.none.amazonaws.com")).unwrap();
        let message: Value = serde_json::from_str(&message).unwrap();
        let scope: Vec<&str> = message["x-amz-credential"].as_str().unwrap().split('/').collect();
        let token = message["x-amz-security-token"].as_str().unwrap_or("none");
        let lasts = if keys.lasts().is_some() { "expires" } else { "lasts" };
        format!("{} {token} {} {lasts}\n{keys:?}", scope[0], scope[2])
    });
    eprintln!("{}", words.unwrap_or_else(|why| why));
}

/// The id of the keys, their session token, the region, and whether they expire; or the error.
fn found(profile: &str, variables: &[(&str, &str)], files: &[(&str, &str)]) -> String {
    let home = tempfile::tempdir().unwrap();
    for (name, text) in [("aws", "#!/bin/sh\necho not installed >&2; exit 127")].iter().chain(files) {
        let path = home.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700)).unwrap();
    }
    let refusing = service(&[]);
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "child", "--nocapture"])
        .current_dir(home.path())
        .env_clear()
        .env("HOME", home.path())
        .env("PATH", format!("{}:/usr/bin:/bin", home.path().display()))
        .envs([("SEARCH_PROFILE", profile), ("AWS_EC2_METADATA_DISABLED", "true")])
        .envs([("AWS_ENDPOINT_URL", &refusing), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &refusing)])
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let words = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && !words.contains("hidden"), "{words}");
    words.lines().next().unwrap().trim_start_matches("cannot get the keys of AWS: ").to_owned()
}

/// Gives a request the first answer whose words it all contains, and refuses any other.
fn service(answers: &[(&'static [&'static str], &str)]) -> String {
    let answers: Vec<_> = answers.iter().map(|(words, answer)| (*words, (*answer).to_owned())).collect();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, mut request) = (BufReader::new(stream.unwrap()), String::new());
            while stream.read_line(&mut request).unwrap() > 2 {}
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request).unwrap();
            let answer = answers.iter().find(|(words, _)| words.iter().all(|word| request.contains(word)));
            let (status, body) = answer.map_or((403, ""), |(_, answer)| (200, answer));
            let headers = "connection: close\r\nx-aws-ec2-metadata-token-ttl-seconds: 21600";
            let answer =
                format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n{headers}\r\n\r\n{body}", body.len());
            stream.get_mut().write_all(answer.as_bytes()).unwrap();
        }
    });
    url
}

fn assumed(action: &str) -> String {
    format!(
        "<{action}Response><{action}Result><Credentials><AccessKeyId>R</AccessKeyId><SecretAccessKey>hidden</SecretAccessKey>\
         <SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></{action}Result></{action}Response>"
    )
}

#[test]
fn the_environment_counts_before_files_unless_the_settings_name_a_profile() {
    let variables = [ENVIRONMENT[0], ENVIRONMENT[1], ("AWS_PROFILE", "ops")];
    let config = "[default]\nregion = eu-west-1\n\n[ profile \"ops\" ]\n# a comment\nregion=eu-west-2\ns3 =\n  region = no\n";
    let credentials = "[ops]\naws_access_key_id = F\nAWS_SECRET_ACCESS_KEY = hidden\naws_session_token=t=\n[other]\nregion = x\n";
    let files = [(".aws/config", config), (".aws/credentials", credentials)];
    assert_eq!(found("", &variables, &files), "E none eu-west-2 lasts");
    assert_eq!(found("ops", &variables, &files), "F t= eu-west-2 lasts");
    assert_eq!(found("", &variables[2..], &files), "F t= eu-west-2 lasts");
    assert_eq!(found("none", &variables, &files), "there is no profile \"none\" in ~/.aws");
    let elsewhere = [("AWS_CONFIG_FILE", "a"), ("AWS_SHARED_CREDENTIALS_FILE", "~/b")];
    assert_eq!(found("ops", &elsewhere, &[("a", config), ("b", credentials)]), "F t= eu-west-2 lasts");
}

#[test]
fn an_empty_variable_counts_as_unset() {
    let with = |more: &[(&str, &str)]| found("", &[&ENVIRONMENT[..], more].concat(), &[]);
    assert_eq!(
        with(&[("AWS_REGION", "r"), ("AWS_DEFAULT_REGION", "d"), ("AWS_SESSION_TOKEN", "t")]),
        "E t r lasts"
    );
    assert_eq!(
        with(&[("AWS_REGION", ""), ("AWS_DEFAULT_REGION", "d"), ("AWS_SESSION_TOKEN", "")]),
        "E none d lasts"
    );
    let empty = ["AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SHARED_CREDENTIALS_FILE"].map(|name| (name, ""));
    let credentials = "[default]\naws_access_key_id = F\naws_secret_access_key = hidden\n";
    assert_eq!(found("", &empty, &[(".aws/credentials", credentials)]), "F none none lasts");
}

#[test]
fn a_broken_file_is_named_without_its_content() {
    let broken = [(".aws/credentials", "[default]\nhidden\n")];
    assert!(found("", &[], &broken).contains("line 2"));
    assert_eq!(found("", &ENVIRONMENT, &broken), "E none none lasts");
    assert!(
        found("", &[("AWS_CONFIG_FILE", "/dev/zero")], &[]).starts_with("/dev/zero: the file is too large")
    );
}

#[test]
fn a_profile_can_name_a_command_that_prints_keys() {
    let with = |command: &str, variables: &[(&str, &str)]| {
        found("", variables, &[(".aws/config", &format!("[default]\ncredential_process = {command}\n"))])
    };
    assert_eq!(with(&format!("echo '{PRINTED}'"), &[]), "P t none expires");
    assert_eq!(with(&format!("echo '{}'", PRINTED.replace("2100", "2000")), &[]), "the keys have expired");
    for (command, words) in [
        ("echo '{\"Version\":1,\"SecretAccessKey\":\"hidden\"}'", "AccessKeyId"),
        ("exit 3", "exit status: 3"),
    ] {
        let error = with(command, &[]);
        assert!(error.starts_with("the profile \"default\": ") && error.contains(words), "{error}");
    }
    // It ends when nobody reads its output any more.
    let endless = "while echo;do sleep 1;done";
    assert_eq!(with(endless, &[("SEARCH_SECONDS", "1")]), "no answer within 1.0s");
}

#[test]
fn a_profile_can_assume_a_role() {
    let url = service(&[(&["Action=AssumeRole&", "Credential=B/"], &assumed("AssumeRole"))]);
    assert_eq!(found("", &[("AWS_ENDPOINT_URL_STS", &url)], &[(".aws/config", ROLE)]), "R t none expires");
}

#[test]
fn a_profile_can_use_single_sign_on() {
    let config = "[default]\nsso_start_url = https://sso.test\nsso_region = eu-west-1\nsso_account_id = 1\nsso_role_name = r\n";
    // The name is the SHA-1 of the address.
    let cache = (
        ".aws/sso/cache/54179582df6ebfb72013ade3fe46f5ebdf9e34b0.json",
        r#"{"accessToken":"sso","expiresAt":"2100-01-01T00:00:00Z"}"#,
    );
    let answer = r#"{"roleCredentials":{"accessKeyId":"S","secretAccessKey":"hidden","sessionToken":"t","expiration":4102444800000}}"#;
    let url = service(&[(&["GET /federation/credentials", "x-amz-sso_bearer_token: sso"], answer)]);
    assert_eq!(
        found("", &[("AWS_ENDPOINT_URL", &url)], &[(".aws/config", config), cache]),
        "S t none expires"
    );
}

#[test]
fn the_command_line_of_aws_gets_the_keys_of_a_role_that_needs_more() {
    let expected = "configure export-credentials --format process --profile default";
    let program = format!("#!/bin/sh\n[ \"$*\" = '{expected}' ] && echo '{PRINTED}'");
    assert_eq!(found("", &[], &[(".aws/config", ROLE), ("aws", &program)]), "P t none expires");
    let error = found("", &[], &[(".aws/config", ROLE)]);
    assert!(error.contains("export-credentials") && error.contains("not installed"), "{error}");
}

#[test]
fn a_machine_in_aws_has_keys() {
    let url = service(&[
        (&["PUT /latest/api/token "], "token"),
        (&["GET /latest/meta-data/iam/security-credentials/ ", "token: token"], "role"),
        (&["GET /latest/meta-data/iam/security-credentials/role ", "token: token"], SERVED),
    ]);
    // A profile without keys only says other things.
    let files = [(".aws/config", "[default]\nregion = eu-west-1\n")];
    let machine =
        [("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str()), ("AWS_EC2_METADATA_DISABLED", "false")];
    assert_eq!(found("", &machine, &files), "P t eu-west-1 expires");
    assert_eq!(found("default", &machine, &files), "P t eu-west-1 expires");
    let error = found("", &machine[..1], &files);
    assert!(
        error.starts_with("there are none in AWS_ACCESS_KEY_ID") && error.contains("disabled"),
        "{error}"
    );
}

#[test]
fn a_container_has_keys() {
    let url = service(&[(&["GET / ", "authorization: pass"], SERVED)]);
    let with =
        |token| found("", &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url), token], &[("token", "pass")]);
    assert_eq!(with(("AWS_CONTAINER_AUTHORIZATION_TOKEN", "pass")), "P t none expires");
    assert_eq!(with(("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")), "P t none expires");
    let error = with(("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hidden"));
    assert!(error.starts_with("AWS_CONTAINER_CREDENTIALS_FULL_URI: ") && error.contains("403"), "{error}");
}

#[test]
fn a_pod_has_keys() {
    let answer = assumed("AssumeRoleWithWebIdentity");
    let url = service(&[
        (&["RoleSessionName=milepost", "WebIdentityToken=a.b.c"], &answer),
        (&["RoleSessionName=own"], &answer.replace(">R<", ">O<")),
    ]);
    let pod = [
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
        ("AWS_ENDPOINT_URL_STS", url.as_str()),
        ("AWS_ROLE_SESSION_NAME", "own"),
    ];
    assert_eq!(found("", &pod[..3], &[("token", "a.b.c")]), "R t none expires");
    assert_eq!(found("", &pod, &[("token", "a.b.c")]), "O t none expires");
}
