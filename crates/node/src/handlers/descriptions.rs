//! What the APIs that describe groups share: they ask for permits and descriptions, and encode them, a part in each turn.

use milepost_groups::{DescribeGroup, Request};
use milepost_model::Now;
use milepost_wire::ErrorCode;

use super::Context;
use super::names::Names;
use crate::access::permit_each;
use crate::node::{Elements, GroupResults, Node, Pause, RequestKey};

/// How many names a turn looks at: about a millisecond for groups with few members.
const NAMES_PER_TURN: usize = 500;

/// How an API describes groups.
pub(super) trait Describe: 'static {
    fn request(group: DescribeGroup<'_>) -> Request<'_>;

    fn add_denied(key: &RequestKey, denied: &[(String, ErrorCode)], to: &mut Elements);

    /// `results` has one for each group.
    fn add(&self, node: &Node, key: &RequestKey, groups: &[String], results: GroupResults, to: &mut Elements);

    fn respond(node: &Node, key: &RequestKey, elements: Elements);
}

struct Description<D> {
    api: D,
    names: Names,
    denied: Elements,
    described: Elements,
    pause: Pause,
}

pub(super) fn describe(node: &mut Node, context: Context<'_>, api: impl Describe, names: &[&str]) {
    let names = Names::new(names);
    let (denied, described, pause) = Default::default();
    Description { api, names, denied, described, pause }.ask(node, context.now, context.key);
}

impl<D: Describe> Description<D> {
    fn ask(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if node.has_ended(key.connection) {
            node.end_pause_for(key, &mut self.pause, (self.names, self.denied, self.described));
            return node.respond_nothing(key);
        }
        let count = if node.is_owner() { NAMES_PER_TURN } else { usize::MAX };
        let access = node.access(key);
        let names: Vec<String> = self.names.take(count).into_iter().map(str::to_owned).collect();
        let (permits, denied) = permit_each(names.iter().map(String::as_str), |group| access.group(group));
        D::add_denied(key, &denied, &mut self.denied);
        if !self.names.is_empty() {
            self.pause(node, key);
        }
        let groups: Vec<String> = permits.iter().map(|group| group.id().to_owned()).collect();
        let request = |group_id| D::request(DescribeGroup { group_id });
        let parts = permits.into_iter().map(|group| group.ask(request)).collect();
        node.ask_all(now, key, parts, move |node, now, key, results| {
            self.api.add(node, key, &groups, results, &mut self.described);
            self.finish_turn(node, now, key);
        });
    }

    fn pause(&mut self, node: &mut Node, key: &RequestKey) {
        let held_bytes = self.names.size_bytes() + self.denied.size_bytes() + self.described.size_bytes();
        node.pause_for(key, &mut self.pause, held_bytes);
    }

    fn finish_turn(mut self, node: &mut Node, now: Now, key: &RequestKey) {
        if !self.names.is_empty() {
            self.pause(node, key);
            return node.next_turn(now, key, |node, now, key| self.ask(node, now, key));
        }
        node.end_pause_for(key, &mut self.pause, self.names);
        // As in Kafka, denied groups come first.
        self.denied.append(self.described);
        D::respond(node, key, self.denied);
    }
}
