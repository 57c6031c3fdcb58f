//! The documentation has no dead links, and the table of contents of the book has every page.
//!
//! A link is dead if its file does not exist or has no such heading. Addresses on the web are not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

const BOOK: &str = "docs";
const CONTENTS: &str = "docs/SUMMARY.md";

/// Folders of build results and data.
const SKIPPED: [&str; 2] = ["target", "milepost-data"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the workspace").to_owned()
}

#[derive(Debug, Default)]
struct Page {
    /// The targets of its links and images.
    links: Vec<String>,
    /// The anchors of its headings.
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let mut heading: Option<String> = None;
        for event in Parser::new_ext(text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(dest_url.into_string());
                }
                Event::Start(Tag::Heading { .. }) => heading = Some(String::new()),
                Event::Text(text) | Event::Code(text) => {
                    if let Some(heading) = &mut heading {
                        heading.push_str(&text);
                    }
                }
                Event::End(TagEnd::Heading(_)) => {
                    page.add_anchor(&anchor(&heading.take().unwrap_or_default()));
                }
                _ => {}
            }
        }
        page
    }

    /// Repeated headings get a number.
    fn add_anchor(&mut self, anchor: &str) {
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.to_owned())
            .chain(numbered)
            .find(|candidate| !self.anchors.contains(candidate));
        self.anchors.extend(free);
    }
}

/// The anchor of a heading, as GitHub and mdBook derive it.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|character| {
        character.is_alphanumeric() || character.is_whitespace() || "-_".contains(*character)
    });
    kept.flat_map(char::to_lowercase)
        .map(|character| if character.is_whitespace() { '-' } else { character })
        .collect()
}

/// All pages of the repository by their path.
fn pages() -> BTreeMap<PathBuf, Page> {
    let root = root();
    let mut pages = BTreeMap::new();
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("the folder can be read") {
            let path = entry.expect("the folder can be read").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_dir() {
                if !name.starts_with('.') && !SKIPPED.contains(&name.as_str()) {
                    folders.push(path);
                }
            } else if name.ends_with(".md") {
                let text = fs::read_to_string(&path).expect("the page is text");
                let path = path.strip_prefix(&root).expect("it was found below the root");
                pages.insert(path.to_owned(), Page::parse(&text));
            }
        }
    }
    pages
}

/// The file and the anchor that a link on `page` leads to. `None` for an address on the web.
fn target(page: &Path, link: &str) -> Option<(PathBuf, Option<String>)> {
    if link.contains("://") || link.starts_with("mailto:") {
        return None;
    }
    let (file, anchor) = match link.split_once('#') {
        Some((file, anchor)) => (file, Some(anchor.to_owned())),
        None => (link, None),
    };
    if file.is_empty() {
        return Some((page.to_owned(), anchor));
    }
    let mut path = page.parent().unwrap_or(Path::new("")).to_owned();
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    Some((path, anchor))
}

fn dead_links(pages: &BTreeMap<PathBuf, Page>, exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut dead = Vec::new();
    for (path, page) in pages {
        for link in &page.links {
            let Some((file, anchor)) = target(path, link) else { continue };
            let has_anchor = anchor
                .is_none_or(|anchor| pages.get(&file).is_some_and(|page| page.anchors.contains(&anchor)));
            if !exists(&file) || !has_anchor {
                dead.push(format!("{}: {link}", path.display()));
            }
        }
    }
    dead
}

#[test]
fn no_link_is_dead() {
    let pages = pages();
    assert!(pages.len() > 40, "this test looks in the wrong place: it found {} pages", pages.len());
    let root = root();
    let dead = dead_links(&pages, |file| root.join(file).exists());
    assert!(dead.is_empty(), "dead links: {dead:#?}");
}

#[test]
fn the_book_links_only_to_its_own_pages() {
    let outside = |(path, page): (&PathBuf, &Page)| {
        let leaves = |link: &&String| target(path, link).is_some_and(|(file, _)| !file.starts_with(BOOK));
        page.links.iter().filter(leaves).map(|link| format!("{}: {link}", path.display())).collect::<Vec<_>>()
    };
    let pages = pages();
    let outside: Vec<String> =
        pages.iter().filter(|(path, _)| path.starts_with(BOOK)).flat_map(outside).collect();
    assert!(outside.is_empty(), "the built book does not contain these files: {outside:#?}");
}

#[test]
fn the_table_of_contents_has_every_page_of_the_book_once() {
    let pages = pages();
    let contents = Path::new(CONTENTS);
    let listed: Vec<PathBuf> =
        pages[contents].links.iter().filter_map(|link| Some(target(contents, link)?.0)).collect();
    let times = |page: &PathBuf| listed.iter().filter(|listed_page| *listed_page == page).count();
    let wrong: Vec<&PathBuf> =
        pages.keys().filter(|path| path.starts_with(BOOK) && *path != contents && times(path) != 1).collect();
    assert!(wrong.is_empty(), "{CONTENTS} should have each of these pages once: {wrong:#?}");
}

#[test]
fn dead_links_are_found() {
    let page = "# Kafka's `tools` & more\n[a](#kafkas-tools--more) [b](two.md#two) ![c](../c.svg)\n\n| [d](gone.md) |\n| --- |\n| [e](two.md#one) |";
    let pages = BTreeMap::from([
        (PathBuf::from("docs/one.md"), Page::parse(page)),
        (
            PathBuf::from("docs/two.md"),
            Page::parse(
                "two\n===\n\n# two\n\n[f](one.md#two-1) [g](#two-1) [h](https://kafka.apache.org/#no)",
            ),
        ),
    ]);
    let dead = dead_links(&pages, |file| file == Path::new("c.svg") || pages.contains_key(file));
    assert_eq!(dead, ["docs/one.md: gone.md", "docs/one.md: two.md#one", "docs/two.md: one.md#two-1"]);
}
