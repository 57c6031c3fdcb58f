//! A user who is deleted loses its connections, and stays deleted.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_login::MovedLogin;
use milepost_node::{Admission, Session};
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use milepost_wire::messages::metadata::MetadataRequest;

use crate::node::harness::{Broker, Client};
use crate::node::logging_in::{alter, authenticate, challenge, log_in, proof, start, upsertion};

const PASSWORD: [u8; 32] = [1; 32];

pub(crate) fn set(broker: &mut Broker, client: Client, upsertion: ScramCredentialUpsertion<'_>) {
    let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: vec![upsertion] };
    assert_eq!(alter(broker, client, &request)[0].1, ErrorCode::None);
}

pub(crate) fn delete(broker: &mut Broker, client: Client, name: &str, mechanism: i8) {
    let deletions = vec![ScramCredentialDeletion { name, mechanism }];
    let request = AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() };
    assert_eq!(alter(broker, client, &request)[0].1, ErrorCode::None);
}

fn logged_in(broker: &mut Broker, user: &str) -> Client {
    let (client, challenge) = challenge(broker, user);
    authenticate(broker, client, &proof(user, &challenge, &PASSWORD)).expect("the password is right");
    client
}

#[test]
fn deleting_a_user_ends_the_connections_that_used_its_password() {
    let mut broker = start(&[]);
    let with_plain = log_in(&mut broker);
    for name in ["alice", "bob"] {
        set(&mut broker, with_plain, upsertion(name, &PASSWORD));
    }
    let [first, second, bob] = ["alice", "alice", "bob"].map(|user| logged_in(&mut broker, user));
    let (halfway, _) = challenge(&mut broker, "alice");
    let all = [first, second, halfway, bob, with_plain];

    set(&mut broker, bob, ScramCredentialUpsertion { mechanism: 2, ..upsertion("alice", &[2; 64]) });
    delete(&mut broker, bob, "alice", 2);
    set(&mut broker, bob, upsertion("alice", &[3; 32]));
    assert_eq!(all.map(|client| broker.is_closing(client)), [false; 5], "another mechanism, a new password");

    delete(&mut broker, bob, "alice", 1);
    assert_eq!(all.map(|client| broker.is_closing(client)), [true, true, true, false, false]);
    assert!(!broker.accepts_more(first) && !broker.accepts_more(halfway));
    assert_eq!(broker.send_as(bob, "c", 9, &MetadataRequest::default()), Admission::Admitted);
}

#[test]
fn a_user_who_deletes_itself_gets_the_answer() {
    let mut broker = start(&[]);
    let admin = log_in(&mut broker);
    set(&mut broker, admin, upsertion("bob", &PASSWORD));
    let bob = logged_in(&mut broker, "bob");
    delete(&mut broker, bob, "bob", 1);
    assert!(broker.is_closing(bob));
}

#[test]
fn a_login_from_an_earlier_owner_does_not_outlast_its_user() {
    let mut broker = start(&[]);
    let (admin, now) = (log_in(&mut broker), broker.now());
    set(&mut broker, admin, upsertion("bob", &PASSWORD));
    let bob = logged_in(&mut broker, "bob");
    let [moved, with_plain] =
        [bob, admin].map(|client| broker.node().login_to_move(now, client.0).unwrap().unwrap());
    let of_old_version = MovedLogin { salt: None, ..moved.clone() };
    let resumed = |broker: &mut Broker| {
        [&moved, &of_old_version, &with_plain].map(|login| {
            let id = broker.node().connect(Session::default());
            broker.notify(milepost_node::Event::LoginMoved(id, login.clone()));
            broker.node().is_logged_in(id)
        })
    };
    assert_eq!(resumed(&mut broker), [true; 3]);
    delete(&mut broker, admin, "bob", 1);
    assert_eq!(resumed(&mut broker), [false, false, true]);
    let salt = milepost_model::SecretBytes(b"other");
    set(&mut broker, admin, ScramCredentialUpsertion { salt, ..upsertion("bob", &[2; 32]) });
    assert!(!resumed(&mut broker)[0], "a new user with the same name");
}

#[test]
fn a_deleted_user_does_not_come_back_with_the_next_start() {
    let knows_password = |broker: &mut Broker, user: &str| {
        let (client, challenge) = challenge(broker, user);
        authenticate(broker, client, &proof(user, &challenge, &PASSWORD)).is_ok()
    };
    let first_user = |user: &str| {
        let password = BASE64.encode(PASSWORD);
        format!("SCRAM-SHA-256=[name={user},salt=c2FsdA==,saltedpassword={password},iterations=4096]")
    };
    let mut broker = start(&[]);
    broker.kill_and_add_user(&first_user("admin"));
    assert!(knows_password(&mut broker, "admin"));

    let other = log_in(&mut broker);
    delete(&mut broker, other, "admin", 1);
    broker.kill_and_add_user(&first_user("rescuer"));
    assert!(!knows_password(&mut broker, "admin"));
    assert!(knows_password(&mut broker, "rescuer"));

    let other = log_in(&mut broker);
    set(&mut broker, other, upsertion("admin", &PASSWORD));
    assert!(knows_password(&mut broker, "admin"), "an administrator can use the name again");
}
