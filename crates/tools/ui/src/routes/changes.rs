//! The routes that plan a change, apply it, and show its result. Each needs the right to move.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use maud::Markup;
use milepost_ops::Code;
use milepost_ops::change::Approval;
use milepost_ops::log::Origin;

use super::Visit;
use crate::collector::Collector;
use crate::model::Key;
use crate::operations::{Changed, Operation, Operations};
use crate::people::{Act, Lack};
use crate::plans::Plan;
use crate::query::Query;
use crate::responses::{Refusal, Response, forbidden, parse, redirect};
use crate::summary::Summary;
use crate::views::plan::Planned;
use crate::views::{self, Link};
use crate::{Apply, Change, Grant, Log, Reach, lock};

/// How long the click on Apply waits for the result. Most changes end sooner, and need no view of their
/// progress.
const APPLY_WAIT: Duration = Duration::from_secs(1);

/// The form below a plan.
struct ApplyForm {
    /// The secret id of a plan that waits.
    plan: String,
    reason: Option<String>,
    /// The code of each ticked box.
    accepted: Vec<String>,
}

impl ApplyForm {
    fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let fields: Vec<(String, String)> = parse(body)?;
        let values = |wanted: &'static str| {
            fields.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.clone())
        };
        Ok(Self {
            plan: values("plan").next().unwrap_or_default(),
            reason: values("reason").find(|reason| !reason.trim().is_empty()),
            accepted: values("accept").collect(),
        })
    }

    /// Whether the box of each of these warnings is ticked. Several warnings can have the same code.
    fn accepts(&self, consents: &[Code]) -> bool {
        consents.iter().all(|code| {
            let ticked = self.accepted.iter().filter(|accepted| *accepted == code.name()).count();
            ticked >= consents.iter().filter(|other| *other == code).count()
        })
    }
}

/// Where a click on Apply leads.
enum Click {
    /// To the operation of the plan, which this click or an earlier one has begun.
    Applied,
    /// To a new plan for this query, for this reason.
    PlanAgain(Box<Query>, &'static str),
    /// To a refusal with this way on, because another operation is changing the same reader.
    Blocked(Link),
}

/// Plans the change that a query asks for, if the person may see that plan.
pub(super) fn plan_change(
    visit: &Visit<'_>,
    query: &Query,
    may_apply: bool,
) -> Result<(Key, Change, Option<Apply>), Refusal> {
    let Visit { site, collector, frame } = visit;
    let key = visit.reader(Act::Move, query)?;
    let asked = query.request();

    let reach = frame.rights.reach(&key.cluster, collector.clusters());
    let mut grant = Grant {
        reach,
        may_add_topics: reach == Reach::Everything && !frame.rights.would_open_new_topic(&key),
        may_apply,
        records: None,
        is_own_snapshot: false,
    };
    if asked.skip.is_some() {
        grant.records = Some(visit.record_permit(query)?);
    }
    if let Some(snapshot) = &asked.snapshot {
        let operation = site.operations.with_snapshot(&changed_reader(visit, query)?, snapshot);
        grant.is_own_snapshot = operation.is_some_and(|operation| may_see(visit, &operation));
    }

    let (change, apply) = collector.source.plan(&key, &asked, &grant);
    Ok((key, change, apply))
}

/// Names the reader of a query as an operation does.
fn changed_reader(visit: &Visit<'_>, query: &Query) -> Result<Changed, Refusal> {
    let key = visit.reader(Act::Move, query)?;
    let (_, cluster) = visit.cluster(query)?;
    Ok(Changed { cluster: key.cluster, address: cluster.address.clone(), reader: key.name })
}

/// With a login of their own, a person gets only their own operations. Those of others may name topics that
/// the cluster hides from this person.
fn may_see(visit: &Visit<'_>, operation: &Operation) -> bool {
    !visit.has_own_login() || operation.user.as_deref() == visit.frame.user
}

/// Plans a change and shows the plan. A plan that can be applied is kept until the person clicks.
pub(super) fn plan(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    Ok(visit.view(plan_view(visit, query, None)?))
}

/// `why_again` says why an earlier plan for the same request was not applied.
fn plan_view(visit: &Visit<'_>, query: &Query, why_again: Option<&str>) -> Result<Markup, Refusal> {
    let Visit { site, frame, .. } = visit;
    let (key, change, apply) = plan_change(visit, query, site.allows_changes)?;
    let request = query.request();

    let mut id = None;
    if let Some(apply) = apply {
        let needing_consent = change.warnings.iter().filter(|warning| warning.needs_consent());
        let consents = needing_consent.map(|warning| warning.code).collect();
        let plan = Plan { query: Query::for_change(&key, request.clone()), consents, apply };
        id = Some(site.plans.keep(frame.user, plan)?);
    }

    let (_, cluster) = visit.cluster(query)?;
    let planned = Planned { key: &key, request: &request, change: &change, id: id.as_deref(), why_again };
    Ok(views::plan::page(frame, cluster, &planned))
}

/// Refuses the request if the page is read-only, or if the person may change no reader at all.
pub(super) fn require_changes_allowed(visit: &Visit<'_>) -> Result<(), Refusal> {
    if !visit.site.allows_changes {
        return Err(forbidden(
            "this web UI is read-only; start it with --allow-changes, or use the command line",
        ));
    }
    if visit.frame.rights.lack == Some(Lack::Token) {
        return Err(forbidden(Lack::Token.explanation()));
    }
    if !visit.frame.rights.may_move_any() {
        return Err(forbidden("no role lets you change a reader; ask the owner of this web UI for one"));
    }
    Ok(())
}

/// Applies a plan that was kept, and sends the person to the view of its operation. `query` is that of the
/// plan's view.
pub(super) fn apply(visit: &Visit<'_>, query: &Query, body: &[u8]) -> Result<Response, Refusal> {
    require_changes_allowed(visit)?;
    let form = ApplyForm::parse(body)?;

    match begin_operation(visit, query, &form)? {
        Click::Applied => {
            visit.site.operations.wait_for(&form.plan, APPLY_WAIT);
            Ok(redirect(&operation_link(&form.plan)))
        }
        Click::PlanAgain(query, why) => {
            Ok(visit.site.html(StatusCode::CONFLICT, plan_view(visit, &query, Some(why))?))
        }
        Click::Blocked(way_on) => {
            let why = "nothing was changed, because another change of this reader is running";
            Ok(visit.site.html(StatusCode::CONFLICT, views::refusal(&visit.frame, why, Some(&way_on))))
        }
    }
}

fn operation_link(id: &str) -> String {
    Query { id: Some(id.to_owned()), ..Query::default() }.link("operation")
}

/// Turns the plan of a form into a running operation, unless it is one already.
fn begin_operation(visit: &Visit<'_>, query: &Query, form: &ApplyForm) -> Result<Click, Refusal> {
    let Visit { site, frame, .. } = visit;
    let _applying = lock(&site.applying);
    if site.operations.has(&form.plan) {
        return Ok(Click::Applied);
    }

    let Some(plan) = site.plans.take(frame.user, &form.plan) else {
        if query.name.is_none() {
            let why = "this plan is too old; look at the group or reader, and plan again";
            return Err(Refusal(StatusCode::CONFLICT, why.to_owned()));
        }
        let why = "nothing was changed, because the plan was too old";
        return Ok(Click::PlanAgain(Box::new(query.clone()), why));
    };
    // The person may have lost a role since the plan was made.
    let changed = changed_reader(visit, &plan.query)?;
    if !form.accepts(&plan.consents) {
        return Ok(Click::PlanAgain(
            Box::new(plan.query),
            "nothing was changed, because a box was not ticked",
        ));
    }
    // Two changes at once would both find the offsets that their plans have shown.
    if let Some((id, other)) = site.operations.running_on(&changed) {
        let way_on = if may_see(visit, &other) {
            Link { label: "See that change".to_owned(), url: operation_link(&id) }
        } else {
            Link { label: "Plan again".to_owned(), url: plan.query.link("plan") }
        };
        return Ok(Click::Blocked(way_on));
    }

    let key = visit.reader(Act::Move, &plan.query)?;
    let operation = Operation {
        changed,
        query: plan.query.encoded(),
        user: frame.user.map(str::to_owned),
        reason: form.reason.clone(),
        begun_ms: frame.now_ms,
        snapshot: None,
        result: None,
    };
    let approval =
        Approval { user: operation.user.clone(), origin: Origin::Page, reason: form.reason.clone() };
    site.operations.begin(&form.plan, operation)?;

    let run = Run {
        id: form.plan.clone(),
        key,
        operations: Arc::clone(&site.operations),
        collectors: [Arc::clone(visit.collector), Arc::clone(&site.shared)],
        log: site.log.clone(),
    };
    let thread = std::thread::Builder::new().name("change".to_owned());
    if let Err(error) = thread.spawn(move || run.apply(plan.apply, approval)) {
        let failed = Change { error: Some(format!("cannot start a thread: {error}")), ..Change::default() };
        site.operations.end(&form.plan, None, Summary::new(&failed));
    }
    Ok(Click::Applied)
}

/// What the thread of an operation needs. It goes on if the browser goes away.
struct Run {
    id: String,
    key: Key,
    operations: Arc<Operations>,
    /// The person's own collector, and the one that the webhooks and the metrics read.
    collectors: [Arc<Collector>; 2],
    log: Log,
}

impl Run {
    fn apply(self, apply: Apply, approval: Approval) {
        let Approval { user, reason, .. } = approval.clone();
        let change = apply(approval, &|snapshot| self.operations.note_snapshot(&self.id, snapshot));
        let summary = Summary::new(&change);

        self.log.event(
            "change",
            &[
                ("user", user.as_deref()),
                ("cluster", Some(&self.key.cluster)),
                ("reader", Some(&self.key.name)),
                ("result", Some(summary.end().word())),
                ("reason", reason.as_deref()),
                ("command", change.command.as_deref()),
                ("snapshot", change.snapshot.as_deref()),
                ("error", change.error.as_deref()),
            ],
        );
        for collector in &self.collectors {
            collector.outdate(self.key.source, Some(&self.key));
        }

        let snapshot = if change.undo.is_some() { change.snapshot } else { None };
        self.operations.end(&self.id, snapshot, summary);
    }
}

/// Shows the progress or the result of an operation. If its plan was outdated, it shows a new plan.
pub(super) fn operation(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let unknown = || {
        let why = "this web UI does not know that change; the history of its group or reader shows it";
        Refusal(StatusCode::NOT_FOUND, why.to_owned())
    };
    let id = query.id.as_deref().unwrap_or_default();
    let progress = visit.site.operations.find(id)?.ok_or_else(unknown)?;

    let plan_query: Query = parse(progress.operation.query.as_bytes())?;
    if changed_reader(visit, &plan_query)? != progress.operation.changed
        || !may_see(visit, &progress.operation)
    {
        return Err(unknown());
    }
    if let Some(why) = progress.operation.result.as_ref().and_then(Summary::why_outdated) {
        return Ok(visit.view(plan_view(visit, &plan_query, Some(why))?));
    }

    let key = visit.reader(Act::Move, &plan_query)?;
    let (_, cluster) = visit.cluster(&plan_query)?;
    Ok(visit.view(views::operation::page(&visit.frame, cluster, &key, &plan_query.request(), &progress)))
}
