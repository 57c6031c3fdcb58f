//! The profile `dev` turns debug assertions on for single crates. In any other crate, one would never run.

use std::fs;

const MANIFEST: &str = include_str!("../../Cargo.toml");
const USES: [&str; 3] = ["debug_assert!", "debug_assert_", "debug_assertions"];

#[test]
fn exactly_the_crates_with_debug_assertions_turn_them_on() {
    for (name, folder) in crate::crates::folders() {
        let mut files = Vec::new();
        crate::lengths::rust_files(&folder, &mut files);
        files.retain(|file| !file.starts_with(env!("CARGO_MANIFEST_DIR")));
        let has_assertion = files.iter().any(|file| {
            let text = fs::read_to_string(file).unwrap();
            USES.iter().any(|code| text.contains(code))
        });
        let setting = format!("milepost-{name}.debug-assertions = true");
        assert_eq!(MANIFEST.contains(&setting), has_assertion, "add or remove `{setting}` in Cargo.toml");
    }
}
