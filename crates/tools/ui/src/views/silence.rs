//! The form that silences findings for a time.

use maud::{Markup, html};
use milepost_ops::change::REASON_CHARS_MAX;
use serde::Deserialize;

use super::{Frame, Motion, change_heading};
use crate::model::WatchedCluster;
use crate::query::Query;

/// The fields of the form, as they were typed.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Draft {
    pub(crate) readers: String,
    /// The id of a rule, or nothing for all rules.
    pub(crate) rule: String,
    pub(crate) duration: String,
    pub(crate) reason: String,
}

pub(crate) fn form(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    draft: &Draft,
    error: Option<&str>,
) -> Markup {
    let action = Query::for_cluster(&cluster.name).link("silence");
    let content = html! {
        (change_heading(cluster, None, &html! { "Silence findings" }))
        @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
        form.card.silence method="post" action=(action) {
            label {
                (cluster.terms().readers_heading)
                input name="readers" value=(draft.readers) placeholder="payments-*" required autocomplete="off" autocapitalize="none";
            }
            label { "Rule" select name="rule" {
                option value="" { "all rules" }
                @for id in milepost_systems::rules::ids() { option value=(id) selected[id == draft.rule] { (id) } }
            } }
            label { "For" input name="duration" value=(draft.duration) placeholder="2h" required autocomplete="off" autocapitalize="none"; }
            label.whole { "Reason" input name="reason" value=(draft.reason) maxlength=(REASON_CHARS_MAX) required autocomplete="off"; }
            p.soft.whole {
                "Until the time is over, these findings colour no line and notify nobody, also those that begin later. In a name, "
                code { "*" } " stands for any text; alone, it also covers the findings about the cluster itself. Commas separate names, and "
                code { "!" } " before one excludes it. Earlier silences stay as they are."
            }
            div.actions.whole { button.primary { "Silence" } a.button href="findings" { "Cancel" } }
        }
    };
    frame.around("Silence", Motion::Still, &html! { div.narrow { (content) } })
}
