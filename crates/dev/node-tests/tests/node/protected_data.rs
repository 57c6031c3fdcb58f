//! Data with ACLs or users, on a server whose settings would not use them.

use milepost_config::Protection;
use milepost_wire::ErrorCode;

use crate::node::acls::{AUTHORIZER, create, rule};
use crate::node::deleting_users::{delete, set};
use crate::node::harness::Broker;
use crate::node::log_capture::log_of;
use crate::node::logging_in::{LISTENERS, MECHANISMS, USERS, log_in, upsertion};
use crate::node::membership::{founded, me};

const SUPERUSERS: &str = "super.users=User:ANONYMOUS;User:alice";
const PUBLIC: &str = "listeners=h:9092";
const LOGINS: [&str; 4] = [LISTENERS[0], LISTENERS[1], MECHANISMS, USERS];

fn add_acl(broker: &mut Broker) {
    assert_eq!(create(broker, vec![rule()]), [ErrorCode::None]);
}

fn add_user(broker: &mut Broker) {
    set(broker, broker.main(), upsertion("bob", &[1; 32]));
}

fn with_acl_and_user() -> Broker {
    let mut broker = Broker::start(&[AUTHORIZER, SUPERUSERS]);
    add_acl(&mut broker);
    add_user(&mut broker);
    broker
}

#[test]
fn a_server_that_others_reach_ignores_acls_and_users_only_if_a_setting_says_so() {
    let mut broker = with_acl_and_user();
    let also_local =
        ["listeners=127.0.0.1:1,B://h:2", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,B:PLAINTEXT"];
    for (settings, needed) in [
        (&[PUBLIC][..], "acls,users"),
        (&also_local, "acls,users"),
        (&[PUBLIC, "milepost.security.ignore=users"], "acls,users"),
        (&[PUBLIC, AUTHORIZER], "users"),
        (&[PUBLIC, AUTHORIZER, "milepost.security.ignore=acls"], "users"),
        (&LOGINS, "acls"),
    ] {
        let why = broker.restart_with_all(settings).unwrap_err();
        let setting = format!("milepost.security.ignore={needed}");
        assert!(why.ends_with(&setting), "{settings:?}: {why}");
        assert_eq!(broker.restart_with_all(&[settings, &[&setting]].concat()), Ok(()));
    }
    let certificates = [
        "listeners=SSL://h:1",
        "ssl.keystore.location=a",
        "ssl.truststore.location=b",
        "ssl.client.auth=required",
    ];
    for logins in [LOGINS, certificates] {
        assert_eq!(broker.restart_with_all(&[&logins[..], &[AUTHORIZER]].concat()), Ok(()));
    }
}

#[test]
fn a_server_on_the_loopback_address_warns() {
    let mut broker = with_acl_and_user();
    let mut restart = || log_of(|| broker.restart_with_all(&[]).unwrap());
    // Tests on other threads have no log. One that reaches a line for the first time can turn it off for a
    // moment.
    let log = (0..100).map(|_| restart()).find(|log| log.contains("WARN")).expect("a warning");
    assert!(log.contains("the data has ACLs") && log.contains("the data has users"), "{log}");
}

#[test]
fn a_server_without_the_authorizer_does_not_lead_a_cluster_with_acls() {
    let mut broker = founded(&[AUTHORIZER, SUPERUSERS]);
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection::default()
    );
    add_acl(&mut broker);
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection { authorizer: true, logins: false }
    );
    for settings in [&[][..], &["milepost.security.ignore=acls"]] {
        let why = broker.replace_with(me(), settings).unwrap_err();
        assert!(why.contains("set authorizer.class.name=") && !why.contains("ignore"), "{why}");
    }
    assert_eq!(broker.replace_with(me(), &[AUTHORIZER]), Ok(()));
}

#[test]
fn a_cluster_needs_logins_from_the_first_owner_that_has_them_until_its_last_user_is_deleted() {
    let mut broker = founded(&[]);
    add_user(&mut broker);
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection::default()
    );
    assert_eq!(broker.replace_with(me(), &[]), Ok(()));
    assert_eq!(broker.replace_with(me(), &LOGINS), Ok(()));
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection { authorizer: false, logins: true }
    );
    assert!(broker.replace_with(me(), &[]).unwrap_err().contains("the data has users"));

    assert_eq!(broker.replace_with(me(), &[&LOGINS[..], &[AUTHORIZER, SUPERUSERS]].concat()), Ok(()));
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection { authorizer: true, logins: true }
    );
    let admin = log_in(&mut broker);
    delete(&mut broker, admin, "bob", 1);
    assert_eq!(
        broker.node().cluster_status(milepost_model::Instant(0)).required_protection,
        Protection::default()
    );
    assert_eq!(broker.replace_with(me(), &[]), Ok(()));
}
