//! Generates `docs/server/configuration.md` from the table of options.

use crate::config::{Config, OPTIONS, keyspaces};

const HEAD: &str = "# Configuration\n\n\
    Set each option of `esker serve` as a flag (`--listen-resp`), an environment variable (`ESKER_LISTEN_RESP`), or a key in a TOML\n\
    file (`--config FILE`). Flags override the environment, which overrides the file. If an option is wrong, the node says why and\n\
    exits with status 2.\n\n\
    | value | how to write it |\n\
    |---|---|\n\
    | size | bytes, or with a unit: `64MiB` and `64M` count in 1024s, `64MB` in 1000s |\n\
    | time | seconds, or with units: `500ms`, `0.5s`, `5min`, `1m30s` |\n\
    | number | `20000`, `20_000` or `20k` |\n\
    | directory, file | a path; `~` at its beginning is the home directory |\n\
    | list | an array in the file, separated by commas elsewhere |\n\n\
    Case matters only in names, paths and passwords.\n\n\
    <!-- Made from src/server/config/options.rs by `ESKER_WRITE_REFERENCE=1 cargo test -p esker-server reference`. -->\n\n\
    | option | takes | default | what it is for |\n\
    |---|---|---|---|\n";

const USERS: &str = "\n\
    ## Users\n\n\
    Users are defined only in the file, as tables `[[users]]`. Clients log in with `AUTH name password` or\n\
    `HELLO 3 AUTH name password`. If there are users and no option `password`, only they can log in.\n\n\
    If you change `users` or `password` in the file, the server applies it within seconds, also to clients that are connected. A\n\
    file without any password is applied only by a restart.\n\n\
    A user with `keyspaces`, `channels` or `read-only = true` is restricted. Such a user can log in over RESP, and look up keys in\n\
    the console. gRPC refuses every call of such a user with `PERMISSION_DENIED`. A call without a valid name and password in the\n\
    header `authorization: Basic …` gets `UNAUTHENTICATED`.\n\n\
    | key | takes | what it is for |\n\
    |---|---|---|\n\
    | `name` | name | The user's name. Required. |\n\
    | `password` | text | The user's password. Required. |\n\
    | `keyspaces` | list of names | The keyspaces that the user may use. Default: all. |\n\
    | `channels` | list of patterns | The [channels](events.md#publish-and-subscribe) that the user may use, such as `jobs.*`. Default: none if the user is restricted, and otherwise all. |\n\
    | `read-only` | true or false | Whether commands that write are refused. Default: `false`. |\n\
    | `scripts` | true or false | Whether the user may use [scripts](redis.md#scripts). Default: `true`. The server's option `scripts = false` holds for every user. |\n\n\
    ```toml\n\
    data = \"/var/lib/esker\"\n\
    listen-resp = \"0.0.0.0:6379\"\n\
    databases = [\"default\", \"sessions\"]\n\n\
    [[users]]\n\
    name = \"reports\"\n\
    password = \"a long secret\"\n\
    keyspaces = [\"sessions\"]\n\
    read-only = true\n\
    ```\n";

fn reference() -> String {
    let mut text = HEAD.to_owned();
    let defaults = Config::default();
    for option in OPTIONS {
        let default = match (option.name, (option.show)(&defaults)) {
            ("threads", _) => "one less than processors".to_owned(),
            ("memory-budget", _) => {
                "a sixteenth of the memory, from 256MiB to 1GiB; a quarter if the memory is below 1GiB"
                    .to_owned()
            }
            ("client-memory", _) => "an eighth of the memory, at least 32MiB".to_owned(),
            (_, shown) if shown.is_empty() => String::new(),
            (_, shown) => format!("`{shown}`"),
        };
        text += &format!("| `{}` | {} | {default} | {} |\n", option.name, option.kind, option.what);
    }
    text + USERS + keyspaces::REFERENCE
}

#[test]
fn the_reference_matches_the_options() {
    // A symbolic link, so that the package has the page too.
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("config/reference.md");
    if std::env::var_os("ESKER_WRITE_REFERENCE").is_some() {
        std::fs::write(&path, reference()).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap();
    assert!(
        written == reference(),
        "docs/server/configuration.md is not what the table says; write it anew as it describes"
    );
}
