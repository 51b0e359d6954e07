//! Finds the modules that a source file names. The compiler accepts any import inside a crate, so this reads
//! the text.

/// The paths in `text` that begin with `crate` or `super`, each from the root of the crate. `module` is the
/// path of the file's own module.
pub(crate) fn paths(text: &str, module: &[&str]) -> Vec<Vec<String>> {
    let words = words(text);
    let mut found = Vec::new();
    for at in 0..words.len() {
        let begins = ["crate", "super"].contains(&words[at]) && words.get(at + 1) == Some(&"::");
        if begins && (at == 0 || words[at - 1] != "::") {
            let from = if words[at] == "crate" { &[] } else { module };
            tree(&words[at..], from.iter().map(|name| (*name).to_owned()).collect(), &mut found);
        }
    }
    found
}

/// The module below a door (`mod.rs` or `lib.rs`) from which the door's `text` takes `name`.
pub(crate) fn origin(text: &str, name: &str) -> Option<String> {
    let words = words(text);
    words.split(|word| *word == ";").find_map(|statement| {
        let at = statement.iter().position(|word| *word == "use")?;
        let path = &statement[at + 1..];
        let first = path.iter().find(|word| !["crate", "self", "::"].contains(word))?;
        let is_declared = words.windows(2).any(|pair| pair == ["mod", first]);
        (is_declared && path.contains(&name)).then(|| (*first).to_owned())
    })
}

/// Reads one path, or a group of paths in braces, that goes on from `path`. Returns the number of words that
/// it has read.
fn tree(words: &[&str], mut path: Vec<String>, found: &mut Vec<Vec<String>>) -> usize {
    let mut at = 0;
    loop {
        match words[at] {
            "{" => {
                while words[at] != "}" {
                    at += 1;
                    if words[at] != "}" {
                        at += tree(&words[at..], path.clone(), found);
                    }
                    // Passes `as name`.
                    at += words[at..].iter().position(|word| [",", "}"].contains(word)).unwrap();
                }
                return at + 1;
            }
            "crate" | "self" => {}
            "super" => drop(path.pop()),
            name => path.push(name.to_owned()),
        }
        if words.get(at + 1) != Some(&"::") {
            found.push(path);
            return at + 1;
        }
        at += 2;
    }
}

/// The names and signs of `text`, without comments.
fn words(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for line in text.lines() {
        let mut rest = line.split("//").next().unwrap().trim_start();
        while let Some(first) = rest.chars().next() {
            let name = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let (word, after) =
                rest.split_at(if rest.starts_with("::") { 2 } else { name.max(first.len_utf8()) });
            words.push(word);
            rest = after.trim_start();
        }
    }
    words
}

#[test]
fn groups_parents_and_doors_are_followed() {
    let text = "use crate::{a::{B as C, self},\n d,\n}; // crate::no\npub(crate) fn f() { super::super::e::G::new() }";
    let found: Vec<String> = paths(text, &["x", "y", "z"]).iter().map(|path| path.join(" ")).collect();
    assert_eq!(found, ["a B", "a", "d", "x e G new"]);
    let door = "mod a; mod b; use std::fs::File; pub use a::A; pub(crate) use b::{B, C};";
    assert_eq!(["C", "File"].map(|name| origin(door, name)), [Some("b".to_owned()), None]);
}
