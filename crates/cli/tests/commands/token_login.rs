//! Logins with tokens: an identity provider on this machine, our own server, and the commands as its clients.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::commands::support::{Server, run_alone};

const KEYS: &str = include_str!("../../../common/login/tests/fixtures/identity-provider.json");
/// Tokens for `alice` that expire in the year 2100, one for each algorithm.
const TOKENS: &str = include_str!("../../../common/login/tests/fixtures/tokens.txt");
const SECRET: &str = "pen/cil";

fn token() -> &'static str {
    TOKENS.lines().find_map(|line| line.strip_prefix("ES256 ")).unwrap()
}

/// An identity provider with keys at `/keys`, and tokens at `/token` for the client `me`.
fn identity_provider() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            answer(stream.unwrap());
        }
    });
    url
}

fn answer(mut stream: TcpStream) {
    let (mut request, mut part) = (String::new(), [0; 4096]);
    while !request.starts_with("GET ") && !request.contains("grant_type=client_credentials&scope=kafka") {
        let length = stream.read(&mut part).unwrap();
        request.push_str(std::str::from_utf8(&part[..length]).unwrap());
    }
    let credentials = BASE64.encode(format!("me:{SECRET}"));
    let (status, body) = match request.split(' ').nth(1) {
        Some("/keys") => ("200 OK", KEYS.to_owned()),
        Some("/token") if request.contains(&credentials) => {
            ("200 OK", format!(r#"{{"access_token":"{}","expires_in":300}}"#, token()))
        }
        _ => ("401 Unauthorized", r#"{"error":"invalid_client"}"#.to_owned()),
    };
    let length = body.len();
    write!(stream, "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}")
        .unwrap();
}

#[test]
fn commands_log_in_with_tokens() {
    let provider = identity_provider();
    let settings = [
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
        format!("sasl.oauthbearer.jwks.endpoint.url={provider}/keys"),
        "sasl.oauthbearer.expected.issuer=https://id.test".to_owned(),
        "sasl.oauthbearer.expected.audience=kafka".to_owned(),
    ];
    let flags: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let server = Server::start_with(tempfile::tempdir().unwrap(), &flags);
    let folder = server.folder.path();
    let list = |more: &str| {
        let file = folder.join("client.properties");
        let common = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n";
        std::fs::write(&file, format!("bootstrap.servers={}\n{common}{more}\n", server.bootstrap)).unwrap();
        run_alone(&["topic", "list", "--client-config", file.to_str().unwrap()], folder)
    };
    let of_client = |secret: &str| {
        format!(
            "sasl.oauthbearer.token.endpoint.url={provider}/token\nsasl.jaas.config=org.apache.kafka.common.security.\
             oauthbearer.OAuthBearerLoginModule required clientId=\"me\" clientSecret=\"{secret}\" scope=\"kafka\";"
        )
    };
    list(&of_client(SECRET)).ok();
    std::fs::write(folder.join("token"), token()).unwrap();
    list("sasl.oauthbearer.token.command=cat token").ok();

    let refused = list(&of_client("hidden"));
    assert!(refused.code != 0 && refused.stderr.contains("the status 401: invalid_client"), "{refused:?}");
    assert!(!refused.stderr.contains("hidden"));
    let refused = list("sasl.oauthbearer.token.command=echo a.hidden.c");
    assert!(
        refused.code != 0 && refused.stderr.contains("the token is refused: it is not a signed"),
        "{refused:?}"
    );
    assert!(!refused.stderr.contains("hidden"));
}

#[test]
fn a_server_with_logins_and_no_authorizer_warns() {
    let folder = tempfile::tempdir().unwrap();
    // The server cannot create a folder below a file, so it ends after its warnings.
    std::fs::write(folder.path().join("file"), "").unwrap();
    let warns = |settings: &[&str]| {
        let mut flags = vec!["serve", "--listen", "127.0.0.1:0", "--data-dir", "file/data"];
        flags.extend(settings.iter().flat_map(|setting| ["--set", *setting]));
        let ran = run_alone(&flags, folder.path());
        assert_eq!(ran.code, 1, "{ran:?}");
        ran.stderr.contains("every user can do everything")
    };
    let logins = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    assert_eq!([warns(&[logins]), warns(&[logins, authorizer]), warns(&[])], [true, false, false]);
}
