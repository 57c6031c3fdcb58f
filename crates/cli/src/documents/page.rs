//! Tests that keep `docs/json.md` up to date, and the documents compatible with the releases.

use schemars::JsonSchema;

use super::administration::{self, Altered};
use super::schema::{self, Field};
use super::{
    backup, check, cluster, doctor, group_delete, group_describe, group_export, group_history, group_list,
    group_members, group_peek, group_state, group_watch, import, offset_change, offsets_dump,
    offsets_history, positions, record, records, snapshots, topics,
};
use crate::{generated, interface_tests};

const INTRODUCTION: &str = "\
# JSON output

With `--format json`, commands print JSON for programs. A new version may add fields and values. It does not remove any,
and does not change their types.

The tables name each field by its `jq` path, which you can use as in
`milepost group list --lag --format json | jq '.groups[].totals.lag'`. A field that
is *optional* may be absent. Every other field is always present, and null if it has no value. An offset, a lag or a time
that is not known is null, never 0.

<!-- A test generates this page from src/documents in the crates cli and ops. To update it:
     UPDATE_DOCS=1 cargo test -p milepost-cli --lib documents -->
";

/// The commands that print the plan of a change, and its result.
const OFFSET_CHANGES: &[&str] = &[
    "group reset",
    "group skip",
    "group replay",
    "group create",
    "group copy",
    "group delete-offsets",
    "group undelete",
    "group undo",
    "group import",
    "group snapshot restore",
];

const SETTING_CHANGES: &[&str] =
    &["topic config --set", "topic config --unset", "group config --set", "group config --unset"];
const USER_CHANGES: &[&str] = &["user create", "user alter", "user delete"];

/// How many documents a command prints.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// One, indented.
    Document,
    /// Several, one on each line.
    Lines,
}

struct Described {
    /// The commands that print it. The first one names it.
    commands: &'static [&'static str],
    form: Form,
    description: String,
    fields: Vec<Field>,
}

fn described<Document: JsonSchema>(commands: &'static [&'static str], form: Form) -> Described {
    let (description, fields) = schema::read::<Document>();
    Described { commands, form, description, fields }
}

/// Every document, in the order of the page.
fn all() -> Vec<Described> {
    vec![
        described::<group_list::GroupList>(&["group list"], Form::Document),
        described::<group_describe::GroupDescribe>(&["group describe"], Form::Document),
        described::<group_members::GroupMembers>(&["group members"], Form::Document),
        described::<group_state::GroupState>(&["group state"], Form::Document),
        described::<group_watch::GroupWatch>(&["group watch"], Form::Lines),
        described::<super::group_forecast::GroupForecast>(&["group forecast"], Form::Document),
        described::<super::group_wait::GroupWait>(&["group wait"], Form::Document),
        described::<group_peek::GroupPeek>(&["group peek"], Form::Document),
        described::<group_history::GroupHistory>(&["group history"], Form::Document),
        described::<super::group_operations::Operations>(&["group operations"], Form::Document),
        described::<milepost_ops::documents::plan::PlanFields>(&["every plan"], Form::Document),
        described::<offset_change::OffsetChange>(OFFSET_CHANGES, Form::Document),
        described::<milepost_ops::documents::member_change::MemberChange>(
            &["group pause", "group remove-members"],
            Form::Document,
        ),
        described::<group_delete::GroupDelete>(&["group delete"], Form::Document),
        described::<milepost_ops::documents::group_protect::GroupProtect>(&["group protect"], Form::Document),
        described::<super::group_retention::GroupRetention>(&["group retention"], Form::Document),
        described::<snapshots::SnapshotList>(&["group snapshot list"], Form::Document),
        described::<snapshots::SnapshotShow>(&["group snapshot show"], Form::Document),
        described::<snapshots::SnapshotDiff>(&["group snapshot diff"], Form::Document),
        described::<group_export::GroupExport>(&["group export"], Form::Lines),
        described::<offsets_history::OffsetsHistory>(&["offsets history"], Form::Document),
        described::<offsets_dump::Entry>(&["offsets dump"], Form::Lines),
        described::<super::offsets_folder::FolderList>(&["offsets folder list"], Form::Document),
        described::<super::offsets_folder::FolderChange>(
            &["offsets folder set", "offsets folder delete"],
            Form::Document,
        ),
        described::<record::RecordedEvent>(&["record"], Form::Lines),
        described::<positions::Readers>(
            &["group list ADDRESS", "group describe ADDRESS", "group watch ADDRESS"],
            Form::Document,
        ),
        described::<positions::changes::Moves>(
            &["group reset ADDRESS", "group skip ADDRESS", "group undo ADDRESS", "group snapshot restore"],
            Form::Document,
        ),
        described::<positions::records::Records>(&["group peek ADDRESS"], Form::Document),
        described::<positions::changes::Released>(&["group delete ADDRESS"], Form::Document),
        described::<positions::past::SavedReaders>(&["group snapshot show (addresses)"], Form::Document),
        described::<positions::past::Differences>(&["group snapshot diff (addresses)"], Form::Document),
        described::<positions::past::Events>(&["group history ADDRESS"], Form::Document),
        described::<positions::past::Event>(&["record ADDRESS"], Form::Lines),
        described::<doctor::Doctor>(&["doctor"], Form::Document),
        described::<super::trace::Trace>(&["trace"], Form::Document),
        described::<topics::TopicList>(&["topic list"], Form::Document),
        described::<topics::TopicDescribe>(&["topic describe"], Form::Document),
        described::<topics::TopicCreate>(&["topic create"], Form::Document),
        described::<topics::TopicAlter>(&["topic alter --no-init-offsets"], Form::Document),
        described::<milepost_ops::documents::init_offsets::PartitionChange>(&["topic alter"], Form::Document),
        described::<topics::TopicDelete>(&["topic delete"], Form::Document),
        described::<administration::SettingList>(&["topic config", "group config"], Form::Document),
        described::<Altered<administration::SettingChange>>(SETTING_CHANGES, Form::Document),
        described::<administration::UserList>(&["user list"], Form::Document),
        described::<Altered<administration::Credential>>(USER_CHANGES, Form::Document),
        described::<administration::AclList>(&["acl list"], Form::Document),
        described::<Altered<administration::Rule>>(&["acl create", "acl delete"], Form::Document),
        described::<administration::BrokerList>(&["cluster brokers"], Form::Document),
        described::<Altered<administration::HangingTransaction>>(&["cluster abort-hanging"], Form::Document),
        described::<records::Record>(&["consume"], Form::Lines),
        described::<records::Produce>(&["produce"], Form::Document),
        described::<import::Import>(&["import"], Form::Document),
        described::<check::Check>(&["check"], Form::Document),
        described::<cluster::ClusterStatus>(&["cluster status"], Form::Document),
        described::<cluster::ClusterHandOver>(&["cluster hand-over"], Form::Document),
        described::<cluster::ClusterUpgrade>(&["cluster upgrade"], Form::Document),
        described::<cluster::ClusterForget>(&["cluster forget"], Form::Document),
        described::<cluster::ClusterAcceptLoss>(&["cluster accept-loss"], Form::Document),
        described::<backup::Backup>(&["backup"], Form::Document),
    ]
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for document in all() {
        let names: Vec<String> = document.commands.iter().map(|name| format!("`{name}`")).collect();
        let form = match document.form {
            Form::Document => "",
            Form::Lines => " One object per line.",
        };
        page.push_str(&format!("\n## {}\n\n{}{form}\n\n", names.join(", "), document.description));
        page.push_str("| field | type | meaning |\n| --- | --- | --- |\n");
        for field in &document.fields {
            page.push_str(&line(field));
        }
    }
    page
}

fn line(field: &Field) -> String {
    let optional = if field.is_optional { ", optional" } else { "" };
    let mut meaning = field.description.clone();
    for (value, explained) in &field.values {
        let colon = if explained.is_empty() { "" } else { ": " };
        meaning.push_str(&format!("<br>`{value}`{colon}{explained}"));
    }
    let meaning = meaning.trim_start_matches("<br>").replace('|', "\\|");
    format!("| `{}` | {}{optional} | {meaning} |\n", field.path, field.kind)
}

#[test]
fn the_documents_page_is_up_to_date() {
    generated::check("json.md", &page());
}

#[test]
fn every_documented_field_has_a_description() {
    let documents = all();
    let fields = documents.iter().flat_map(|document| &document.fields);
    let bare: Vec<&str> = fields
        .filter(|field| field.description.is_empty() && field.values.is_empty())
        .map(|field| field.path.as_str())
        .collect();
    assert!(bare.is_empty(), "without a doc comment: {bare:?}");
}

#[test]
fn fields_match_the_record_of_interfaces() {
    let mut today = interface_tests::record::Facts::new();
    for document in all() {
        for field in &document.fields {
            let optional = if field.is_optional { ", optional" } else { "" };
            let facts = today.entry(format!("{} {}", document.commands[0], field.path)).or_default();
            facts.push(format!("{}{optional}", field.kind));
            facts.extend(field.values.iter().map(|(value, _)| format!("{value:?}")));
        }
    }
    interface_tests::record::check("json.txt", &today);
}
