use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(60);
const PRINTED: &str = r#"{"Version":1,"AccessKeyId":"P","SecretAccessKey":"hidden","SessionToken":"t","Expiration":"2100-01-01T00:00:00Z"}"#;

/// The id of the keys that are found with these variables and files, their session token, and the region.
fn found(
    profile: Option<&str>,
    variables: &[(&str, &str)],
    (config, credentials): (&str, &str),
) -> Result<(String, Option<String>, Option<String>), String> {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("config"), config).unwrap();
    std::fs::write(folder.join("credentials"), credentials).unwrap();
    let variable = |name: &str| match name {
        "HOME" => home.path().to_str().map(str::to_owned),
        _ => variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()),
    };
    let keys = find(profile, &variable, TIMEOUT)?.value;
    assert!(keys.secret == "hidden" && !format!("{keys:?}").contains("hidden"));
    Ok((keys.id, keys.session_token, keys.region))
}

/// Answers these requests, which must begin like this, one after the other.
fn service(answers: &'static [(&'static str, &'static str)]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (request, answer) in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let mut received = [0; 4096];
            let length = stream.read(&mut received).unwrap();
            let status = if received[..length].starts_with(request.as_bytes()) { "200 OK" } else { "404 No" };
            let length = answer.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{answer}"
            )
            .unwrap();
        }
    });
    url
}

fn of(
    id: &str,
    token: Option<&str>,
    region: Option<&str>,
) -> Result<(String, Option<String>, Option<String>), String> {
    Ok((id.to_owned(), token.map(str::to_owned), region.map(str::to_owned)))
}

#[test]
fn the_environment_counts_before_files_unless_the_settings_name_a_profile() {
    let variables = [("AWS_ACCESS_KEY_ID", "E"), ("AWS_SECRET_ACCESS_KEY", "hidden"), ("AWS_PROFILE", "ops")];
    let config = "[default]\nregion = eu-west-1\n\n[ profile \"ops\" ]\n# a comment\nregion=eu-west-2\ns3 =\n  region = no\n";
    let credentials = "[ops]\naws_access_key_id = F\nAWS_SECRET_ACCESS_KEY = hidden\naws_session_token=t=\n[other]\nregion = x\n";
    let files = (config, credentials);
    assert_eq!(found(None, &variables, files), of("E", None, Some("eu-west-2")));
    assert_eq!(found(Some("ops"), &variables, files), of("F", Some("t="), Some("eu-west-2")));
    assert_eq!(found(None, &variables[2..], files), of("F", Some("t="), Some("eu-west-2")));
    let with_region = [variables[0], variables[1], ("AWS_REGION", "r"), ("AWS_DEFAULT_REGION", "d")];
    assert_eq!(found(None, &with_region, ("", "")), of("E", None, Some("r")));
    let missing = found(Some("none"), &variables, files).unwrap_err();
    assert_eq!(missing, "there is no profile \"none\" in ~/.aws");
}

#[test]
fn a_profile_can_name_a_command_that_prints_keys() {
    let config = format!("[default]\ncredential_process = echo '{PRINTED}'\n");
    assert_eq!(found(None, &[], (&config, "")), of("P", Some("t"), None));
    for (command, words) in [
        ("echo '{\"SecretAccessKey\":\"hidden\"}'", "expected AccessKeyId and SecretAccessKey in JSON"),
        ("exit 3", "the credential_process of the profile \"default\": it failed (exit status: 3)"),
    ] {
        let config = format!("[default]\ncredential_process = {command}\n");
        assert_eq!(found(None, &[], (&config, "")).unwrap_err(), words);
    }
}

#[test]
fn keys_that_have_expired_are_refused() {
    let expired = PRINTED.replace("2100", "2000");
    assert_eq!(printed_keys(expired.as_bytes()).unwrap_err(), "the keys have expired");
    let lasts = printed_keys(PRINTED.as_bytes()).unwrap().lasts;
    assert!(lasts.unwrap() > Duration::from_secs(1_000_000));
}

#[test]
fn machines_and_containers_in_aws_have_keys() {
    let url = service(&[
        ("PUT /latest/api/token ", "token"),
        ("GET /latest/meta-data/iam/security-credentials/ ", "role"),
        ("GET /latest/meta-data/iam/security-credentials/role ", PRINTED),
    ]);
    // A profile without keys only says other things.
    let files = ("[default]\nregion = eu-west-1\n", "");
    let machine = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str())];
    assert_eq!(found(None, &machine, files), of("P", Some("t"), Some("eu-west-1")));

    let answer =
        r#"{"AccessKeyId":"P","SecretAccessKey":"hidden","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#;
    let url = service(Box::leak(Box::new([("GET / ", answer)])));
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str())];
    assert_eq!(found(None, &container, ("", "")), of("P", Some("t"), None));

    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "a.b.c\n").unwrap();
    let url = service(&[(
        "POST / ",
        r#"{"AssumeRoleWithWebIdentityResponse":{"AssumeRoleWithWebIdentityResult":{"Credentials":{
            "AccessKeyId":"P","SecretAccessKey":"hidden","SessionToken":"t","Expiration":4102444800.0}}}}"#,
    )]);
    let pod = [
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap()),
        ("AWS_ENDPOINT_URL_STS", url.as_str()),
    ];
    assert_eq!(found(None, &pod, ("", "")), of("P", Some("t"), None));
}
