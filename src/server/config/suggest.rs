//! Suggestions for unknown options: which option was probably meant.

use super::options::OPTIONS;
use strsim::levenshtein;

/// Pairs of an alternative name, often from another program, and the Esker option that it suggests. If an
/// unknown name contains several alternative names, the first pair in this list wins.
const OTHER_NAMES: [(&str, &str); 20] = [
    ("backup", "backup-to"),
    ("memory", "memory-budget"),
    ("requirepass", "password"),
    ("pass", "password"),
    ("pwd", "password"),
    ("auth", "password"),
    ("secret", "password"),
    ("maxclients", "max-clients"),
    ("connections", "max-clients"),
    ("loglevel", "log"),
    ("log-level", "log"),
    ("port", "listen-resp"),
    ("bind", "listen-resp"),
    ("listen", "listen-resp"),
    ("host", "listen-resp"),
    ("data-dir", "data"),
    ("dir", "data"),
    ("home", "data"),
    ("path", "data"),
    ("db", "data"),
];

/// The largest edit distance at which a name counts as misspelt.
pub(super) const MOST_TYPING_ERRORS: usize = 2;

/// Converts a name to the spelling of the options: lower case, with `-`.
pub(super) fn plain(name: &str) -> String {
    name.trim().to_lowercase().replace('_', "-")
}

/// The option that was probably meant.
pub(super) fn nearest_option(name: &str) -> &'static str {
    let options = || OPTIONS.iter().map(|option| option.name).chain(["users"]);
    let plain = plain(name);
    if let Some(close) =
        options().find(|option| levenshtein(&plain, option) <= MOST_TYPING_ERRORS && option.len() > 4)
    {
        return close;
    }
    let other = OTHER_NAMES.iter().find(|(other, _)| plain.contains(other));
    other.map_or_else(|| nearest(&plain, options()), |(_, option)| *option)
}

/// Returns the entry of `names` that has the smallest edit distance to `name`.
pub(super) fn nearest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> &'a str {
    let name = plain(name);
    names.min_by_key(|other| levenshtein(&name, other)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_options_are_suggested() {
        for (written, option) in [
            ("wieght", "weight"),
            ("memory_budgte", "memory-budget"),
            ("memory-limit", "memory-budget"),
            ("port", "listen-resp"),
            ("PASS", "password"),
            ("PASSWORD_FILE", "password"),
            ("LOG_LEVEL", "log"),
            ("HOME", "data"),
            ("max-client", "max-clients"),
            ("user", "users"),
            ("database", "databases"),
        ] {
            assert_eq!(nearest_option(written), option, "{written}");
        }
    }
}
