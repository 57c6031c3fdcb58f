//! The view of all findings, and silences.

use serde_json::Value;

use super::Served;
use super::people::{person, team};

fn document(page: &Served, headers: &str) -> Value {
    let response = page.until("/api/findings", headers, "stuck");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn open_readers(document: &Value) -> Vec<&str> {
    let findings = document["findings"].as_array().unwrap();
    let open = findings.iter().filter(|finding| finding["acknowledged"].is_null());
    open.map(|finding| finding["reader"].as_str().unwrap()).collect()
}

#[test]
fn a_person_silences_and_sees_only_what_the_roles_allow() {
    let (page, ..) = team("127.0.0.1");
    let owner = person("ann", "payments");
    let nobody = person("eve", "");
    assert_eq!(open_readers(&document(&page, &owner)), ["g", "pay.eu", "public"]);

    for (headers, readers) in [(&owner, "*"), (&owner, "pa*"), (&owner, "public"), (&nobody, "public")] {
        let form = format!("readers={readers}&rule=&duration=1h&reason=planned");
        assert_eq!(page.post("/silence", headers, &form).0, 403, "{readers}");
    }
    assert_eq!(
        page.post("/silence", &owner, "readers=pay.*&rule=stuck&duration=1h&reason=<b>planned").0,
        303
    );

    let silenced = document(&page, &owner);
    assert_eq!(open_readers(&silenced), ["g", "public"]);
    assert!(page.until("/findings", &owner, "&lt;b&gt;planned").contains("pay.*"));
    assert_eq!(document(&page, &nobody)["silences"], Value::Array(Vec::new()));

    let form = format!("silence={}", silenced["silences"][0]["id"].as_str().unwrap());
    assert_eq!(page.post("/unsilence", &nobody, &form).0, 403);
    assert_eq!(page.post("/unsilence", &owner, &form).0, 303);
    assert_eq!(open_readers(&document(&page, &owner)), ["g", "pay.eu", "public"]);
}

#[test]
fn a_silence_takes_a_list_and_each_silenced_finding_leads_to_it() {
    let (page, ..) = team("127.0.0.1");
    let owner = person("ann", "payments");
    let form = "readers=g,+pay.*,+!pay.us&rule=&duration=1h&reason=planned";
    assert_eq!(page.post("/silence", &owner, form).0, 303);
    assert_eq!(open_readers(&document(&page, &owner)), ["public"]);

    // This person may look at `pay.eu`, but not at `g`.
    let support = person("bob@support.test", "");
    page.until("/reader?name=pay.eu", &support, "See the silences");
    assert_eq!(document(&page, &support)["silences"][0]["readers"], "pay.*");
    assert!(!page.until("/findings", &support, "planned").contains("unsilence"));
}

#[test]
fn a_silence_needs_readers_a_known_rule_a_time_and_a_reason() {
    let (page, ..) = team("127.0.0.1");
    let owner = person("ann", "payments");
    for (form, words) in [
        ("readers=&rule=&duration=1h&reason=r", "Name a reader"),
        ("readers=g&rule=stuk&duration=1h&reason=r", "No rule has the id"),
        ("readers=g&rule=&duration=60&reason=r", "with its unit"),
        ("readers=g&rule=&duration=32d&reason=r", "up to 31 days"),
        ("readers=g&rule=&duration=1h&reason=+", "why nobody needs to hear"),
    ] {
        let (status, response) = page.post("/silence", &owner, form);
        assert!(status == 400 && response.contains(words), "{form}: {response}");
    }
}
