//! Consent, and the view of an applied plan.

use super::*;

fn operation_path(form: &str) -> String {
    form.replace("plan=", "/operation?id=")
}

#[test]
fn each_warning_that_needs_consent_has_a_box_that_must_be_ticked() {
    let source = counting(&["g"]);
    let page = Served::with(options(source.clone()));
    let (_, mut view) = page.send("GET /plan?name=g&to=latest", "", "");
    assert_eq!(view.matches("type=\"checkbox\"").count(), 2, "{view}");

    for ticks in ["", "&accept=skips-records", "&accept=skips-records&accept=later-change"] {
        let (status, again) = page.post("/apply", "", &(form_in(&view) + ticks));
        assert!(status == 409 && again.contains("a box was not ticked"), "{again}");
        view = again;
    }
    assert_eq!(source.applied.load(Ordering::SeqCst), 0);
    let result = page.apply("", &(form_in(&view) + &"&accept=skips-records".repeat(2)));
    assert!(["was applied", "topic-a", "topic-b"].iter().all(|words| result.contains(words)), "{result}");
}

#[test]
fn all_clicks_on_a_plan_lead_to_its_progress_and_another_plan_waits() {
    let source = counting(&["g"]);
    let page = Served::with(options(source.clone()));
    let form = page.plan("");
    let other_form = page.plan("");

    let gate = source.gate.lock().unwrap();
    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| {
                let (_, response) = page.post("/apply", "", &form);
                assert_eq!(format!("/{}", header(&response, "location")), operation_path(&form));
            });
        }
    });
    let running = page.until(&operation_path(&form), "", "has saved a snapshot");
    assert!(running.contains("data-refresh-ms") && !running.contains("Undo"), "{running}");
    let (status, refusal) = page.post("/apply", "", &other_form);
    assert!(status == 409 && refusal.contains(&operation_path(&form)[1..]), "{refusal}");

    drop(gate);
    let result = page.until(&operation_path(&form), "", "The plan was applied");
    assert!(result.contains("Undo") && !result.contains("data-refresh-ms"), "{result}");
    assert_eq!(source.applied.load(Ordering::SeqCst), 1);
}

#[test]
fn a_person_who_may_not_see_the_running_change_is_led_to_a_new_plan() {
    let source = counting(&["g"]);
    let own_source = source.clone();
    let log_in = move |_: &str, _: &str| Ok(own_source.clone() as Arc<dyn Backend>);
    let page = Served::with(Options { access: Access::Login(Box::new(log_in)), ..options(counting(&[])) });
    let ann = page.log_in("ann");
    let bob = page.log_in("bob");

    let gate = source.gate.lock().unwrap();
    assert_eq!(page.post("/apply", &ann, &page.plan(&ann)).0, 303);
    let (status, refusal) = page.post("/apply", &bob, &page.plan(&bob));
    drop(gate);
    assert!(status == 409 && refusal.contains("Plan again") && !refusal.contains("operation?"), "{refusal}");
}

#[test]
fn a_result_and_its_undo_outlast_the_process_also_if_that_ends_during_the_change() {
    let folder = tempfile::tempdir().unwrap();
    let source = counting(&["g"]);
    let start = || {
        Served::with(Options {
            results: Ok(Files::at(folder.path().to_owned(), "applied")),
            ..options(source.clone())
        })
    };
    let first = start();
    let form = first.plan("");

    // The second page sees the files as a killed process would leave them.
    let gate = source.gate.lock().unwrap();
    assert_eq!(first.post("/apply", "", &form).0, 303);
    first.until(&operation_path(&form), "", "has saved a snapshot");
    let (_, interrupted) = start().send(&format!("GET {}", operation_path(&form)), "", "");
    drop(gate);
    assert!(
        interrupted.contains("was interrupted") && interrupted.contains("snapshot=before"),
        "{interrupted}"
    );

    drop(first);
    let restarted = start();
    assert!(restarted.apply("", &form).contains("snapshot=before"));
    assert_eq!(source.applied.load(Ordering::SeqCst), 1);
    for (query, is_foreign) in
        [("name=g&snapshot=before", false), ("name=h&snapshot=before", true), ("name=g&snapshot=x", true)]
    {
        assert_eq!(
            restarted.send(&format!("GET /plan?{query}"), "", "").1.contains("is foreign"),
            is_foreign,
            "{query}"
        );
    }
}

#[test]
fn many_plans_block_nobody_and_a_dropped_one_leads_to_a_new_plan() {
    let page = Served::with(options(counting(&["g"])));
    let oldest = page.plan("");
    for _ in 0..200 {
        drop(page.plan(""));
    }
    let (status, again) = page.post("/apply?name=g&to=0", "", &oldest);
    assert!(status == 409 && again.contains("This is a new plan"), "{again}");
    assert!(page.apply("", &form_in(&again)).contains("The plan was applied"));
}
