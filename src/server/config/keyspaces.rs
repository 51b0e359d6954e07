//! `[keyspaces.NAME]`: the format and compression of a keyspace's tables. These options can be set only in
//! the configuration file.

use crate::table_formats;
use esker::KeyspaceOptions;
use esker::options::{ByLevel, Compression};
use std::collections::BTreeMap;

/// The options of each keyspace, by keyspace name.
pub(crate) type ByName = BTreeMap<String, KeyspaceOptions>;

/// The formats that a server can write.
const FORMATS: [&str; 3] = ["dict", "block", "plain"];

/// The section of `docs/server/configuration.md` about these options.
#[cfg(test)]
pub(super) const REFERENCE: &str = "\n\
    ## Keyspaces\n\n\
    Table format and compression are set only in the file, in a table `[keyspaces.NAME]` for each keyspace. The store remembers\n\
    them, even if you remove them from the file. A change applies only to new tables. `esker compact` rewrites the others.\n\n\
    | key | takes | what it is for |\n\
    |---|---|---|\n\
    | `format` | dict, block or plain | The format of tables. `block` is smaller than `dict` for some data, and slower to read. `plain` is not compressed, and fastest from memory. |\n\
    | `compression` | none, lz4, zstd or zstd:1 to zstd:22 | How tables are compressed, except in the format `plain`. |\n\n\
    A list has one choice for each level, from the top. The last choice applies to all lower levels.\n\n\
    ```toml\n\
    databases = [\"default\", \"archive\"]\n\n\
    [keyspaces.archive]\n\
    compression = [\"lz4\", \"lz4\", \"zstd\"]\n\
    ```\n";

/// Parses the TOML table `keyspaces`. `origin` says where the table came from, for error messages.
///
/// # Errors
/// Returns a message that describes the first mistake in the table.
pub(super) fn read(value: &toml::Value, origin: &str) -> Result<ByName, String> {
    let refuse = |what: String| format!("`keyspaces` {origin} is wrong: {what}");
    let shape = || refuse("write a table `[keyspaces.NAME]` for each keyspace".to_owned());
    let formats = Vec::from_iter(FORMATS.into_iter().chain(table_formats::added_names()));
    let mut chosen = ByName::new();
    for (name, entry) in value.as_table().ok_or_else(shape)? {
        let mut options = KeyspaceOptions::new();
        for (key, value) in entry.as_table().ok_or_else(shape)? {
            let choices = by_level(value).ok_or_else(|| {
                refuse(format!("`{key}` of `{name}` takes a name, or a list with one for each level"))
            })?;
            let choices = choices.iter().map(|choice| choice.trim().to_lowercase());
            options = match key.to_lowercase().as_str() {
                "format" => match choices.clone().find(|name| !formats.contains(&name.as_str())) {
                    None => options.format(ByLevel::levels(choices)),
                    Some(name) => {
                        return Err(refuse(format!(
                            "`{name}` is no table format; use {}",
                            formats.join(" or ")
                        )));
                    }
                },
                "compression" => {
                    let parsed: Result<Vec<Compression>, _> = choices.map(|name| name.parse()).collect();
                    options.compression(ByLevel::levels(parsed.map_err(refuse)?))
                }
                _ => {
                    return Err(refuse(format!(
                        "a keyspace has no `{key}`; there are `format` and `compression`"
                    )));
                }
            };
        }
        chosen.insert(name.clone(), options);
    }
    Ok(chosen)
}

/// Returns the choices for the LSM levels. `value` must be a string or a non-empty list of strings; otherwise
/// returns `None`.
fn by_level(value: &toml::Value) -> Option<Vec<&str>> {
    match value {
        toml::Value::String(name) => Some(vec![name]),
        toml::Value::Array(list) if !list.is_empty() => list.iter().map(toml::Value::as_str).collect(),
        _ => None,
    }
}

/// Returns an error if `chosen` has options for a keyspace that is not in `databases`. Such a name is
/// probably misspelt.
pub(super) fn check(chosen: &ByName, databases: &[String]) -> Result<(), String> {
    match chosen.keys().find(|name| !databases.contains(name)) {
        None => Ok(()),
        Some(name) => Err(format!(
            "`keyspaces.{name}` is for a keyspace that `databases` does not name; add it there, or correct the name"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ByName, String> {
        let table: toml::Table = text.parse().unwrap();
        read(&table["keyspaces"], "from the file f")
    }

    #[test]
    fn keyspace_options_are_parsed() {
        let text =
            "[keyspaces.a]\nformat = 'Plain'\n[keyspaces.b]\ncompression = ['none', 'zstd:9']\n[keyspaces.c]";
        let chosen = parse(text).unwrap();
        let shown: Vec<String> = chosen.values().map(ToString::to_string).collect();
        assert_eq!(shown, ["format plain", "compression none/zstd:9", ""]);
        let names = ["a", "b", "c"].map(str::to_owned);
        assert!(check(&chosen, &names).is_ok());
        assert!(check(&chosen, &names[1..]).unwrap_err().contains("`keyspaces.a`"));
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (text, word) in [
            ("keyspaces = 3", "[keyspaces.NAME]"),
            ("[keyspaces]\nformat = 'plain'", "[keyspaces.NAME]"),
            ("[keyspaces.a]\nformat = 'parchment'", "block or plain"),
            ("[keyspaces.a]\nformat = []", "a list with one for each level"),
            ("[keyspaces.a]\ncompression = 'zip'", "zstd:22"),
            ("[keyspaces.a]\nttl = '1h'", "`format` and `compression`"),
        ] {
            let sentence = parse(text).unwrap_err();
            assert!(sentence.contains(word) && sentence.contains("the file f"), "{text}: {sentence}");
        }
    }
}
