//! The sources of options: a file, the environment, and flags. Later sources override earlier ones.

use super::options::{OPTIONS, OptionInfo, OptionValue};
use super::suggest::{MOST_TYPING_ERRORS, nearest, nearest_option, plain};
use super::{Config, UserConfig, keyspaces, value};
use std::path::{Path, PathBuf};
use strsim::levenshtein;

/// The sources of a server's options. The file can change while the server runs.
pub(crate) struct Sources {
    pub(crate) file: Option<PathBuf>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) flags: Vec<(String, String)>,
}

impl Sources {
    /// Builds the configuration from the sources as they are now.
    ///
    /// # Errors
    /// Returns a message that describes the first mistake in the options.
    pub(crate) fn load(&self) -> Result<Config, String> {
        self.load_onto(Config::default(), |_| true)
    }

    /// Gives `running` the password and the users that the sources have now. A mistake elsewhere in the file
    /// must not keep a revoked password valid.
    pub(crate) fn load_access(&self, running: &Config) -> Result<Config, String> {
        let without = Config { password: None, users: Vec::new(), ..running.clone() };
        self.load_onto(without, |name| ["password", "users"].contains(&name))
    }

    /// Takes only the options of the file that are `wanted`.
    fn load_onto(&self, mut config: Config, wanted: fn(&str) -> bool) -> Result<Config, String> {
        if let Some(path) = &self.file {
            add_file(&mut config, &path.display().to_string(), &read(path)?, wanted)?;
        }
        let mut unknown = Vec::new();
        for (name, text) in self.environment.iter().cloned() {
            let origin = format!("from the environment variable {name}");
            match OPTIONS.iter().find(|option| option.variable() == name) {
                Some(option) => set(&mut config, option, OptionValue::Text(text), &origin)?,
                None if is_meant_for_us(&name, &text) => unknown.push(name),
                None => {}
            }
        }
        for (name, text) in self.flags.iter().cloned() {
            let origin = format!("from the flag --{name}");
            set(&mut config, find(&name, &origin)?, OptionValue::Text(text), &origin)?;
        }
        refuse_unknown_secrets(&config, &unknown)?;
        refuse_unknown_safeguards(&unknown)?;
        config.unknown_variables = unknown.iter().map(|name| no_option(name)).collect();
        config.check()?;
        Ok(config)
    }
}

/// Reads a text file. Some editors save it with a byte-order mark, or in UTF-16.
fn read(path: &Path) -> Result<String, String> {
    let shown = path.display();
    let resolved = path.to_str().map_or_else(|| Ok(path.into()), |text| value::path(text).map(PathBuf::from));
    let bytes = std::fs::read(resolved?)
        .map_err(|e| format!("cannot read the configuration {shown}: {e}; check the path"))?;
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(&bytes);
    // UTF-16 without a byte order mark, and UTF-32, decode without an error, but with many zeros.
    if has_errors || text.contains('\0') {
        let before = text.split([char::REPLACEMENT_CHARACTER, '\0']).next().unwrap_or_default();
        let line = 1 + before.matches('\n').count();
        let encoding = encoding.name();
        return Err(format!(
            "line {line} of the configuration {shown} is not {encoding}; save the file as UTF-8"
        ));
    }
    Ok(text.into_owned())
}

/// `origin` says where the option was set, such as "from the flag --data".
fn set(config: &mut Config, option: &OptionInfo, value: OptionValue, origin: &str) -> Result<(), String> {
    config.given.insert(option.name);
    let wrong = |why| format!("the option `{}` {origin} is wrong: {why}", option.name);
    let value = match (option.kind, value) {
        ("directory" | "file", OptionValue::Text(text)) => {
            OptionValue::Text(value::path(&text).map_err(wrong)?)
        }
        (_, other) => other,
    };
    (option.set)(config, &value).map_err(wrong)
}

fn find(name: &str, origin: &str) -> Result<&'static OptionInfo, String> {
    OPTIONS.iter().find(|option| option.name == plain(name)).ok_or_else(|| {
        let nearest = nearest_option(name);
        format!("there is no option `{name}`, {origin}; did you mean `{nearest}`?")
    })
}

fn add_file(config: &mut Config, path: &str, text: &str, wanted: fn(&str) -> bool) -> Result<(), String> {
    let origin = format!("from the file {path}");
    let table: toml::Table = text.parse().map_err(|e: toml::de::Error| {
        let line =
            e.span().map_or(1, |span| text.get(..span.start).map_or(1, |t| t.matches('\n').count() + 1));
        let what = e.message().lines().collect::<Vec<_>>().join(", ");
        format!("line {line} of the configuration {path} is not TOML: {what}; texts and units need quotes")
    })?;
    for (name, value) in table.iter().filter(|(name, _)| wanted(&plain(name))) {
        if name == "users" {
            config.users = users(value).map_err(|why| format!("`users` {origin} is wrong: {why}"))?;
            continue;
        }
        if name == "keyspaces" {
            config.keyspaces = keyspaces::read(value, &origin)?;
            continue;
        }
        if value.is_table() && OPTIONS.iter().all(|option| option.name != plain(name)) {
            return Err(format!(
                "there is no section `{name}`, {origin}; put options at the top of the file, without sections"
            ));
        }
        let option = find(name, &origin)?;
        if option.name != name && table.contains_key(option.name) {
            return Err(format!("the option `{}` is set twice, {origin}; keep one", option.name));
        }
        let choice = choice(value)
            .ok_or_else(|| format!("the option `{name}` {origin} takes a value, not a table"))?;
        set(config, option, choice, &origin)?;
    }
    Ok(())
}

fn scalar(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        // With its point: whoever writes `10.000` for a count does not mean ten.
        toml::Value::Float(number) => Some(format!("{number:?}")),
        toml::Value::Boolean(yes) => Some(yes.to_string()),
        _ => None,
    }
}

fn choice(value: &toml::Value) -> Option<OptionValue> {
    match value {
        toml::Value::Array(list) => list.iter().map(scalar).collect::<Option<_>>().map(OptionValue::List),
        other => scalar(other).map(OptionValue::Text),
    }
}

/// The keys of a table `[[users]]`.
const USER_KEYS: [&str; 6] = ["name", "password", "keyspaces", "channels", "read-only", "scripts"];

fn users(value: &toml::Value) -> Result<Vec<UserConfig>, String> {
    const SHAPE: &str = "write a table `[[users]]` for each user";
    value.as_array().ok_or(SHAPE)?.iter().map(|entry| user(entry.as_table().ok_or(SHAPE)?)).collect()
}

fn user(table: &toml::Table) -> Result<UserConfig, String> {
    if let Some(unknown) = table.keys().find(|key| !USER_KEYS.contains(&plain(key).as_str())) {
        if OPTIONS.iter().any(|option| option.name == plain(unknown)) {
            return Err(format!(
                "`{unknown}` is an option of the server, and not of a user; move it before the first `[[users]]`"
            ));
        }
        let nearest = nearest(unknown, USER_KEYS.into_iter());
        return Err(format!("a user has no `{unknown}`; did you mean `{nearest}`?"));
    }
    let text = |key: &str| match table.get(key) {
        Some(toml::Value::String(text)) if !text.is_empty() => Ok(text.clone()),
        None | Some(toml::Value::String(_)) => Err(format!("each user needs a `{key}`")),
        Some(_) => Err(format!("the `{key}` of a user is a text; write it in quotes")),
    };
    let list =
        |name: &str| match table.iter().find(|(key, _)| plain(key) == name).map(|(_, list)| choice(list)) {
            None => Ok(None),
            Some(Some(OptionValue::List(list))) => Ok(Some(list)),
            Some(_) => Err(format!("`{name}` is a list of names")),
        };
    let (keyspaces, channels) = (list("keyspaces")?, list("channels")?);
    let flag = |name: &str, default: bool| {
        let Some((_, yes)) = table.iter().find(|(key, _)| plain(key) == name) else { return Ok(default) };
        scalar(yes).and_then(|text| value::boolean(&text).ok()).ok_or(format!("`{name}` is true or false"))
    };
    let (name, password) = (text("name")?, text("password")?);
    let (read_only, scripts) = (flag("read-only", false)?, flag("scripts", true)?);
    Ok(UserConfig { name, password, keyspaces, channels, read_only, scripts })
}

/// Whether an unknown variable was probably meant as an option. Kubernetes sets variables of its own for a
/// service called `esker`, such as `ESKER_SERVICE_HOST` and `ESKER_PORT_6379_TCP`. `ESKER_USER` is for
/// `esker cluster`.
fn is_meant_for_us(name: &str, text: &str) -> bool {
    name.strip_prefix("ESKER_").is_some_and(|rest| {
        let is_of_service = rest.starts_with("SERVICE_") || rest.starts_with("PORT_");
        !(is_of_service || rest == "USER" || rest == "PORT" && text.contains("://"))
    })
}

/// The warning about an unknown variable.
fn no_option(name: &str) -> String {
    let rest = name.trim_start_matches("ESKER_");
    if rest == "CONFIG" {
        return format!(
            "the environment variable {name} has no effect; name the file with the flag --config"
        );
    }
    let option = nearest_option(rest);
    let nearest = OPTIONS.iter().find(|known| known.name == option).map(OptionInfo::variable);
    let advice = nearest
        .map_or_else(|| "users are defined in the file".to_owned(), |near| format!("the nearest is {near}"));
    format!("the environment variable {name} has no effect, because there is no such option; {advice}")
}

/// Words in the names of variables that are probably meant to restrict access.
const SECRETS: [&str; 6] = ["PASS", "PWD", "SECRET", "AUTH", "TOKEN", "USERS"];

/// Returns an error if the server has no password, but an unknown variable such as `ESKER_PASS` was probably
/// meant to set one.
fn refuse_unknown_secrets(config: &Config, unknown: &[String]) -> Result<(), String> {
    let is_open = config.password.is_none() && config.users.is_empty();
    let is_secret = |name: &&String| {
        SECRETS.iter().any(|word| name.contains(word))
            || levenshtein(name, "ESKER_PASSWORD") <= MOST_TYPING_ERRORS
    };
    match unknown.iter().find(is_secret) {
        Some(name) if is_open => Err(format!(
            "there is no option for the environment variable {name}, and without `password` everybody may connect; did you mean ESKER_PASSWORD?"
        )),
        _ => Ok(()),
    }
}

/// Returns an error if an unknown variable was probably meant to keep data safe.
fn refuse_unknown_safeguards(unknown: &[String]) -> Result<(), String> {
    let is_safeguard = |name: &&String| ["BACKUP", "TLS", "CONFIG"].iter().any(|word| name.contains(word));
    unknown.iter().find(is_safeguard).map_or(Ok(()), |name| Err(no_option(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn with(file: &str, environment: &[(&str, &str)], flags: &[(&str, &str)]) -> Result<Config, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("esker.toml");
        std::fs::write(&path, file).unwrap();
        let own = |list: &[(&str, &str)]| -> Vec<(String, String)> {
            list.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect()
        };
        let flags = own(&[flags, &[("data", "d")]].concat());
        Sources { file: Some(path), environment: own(environment), flags }.load()
    }

    #[test]
    fn later_sources_win() {
        let file = "weight = 2\nmax-clients = 10\nlevel = 'one'\ndatabases = ['a', 'b']\nrequest-timeout = '250ms'\n";
        let environment =
            [("ESKER_WEIGHT", "3"), ("ESKER_MAX_CLIENTS", "20"), ("ESKER_SEED", "7"), ("PATH", "x")];
        let config = with(file, &environment, &[("weight", "4"), ("join", "h:1, h:2")]).unwrap();
        assert_eq!((config.weight, config.max_clients, config.replicas), (4, 20, 3));
        assert_eq!(config.databases, ["a", "b"]);
        assert_eq!(config.join, ["h:1", "h:2"]);
        assert_eq!(config.request_timeout, Duration::from_millis(250));
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (file, environment, flags, words) in [
            ("wieght = 2", &[][..], &[][..], &["no option `wieght`", "esker.toml", "`weight`"][..]),
            ("", &[("ESKER_PASS", "x")], &[], &["ESKER_PASS,", "everybody", "ESKER_PASSWORD?"]),
            ("", &[("ESKER_PASSWORD_FILE", "x")], &[], &["did you mean ESKER_PASSWORD?"]),
            ("", &[("ESKER_PASWORD", "x")], &[], &["did you mean ESKER_PASSWORD?"]),
            ("", &[("ESKER_BACKUP_DIR", "x")], &[], &["the nearest is ESKER_BACKUP_TO"]),
            ("", &[("ESKER_BACKUP", "x")], &[], &["the nearest is ESKER_BACKUP_TO"]),
            ("", &[("ESKER_PASSWORD", "")], &[], &["ESKER_PASSWORD", "is empty"]),
            ("", &[("ESKER_KEY_FILE", "")], &[], &["ESKER_KEY_FILE", "is empty"]),
            ("", &[], &[("backup-to", "")], &["--backup-to", "is empty"]),
            ("backup-keep = '6m'", &[], &[], &["`backup-keep`", "not clear"]),
            ("maxmemory = '1gb'", &[], &[], &["loses all", "`durability`", "`memory-budget`"]),
            ("maxmemory = '1gb'", &[], &[("maxmemory-policy", "volatile-ttl")], &["loses all"]),
            (
                "maxmemory = '1gb'\nmaxmemory-policy = 'allkeys-lru'",
                &[],
                &[("durability", "synced")],
                &["loses all"],
            ),
            ("durability = 'none'", &[], &[], &["`maxmemory`"]),
            ("memory = '1gb'", &[], &[], &["`memory-budget`"]),
            ("port = 6379", &[], &[], &["`listen-resp`"]),
            ("[server]\nweight = 1", &[], &[], &["no section `server`", "top of the file"]),
            ("weight = 1\nWeight = 2", &[], &[], &["twice"]),
            ("weight = 0", &[], &[], &["`weight` from the file", "1 to 1000"]),
            ("", &[("ESKER_LISTEN_RESP", "6379")], &[], &["ESKER_LISTEN_RESP", "HOST:PORT"]),
            ("", &[], &[("durability", "maybe")], &["the flag --durability", "synced, buffered"]),
            ("weight = [", &[], &[], &["line 1", "not TOML"]),
            ("memory-budget = 1.5GB", &[], &[], &["line 1", "quotes"]),
            ("max-clients = 10.000", &[], &[], &["`max-clients`", "not a number"]),
            ("", &[], &[("client-write-timeout", "0")], &["from 1 ms"]),
            ("[weight]\na = 1", &[], &[], &["takes a value"]),
            ("weight = ['a']", &[], &[], &["one value is wanted"]),
            ("listen-http = '127.0.0.1:6379'", &[], &[], &["`listen-resp` and `listen-http`"]),
            ("databases = ['a', 'a']", &[], &[], &["twice"]),
            ("databases = []", &[], &[], &["empty"]),
            ("max-pair-bytes = '32MiB'", &[], &[], &["`max-request-bytes`", "raise"]),
            ("[[users]]\nname = 'a'", &[], &[], &["`password`"]),
            ("[[users]]\nname = 'a'\npasword = 'x'", &[], &[], &["`pasword`", "`password`"]),
            ("[[users]]\nname = 'a'\npassword = 'x'\nkeyspaces = ['z']", &[], &[], &["`z`", "databases"]),
            ("[[users]]\nname = 'a'\npassword = 12345", &[], &[], &["`password`", "in quotes"]),
            (
                "[[users]]\nname = 'a'\npassword = 'x'\nmax-clients = 1",
                &[],
                &[],
                &["before the first `[[users]]`"],
            ),
            ("password = 'p'\n[[users]]\nname = 'default'\npassword = 'x'", &[], &[], &["one place"]),
        ] {
            let sentence = with(file, environment, flags).unwrap_err();
            for word in words {
                assert!(sentence.contains(word), "{file}: {sentence}");
            }
            assert!(!sentence.contains('\n'), "{sentence}");
        }
    }

    #[test]
    fn other_spellings_of_names_and_values_are_accepted() {
        let file = "max_clients = '10k'\nMemory-Budget = '64 MB'\n\n[[users]]\nname = 'a'\npassword = 'x'\nread_only = 'yes'\n";
        let config = with(file, &[("ESKER_REQUEST_TIMEOUT", "0.5s")], &[]).unwrap();
        assert_eq!((config.max_clients, config.memory_budget), (10_000, 64_000_000));
        assert_eq!(config.request_timeout, Duration::from_millis(500));
        assert!(config.users[0].read_only);
        let data = [("data".to_owned(), "~/x".to_owned())];
        let config = Sources { file: None, environment: Vec::new(), flags: data.into() }.load().unwrap();
        assert_eq!(config.data, std::env::home_dir().unwrap().join("x"));
    }

    #[test]
    fn files_with_a_byte_order_mark_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("esker.toml");
        let text = "data = \"d\"\r\ndc = \"z\u{fc}rich\"\r\n";
        let utf16 = |order: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(order).collect()
        };
        let sources = Sources { file: Some(path.clone()), environment: Vec::new(), flags: Vec::new() };
        let marked = format!("\u{feff}{text}").into_bytes();
        for bytes in [text.into(), marked, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            std::fs::write(&path, bytes).unwrap();
            let config = sources.load().unwrap();
            assert_eq!(config.dc, "z\u{fc}rich");
        }
        std::fs::write(&path, b"data = \"d\"\ndc = \"z\xfcrich\"\n").unwrap();
        let sentence = sources.load().unwrap_err();
        assert!(sentence.contains("line 2 of") && sentence.contains("UTF-8"), "{sentence}");
        std::fs::write(&path, b"d\0c\0=\0'\0a\0'\0").unwrap();
        let sentence = sources.load().unwrap_err();
        assert!(sentence.contains("save the file as UTF-8"), "{sentence}");
    }

    #[test]
    fn unknown_variables_give_warnings() {
        let environment = [
            ("ESKER_HOME", "/opt/esker"),
            ("ESKER_WEIGTH", "2"),
            ("ESKER_PASS", "known to somebody else"),
            ("ESKER_PORT", "tcp://10.0.0.1:6379"),
            ("ESKER_SERVICE_HOST", "10.0.0.1"),
            ("ESKER_PORT_6379_TCP_ADDR", "10.0.0.1"),
            ("ESKER_USER", "ada:secret"),
            ("EDITOR", "vi"),
        ];
        let unknown = with("password = 'p'", &environment, &[]).unwrap().unknown_variables;
        assert_eq!(unknown.len(), 3, "{unknown:?}");
        for (sentence, words) in unknown.iter().zip(["ESKER_DATA", "ESKER_WEIGHT", "ESKER_PASSWORD"]) {
            assert!(sentence.contains("has no effect") && sentence.ends_with(words), "{sentence}");
        }
    }

    #[test]
    fn unknown_variables_for_safeguards_are_refused() {
        for (name, advice) in [("ESKER_CONFIG", "--config"), ("ESKER_BACKUP_KEPP", "ESKER_BACKUP_KEEP")] {
            assert!(
                with("backup-to = 'b'", &[(name, "30d")], &[]).is_err_and(|why| why.ends_with(advice)),
                "{name}"
            );
        }
    }

    #[test]
    fn a_mistake_in_another_option_keeps_no_old_password() {
        let dir = tempfile::tempdir().unwrap();
        let sources =
            Sources { file: Some(dir.path().join("esker.toml")), environment: Vec::new(), flags: Vec::new() };
        std::fs::write(dir.path().join("esker.toml"), "password = 'new'\nwieght = 2").unwrap();
        let running = with("password = 'old'", &[], &[]).unwrap();
        assert_eq!(
            sources.load_access(&running).unwrap().password,
            with("password = 'new'", &[], &[]).unwrap().password
        );
    }

    #[test]
    fn every_option_accepts_its_own_output() {
        let defaults = Config { data: "d".into(), ..Config::default() };
        for option in OPTIONS {
            let shown = (option.show)(&defaults);
            if shown.is_empty() {
                continue;
            }
            let mut config = Config::default();
            (option.set)(&mut config, &OptionValue::Text(shown.clone())).unwrap();
            assert_eq!((option.show)(&config), shown, "{}", option.name);
        }
    }
}
