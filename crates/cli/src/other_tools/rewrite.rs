//! Translates a command line of another tool into one of ours, from clap's description of the commands. Pure.

use clap::{Arg, Command};
use milepost_ops::quote;

use super::table::{
    Becomes, COMMANDS, ELSEWHERE, FIRST_WORDS, FLAG_ALIASES, FlagAlias, LIKE_KAFKA, ONLY_OF_GROUPS, READING,
    WRITING,
};

/// How a translated command differs from what the user typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trust {
    /// Only in the order or names of flags.
    Same,
    /// It is another command, which only reads.
    Reads,
    /// It is another command, which changes something.
    Changes,
    /// It lacks a required operand.
    Incomplete,
}

/// A milepost command.
#[derive(Debug)]
pub(super) struct Rewritten {
    path: String,
    operands: Vec<String>,
    /// By their long names, without dashes.
    flags: Vec<(String, Option<String>)>,
    pub(super) trust: Trust,
}

impl Rewritten {
    /// Makes the command behave like the tool of Kafka that it stands for.
    pub(super) fn like_kafka(mut self) -> Self {
        let is_confirmed = self.flags.iter().any(|(name, _)| name == "yes" || name == "dry-run");
        let added = LIKE_KAFKA.iter().filter(|(path, _)| *path == self.path && !is_confirmed);
        let added = added.flat_map(|(_, flags)| flags.iter());
        self.flags.extend(added.map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned))));
        self
    }

    /// The arguments of the program, with its name first.
    pub(super) fn arguments(&self) -> Vec<String> {
        let flags = self.flags.iter().map(|(name, value)| match value {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        });
        let path = std::iter::once("milepost").chain(self.path.split(' ')).map(str::to_owned);
        path.chain(flags).chain(["--".to_owned()]).chain(self.operands.iter().cloned()).collect()
    }

    /// The command line for a shell.
    pub(super) fn command(&self) -> String {
        let flag = |(name, value): &(String, Option<String>)| match value {
            Some(value) => quote::flag(&format!("--{name}"), value),
            None => format!(" --{name}"),
        };
        let flags: String = self.flags.iter().map(flag).collect();
        quote::command(&self.path, self.operands.iter().map(String::as_str), &flags)
    }
}

/// A word of the command line.
#[derive(Clone, Debug)]
enum Word {
    Plain(String),
    Flag { name: String, value: Option<String> },
}

/// Translates a command line. `None` if it is not one of another tool.
pub(super) fn rewrite(mut root: Command, typed: &[String]) -> Option<Rewritten> {
    root.build();
    let Named { path, rest, how } = command(&root, words(&root, typed))?;
    let leaf = path.split(' ').try_fold(&root, |command, name| command.find_subcommand(name))?;
    let mut meant = Meant { difference: how, ..Meant::default() };
    let takes_target = ["group reset", "group create"].contains(&path.as_str());
    for word in rest {
        match word {
            Word::Plain(text) => {
                // Clap takes a target such as -1h for a flag.
                if takes_target && text.starts_with('-') && text.parse::<f64>().is_err() {
                    meant.difference = meant.difference.max(Difference::Spelling);
                }
                meant.operands.push(text);
            }
            Word::Flag { name, value } => meant.flag(leaf, &path, &name, value)?,
        }
    }
    meant.name_partitions();
    meant.name_all_topics();
    let is_whole = meant.end(leaf);
    let is_writing = meant.flags.iter().any(|(name, _)| WRITING.contains(&name.as_str()));
    let trust = match meant.difference {
        Difference::None => return None,
        Difference::Spelling => Trust::Same,
        Difference::Meaning if !is_whole => Trust::Incomplete,
        Difference::Meaning if READING.contains(&path.as_str()) && !is_writing => Trust::Reads,
        Difference::Meaning => Trust::Changes,
    };
    Some(Rewritten { path, operands: meant.operands, flags: meant.flags, trust })
}

/// What to do instead of a command of another tool that milepost does not have.
pub(super) fn elsewhere(typed: &[String]) -> Option<&'static str> {
    ELSEWHERE.iter().find(|(word, _)| typed.iter().any(|typed| typed == word)).map(|(_, advice)| *advice)
}

/// How the command line differs from ours, the smallest difference first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    #[default]
    None,
    /// In the order or the names of flags.
    Spelling,
    /// In more than that.
    Meaning,
}

/// The command, and the other words of the command line.
struct Named {
    path: String,
    rest: Vec<Word>,
    how: Difference,
}

/// Separates flags, their values and operands.
fn words(root: &Command, typed: &[String]) -> Vec<Word> {
    let mut words = Vec::new();
    let mut rest = typed.iter().peekable();
    while let Some(word) = rest.next() {
        if word == "--" {
            words.extend(rest.by_ref().cloned().map(Word::Plain));
        } else if !is_flag(word) {
            words.push(Word::Plain(word.clone()));
        } else if let Some((name, value)) = word.split_once('=').filter(|(name, _)| name.starts_with("--")) {
            words.push(Word::Flag { name: name.to_owned(), value: Some(value.to_owned()) });
        } else {
            let value =
                if takes_value(root, word) { rest.next_if(|next| !is_flag(next)).cloned() } else { None };
            words.push(Word::Flag { name: word.clone(), value });
        }
    }
    words
}

/// Whether it is a flag, not a negative number.
fn is_flag(word: &str) -> bool {
    word.len() > 1 && word.starts_with('-') && !word[1..].starts_with(|letter: char| letter.is_ascii_digit())
}

/// Whether the flag takes a value, in milepost or in another tool.
fn takes_value(command: &Command, flag: &str) -> bool {
    let alias = FLAG_ALIASES.iter().find(|alias| alias.names.contains(&flag));
    alias.is_some_and(|alias| alias.becomes.takes_value()) || is_valued(command, flag)
}

fn is_valued(command: &Command, flag: &str) -> bool {
    own(command, flag).is_some_and(|arg| arg.get_action().takes_values())
        || command.get_subcommands().any(|one| is_valued(one, flag))
}

/// A command's own flag of this name.
fn own<'a>(command: &'a Command, flag: &str) -> Option<&'a Arg> {
    let is_it = |arg: &&Arg| match flag.strip_prefix("--") {
        Some(long) => arg.get_long() == Some(long),
        None => {
            arg.get_short().is_some_and(|short| flag.strip_prefix('-') == Some(short.to_string().as_str()))
        }
    };
    command.get_arguments().find(is_it)
}

/// Finds the command by its name in milepost or in another tool.
fn command(root: &Command, words: Vec<Word>) -> Option<Named> {
    let (mut command, mut path, mut rest) = (root, Vec::new(), Vec::new());
    let mut how = Difference::None;
    for word in &words {
        match word {
            Word::Plain(name) if command.has_subcommands() => {
                let Some(found) = command.find_subcommand(name) else { return translated(words) };
                if !rest.is_empty() {
                    // There are flags before it.
                    how = Difference::Spelling;
                }
                path.push(found.get_name());
                command = found;
            }
            word => rest.push(word.clone()),
        }
    }
    if command.has_subcommands() {
        translated(words)
    } else {
        Some(Named { path: path.join(" "), rest, how })
    }
}

/// Finds the command by its names in other tools: the first words, and flags such as `--describe`.
fn translated(words: Vec<Word>) -> Option<Named> {
    let (mut nouns, mut verbs, mut rest) = (Vec::<&str>::new(), Vec::new(), Vec::new());
    let mut is_beginning = true;
    for word in words {
        let name = match &word {
            Word::Plain(name) if is_beginning => Some(name.as_str()),
            Word::Flag { name, value: None } => Some(name.as_str()),
            _ => None,
        };
        // rpk also has its users below `acl`.
        let first_words = if matches!(nouns[..], [] | ["acl"]) { FIRST_WORDS } else { &[] };
        match name.and_then(|name| ours(COMMANDS, name).or_else(|| ours(first_words, name))) {
            Some("") => {}
            Some(noun) if ["group", "topic", "user", "acl"].contains(&noun) || is_whole(noun) => {
                nouns.push(noun);
            }
            Some(verb) => verbs.push(verb),
            None => {
                is_beginning &= !matches!(word, Word::Plain(_));
                rest.push(word);
            }
        }
    }
    // The last word counts in `topic consume` and in `--describe --members`.
    let verb = verbs.iter().find(|verb| **verb != "describe").or(verbs.first());
    let is_of_groups = verb.is_some_and(|verb| ONLY_OF_GROUPS.contains(verb));
    let noun = nouns.pop().or(is_of_groups.then_some("group")).or_else(|| subject(&rest))?;
    let path = if is_whole(noun) { noun.to_owned() } else { format!("{noun} {}", verb?) };
    Some(Named { path, rest, how: Difference::Meaning })
}

/// Whether these words of ours are a whole command, which needs no verb.
fn is_whole(ours: &str) -> bool {
    ours.contains(' ') || ["consume", "produce"].contains(&ours)
}

/// Our word for a part of a command's name.
fn ours(table: &[(&'static str, &[&str])], typed: &str) -> Option<&'static str> {
    let is_it = |(ours, theirs): &&(&'static str, &[&str])| *ours == typed || theirs.contains(&typed);
    table.iter().find(is_it).map(|(ours, _)| *ours)
}

/// What a command is about, by its flags.
fn subject(words: &[Word]) -> Option<&'static str> {
    let has = |flags: &[&str]| {
        words.iter().any(|word| matches!(word, Word::Flag { name, .. } if flags.contains(&name.as_str())))
    };
    let is_about = |kind: &str| {
        words.iter().any(|word| matches!(word, Word::Flag { name, value: Some(value) } if name == "--entity-type" && value == kind))
    };
    if has(&["-G"]) {
        Some("consume")
    } else if has(&["--group", "--all-groups"]) || is_about("groups") {
        Some("group")
    } else {
        (has(&["--topic"]) || is_about("topics")).then_some("topic")
    }
}

/// The translation so far.
#[derive(Debug, Default)]
struct Meant {
    /// The first operands, if flags named them.
    subjects: Vec<String>,
    operands: Vec<String>,
    /// The target of a reset, which is the last operand.
    target: Option<String>,
    flags: Vec<(String, Option<String>)>,
    partitions: Vec<String>,
    /// Whether the command is about all topics unless it names some.
    is_of_all_topics: bool,
    difference: Difference,
}

impl Meant {
    /// Adds a flag of ours or of another tool. An unknown one stays, so that clap reports it.
    fn flag(&mut self, leaf: &Command, path: &str, name: &str, value: Option<String>) -> Option<()> {
        let of_path = |alias: &&FlagAlias| alias.names.contains(&name) && alias.of.contains(&path);
        let own = own(leaf, name);
        let alias = FLAG_ALIASES
            .iter()
            .find(of_path)
            .or_else(|| if own.is_some() { None } else { alias(path, name) });
        let Some(alias) = alias else {
            let long = own.and_then(Arg::get_long).unwrap_or_else(|| name.trim_start_matches('-'));
            self.flags.push((long.to_owned(), value));
            return Some(());
        };
        let is_name = matches!(alias.becomes, Becomes::Flag(_));
        self.difference =
            self.difference.max(if is_name { Difference::Spelling } else { Difference::Meaning });
        let mut add = |name: &str, value| self.flags.push((name.to_owned(), value));
        match alias.becomes {
            Becomes::Flag(ours) => add(ours, Some(value?)),
            Becomes::Flags(ours) => ours.iter().for_each(|(name, value)| add(name, value.map(str::to_owned))),
            Becomes::Value(read) => {
                read(&value?)?.into_iter().for_each(|(name, value)| add(name, Some(value)));
            }
            Becomes::Switches(read) => read(&value?)?.iter().for_each(|name| add(name, None)),
            Becomes::Subject => self.subjects.push(value?),
            Becomes::Target(read) => self.target = Some(read(&value?)?),
            Becomes::Seek(read) => {
                self.target = Some(read(&value?)?);
                self.is_of_all_topics = true;
            }
            Becomes::Place(place) => self.target = Some(place.to_owned()),
            Becomes::Partitions => self.partitions.push(value?),
        }
        Some(())
    }

    /// In milepost, partitions follow their topic: `TOPIC:0,1`.
    fn name_partitions(&mut self) {
        let topic = self.flags.iter_mut().find(|(name, _)| name == "topic");
        if let (Some((_, Some(topic))), false) = (topic, self.partitions.is_empty()) {
            *topic = format!("{topic}:{}", self.partitions.join(","));
        }
    }

    /// In milepost, a reset of all topics needs `--all-topics`.
    fn name_all_topics(&mut self) {
        let is_named = self.flags.iter().any(|(name, _)| name == "topic" || name == "all-topics");
        if self.is_of_all_topics && !is_named {
            self.flags.push(("all-topics".to_owned(), None));
        }
    }

    /// Puts the operands in order. A missing one is replaced by its name in capitals. Returns whether none is missing.
    fn end(&mut self, leaf: &Command) -> bool {
        self.operands.splice(0..0, self.subjects.drain(..));
        let is_chosen = self.flags.iter().any(|(name, _)| name == "all-groups" || name == "match");
        let names = leaf.get_positionals().filter(|one| one.is_required_set()).map(placeholder);
        // The names of a positional that takes several operands are separated by bars.
        let names = names.flat_map(|names| names.split('|').map(str::to_owned).collect::<Vec<_>>());
        let needed: Vec<String> = names.filter(|name| !is_chosen || name != "GROUP").collect();
        let targets = usize::from(self.target.is_some());
        let lacking = needed.len().saturating_sub(self.operands.len() + targets);
        if self.difference == Difference::Meaning {
            let end = needed.len().saturating_sub(targets);
            self.operands.extend(needed[end.saturating_sub(lacking)..end].iter().cloned());
        }
        self.operands.extend(self.target.take());
        lacking == 0
    }
}

fn alias(path: &str, name: &str) -> Option<&'static FlagAlias> {
    let is_of = |of: &&str| {
        of.is_empty() || path == *of || path.strip_prefix(*of).is_some_and(|rest| rest.starts_with(' '))
    };
    FLAG_ALIASES.iter().find(|alias| alias.names.contains(&name) && alias.of.iter().any(&is_of))
}

fn placeholder(positional: &Arg) -> String {
    let name = positional.get_value_names().and_then(|names| names.first());
    name.map_or_else(|| positional.get_id().as_str().to_uppercase(), ToString::to_string)
}

#[cfg(test)]
#[path = "rewrite_tests.rs"]
mod tests;
