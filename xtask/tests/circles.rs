//! The files of these crates do not depend on each other in circles, so that each can be understood after
//! those that it uses.
//!
//! Names that a module only re-exports count as those of the file that defines them, and so do the methods of
//! `Node`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Crates without any circle.
const CRATES: &[&str] = &["node", "postgres", "store-network"];

/// Crates whose files may use the types of the modules around them, which use those files in turn.
const CRATES_WITH_SHARED_PARENTS: &[&str] = &[
    "access",
    "assess",
    "cli",
    "client",
    "config",
    "data-folder",
    "doctor",
    "groups",
    "history",
    "http",
    "kafka-admin",
    "keys",
    "log",
    "login",
    "metadata",
    "metrics",
    "model",
    "ops",
    "records",
    "schemas",
    "server",
    "properties",
    "transactions",
    "ui",
];

/// The names from the root of the crate to a module or an item.
type Names = Vec<String>;

#[derive(Default)]
struct Module {
    /// Imported and re-exported names.
    imports: BTreeMap<String, Names>,
    uses: BTreeSet<Names>,
}

/// The files of a crate, by their modules.
#[derive(Default)]
struct Modules(BTreeMap<Names, Module>);

/// Adds the paths of a `use` declaration, each with the name that it gets.
fn add_imports(tokens: &[TokenTree], prefix: &[String], found: &mut Vec<(Names, String)>) {
    let is_comma = |token: &TokenTree| matches!(token, TokenTree::Punct(comma) if comma.as_char() == ',');
    for tree in tokens.split(is_comma) {
        let mut names = prefix.to_vec();
        let mut renamed = None;
        for token in tree {
            match token {
                TokenTree::Ident(name) if name == "as" => renamed = Some(String::new()),
                TokenTree::Ident(name) if renamed.is_some() => renamed = Some(name.to_string()),
                TokenTree::Ident(name) => names.push(name.to_string()),
                TokenTree::Group(group) => {
                    let inner: Vec<_> = group.stream().into_iter().collect();
                    add_imports(&inner, &names, found);
                    names.clear();
                }
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
        if let Some(last) = names.last().cloned() {
            found.push((names, renamed.unwrap_or(last)));
        }
    }
}

/// Adds the paths in some code: those that `use` declares, and those that begin with `crate`, `super` or
/// `self`.
fn add_paths(code: TokenStream, imports: &mut Vec<(Names, String)>, paths: &mut Vec<Names>) {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    let is = |index: usize, text: &str| tokens.get(index).is_some_and(|token| token.to_string() == text);
    let mut next = 0;
    while let Some(token) = tokens.get(next) {
        next += 1;
        match token {
            TokenTree::Punct(hash) if hash.as_char() == '#' && is(next, "[cfg (test)]") => {
                let is_end = |token: &TokenTree| match token {
                    TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
                    other => other.to_string() == ";",
                };
                next += tokens[next..].iter().position(is_end).map_or(0, |end| end + 1);
            }
            // A visibility uses nothing.
            TokenTree::Ident(word) if word == "pub" => {
                next += usize::from(matches!(tokens.get(next), Some(TokenTree::Group(_))));
            }
            // `use<'a>` in a return type imports nothing.
            TokenTree::Ident(word) if word == "use" && !is(next, "<") => {
                let end = (next..tokens.len()).find(|index| is(*index, ";")).unwrap_or(tokens.len());
                add_imports(&tokens[next..end], &[], imports);
                next = end;
            }
            TokenTree::Ident(word) if ["crate", "super", "self"].iter().any(|root| word == root) => {
                let mut names = vec![word.to_string()];
                while is(next, ":") && is(next + 1, ":") {
                    let Some(TokenTree::Ident(name)) = tokens.get(next + 2) else { break };
                    names.push(name.to_string());
                    next += 3;
                }
                paths.extend((names.len() > 1).then_some(names));
            }
            TokenTree::Group(group) => add_paths(group.stream(), imports, paths),
            TokenTree::Ident(_) | TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

/// Whether a use of an enclosing module is a dependency.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parents {
    Count,
    AreShared,
}

/// The methods in the blocks `impl Node` of formatted code.
fn node_methods(text: &str) -> Vec<String> {
    let blocks = text.split("\nimpl Node {").skip(1).filter_map(|rest| rest.split("\n}").next());
    let method = |line: &str| {
        let (_, after) =
            line.strip_prefix("    ").filter(|line| line.starts_with(['p', 'f']))?.split_once("fn ")?;
        Some(after.split(['(', '<']).next()?.to_owned())
    };
    blocks.flat_map(str::lines).filter_map(method).collect()
}

/// The methods that code outside of tests calls on a `node`, or on `self` within `impl Node`.
fn called_node_methods(text: &str) -> BTreeSet<String> {
    let lines = text.split("#[cfg(test)]\nmod tests {").take(1).flat_map(str::lines);
    let code: String = lines.map(str::trim).filter(|line| !line.starts_with("//")).collect();
    let receivers = ["node.", "self."].into_iter().take(if text.contains("\nimpl Node {") { 2 } else { 1 });
    let calls = receivers.flat_map(|receiver| code.split(receiver).skip(1));
    calls.filter_map(|rest| rest.split_once('(')).map(|(name, _)| name.to_owned()).collect()
}

impl Modules {
    fn read(folder: &Path) -> Self {
        let mut files = BTreeMap::new();
        add_files(folder, &[], &mut files);
        let known: BTreeSet<Names> = files.keys().cloned().collect();
        let methods: Vec<(Names, String)> = files
            .iter()
            .flat_map(|(file, text)| node_methods(text).into_iter().map(|name| (file.clone(), name)))
            .collect();
        let modules = files.into_iter().map(|(names, text)| {
            let called = called_node_methods(&text);
            let callees =
                methods.iter().filter(|(_, name)| called.contains(name)).map(|(file, _)| file.clone());
            let code = text.parse().expect("source can be read as Rust");
            let (mut imports, mut paths) = (Vec::new(), Vec::new());
            add_paths(code, &mut imports, &mut paths);
            let absolute = |path: &Names| absolute(&known, &names, path);
            let uses = paths
                .iter()
                .chain(imports.iter().map(|(path, _)| path))
                .filter_map(absolute)
                .chain(callees)
                .collect();
            let imports = imports.iter().filter_map(|(path, name)| Some((name.clone(), absolute(path)?)));
            let module = Module { imports: imports.collect(), uses };
            (names, module)
        });
        Self(modules.collect())
    }

    /// The file that defines what a path names.
    fn definer(&self, path: &[String]) -> Names {
        let length = (0..=path.len()).rev().find(|length| self.0.contains_key(&path[..*length])).unwrap_or(0);
        let (module, rest) = path.split_at(length);
        let imported = rest.first().and_then(|name| self.0.get(module)?.imports.get(name));
        match imported {
            Some(from) if from != path => self.definer(&[from, &rest[1..]].concat()),
            _ => module.to_vec(),
        }
    }

    /// The other files that a file uses.
    fn used_by(&self, file: &Names, parents: Parents) -> BTreeSet<Names> {
        let uses = self.0[file].uses.iter().map(|path| self.definer(path));
        uses.filter(|used| used != file && (parents == Parents::Count || !file.starts_with(used))).collect()
    }

    /// The files that use each other, directly or not.
    fn in_circles(&self, parents: Parents) -> Vec<String> {
        let direct: BTreeMap<&Names, BTreeSet<Names>> =
            self.0.keys().map(|file| (file, self.used_by(file, parents))).collect();
        let reaches_itself = |file: &Names| {
            let (mut seen, mut open) = (BTreeSet::new(), vec![file]);
            while let Some(next) = open.pop() {
                open.extend(direct[next].iter().filter(|used| seen.insert(*used)));
            }
            seen.contains(file)
        };
        self.0.keys().filter(|file| reaches_itself(file)).map(|file| file.join("::")).collect()
    }
}

fn add_files(folder: &Path, module: &[String], files: &mut BTreeMap<Names, String>) {
    for entry in fs::read_dir(folder).expect("the folder can be read") {
        let path = entry.expect("the folder can be read").path();
        let name = path.file_stem().expect("an entry has a name").to_string_lossy().into_owned();
        if name == "tests" || name == "testing" || name.ends_with("_tests") {
            continue;
        }
        let inner = [module, std::slice::from_ref(&name)].concat();
        if path.is_dir() {
            add_files(&path, &inner, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let is_root = ["lib", "main", "mod"].contains(&name.as_str());
            let text = fs::read_to_string(&path).expect("source is text");
            files.insert(if is_root { module.to_vec() } else { inner }, text);
        }
    }
}

/// The path from the root of the crate. `None` for other crates.
fn absolute(known: &BTreeSet<Names>, module: &Names, path: &Names) -> Option<Names> {
    let (first, rest) = path.split_first()?;
    match first.as_str() {
        "crate" => Some(rest.to_vec()),
        "self" => Some([module, rest].concat()),
        "super" => {
            let supers = path.iter().take_while(|name| *name == "super").count();
            Some([&module[..module.len().checked_sub(supers)?], &path[supers..]].concat())
        }
        _ => {
            let inner = [module.as_slice(), path].concat();
            known.contains(&inner[..=module.len()]).then_some(inner)
        }
    }
}

#[test]
fn files_do_not_depend_on_each_other_in_circles() {
    let folders = crate::crates::folders();
    let strict = CRATES.iter().map(|name| (name, Parents::Count));
    let mut found = BTreeMap::new();
    for (name, parents) in
        strict.chain(CRATES_WITH_SHARED_PARENTS.iter().map(|name| (name, Parents::AreShared)))
    {
        let modules = Modules::read(&folders[*name].join("src"));
        let circles = modules.in_circles(parents);
        found.extend((!circles.is_empty()).then_some((name, circles)));
    }
    assert!(found.is_empty(), "these files use each other: {found:#?}");
}

#[test]
fn a_circle_is_found_through_a_name_that_its_parent_re_exports() {
    let folder = tempfile::tempdir().expect("there is room");
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("there is room");
    write("lib.rs", "mod a; mod b; pub use b::B; pub struct Whole(a::A);");
    write("a.rs", "use crate::B; pub struct A(B);");
    write("b.rs", "pub struct B; impl B { fn of(_: super::Whole) {} }");
    assert_eq!(Modules::read(folder.path()).in_circles(Parents::AreShared), Vec::<String>::new());
    write("b.rs", "pub struct B; fn f(_: super::a::A) {}");
    assert_eq!(Modules::read(folder.path()).in_circles(Parents::AreShared), ["a", "b"]);
    write("b.rs", "pub struct B; #[cfg(test)] mod tests { fn f(_: crate::a::A) {} }");
    assert_eq!(Modules::read(folder.path()).in_circles(Parents::AreShared), Vec::<String>::new());
}

#[test]
fn a_circle_is_found_through_a_parent_and_through_methods_of_the_node() {
    let folder = tempfile::tempdir().expect("there is room");
    let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("there is room");
    write("lib.rs", "mod a; mod b; use a::A; pub struct Node(A);");
    write("a.rs", "pub struct A; fn f(_: super::Node) {}");
    assert_eq!(Modules::read(folder.path()).in_circles(Parents::Count), ["", "a"]);
    write("a.rs", "\nimpl Node {\n    fn ask(&self) { self.answer() }\n}");
    write("b.rs", "\nimpl Node {\n    pub fn answer(&self) { self.ask() }\n}");
    assert_eq!(Modules::read(folder.path()).in_circles(Parents::Count), ["a", "b"]);
}
