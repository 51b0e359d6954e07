//! Arrows go down: a module imports only from modules on lower floors of its folder.

use crate::{imports, is_test_file, production, sources};

/// Folders with their floors, lowest first. The modules of one floor do not know each other. `mod` stands for what the folder's
/// `mod.rs` or `lib.rs` defines itself; it is on top unless it is listed. Tests may import anything.
const FLOORS: &[(&str, &str)] = &[];

/// The module of `folder` that a file belongs to.
fn room<'a>(file: &'a str, folder: &str) -> Option<&'a str> {
    let name = file.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()?.trim_end_matches(".rs");
    Some(if ["lib", "main"].contains(&name) { "mod" } else { name })
}

/// The path of a file's or folder's module, from the root of its crate, which is `src/NAME`.
fn module(path: &str) -> Vec<&str> {
    let parts = path.trim_end_matches(".rs").split('/').skip(2);
    parts.filter(|part| !["mod", "lib", "main"].contains(part)).collect()
}

#[test]
fn modules_import_only_from_lower_floors() {
    let sources = sources();
    let mut wrong = Vec::new();
    for (folder, floors) in FLOORS {
        let floor = |room: &str| {
            let listed =
                floors.split('<').position(|floor| floor.split_whitespace().any(|name| name == room));
            listed.or((room == "mod").then_some(usize::MAX))
        };
        let is_door =
            |name: &str| name.strip_prefix(folder).is_some_and(|rest| ["/mod.rs", "/lib.rs"].contains(&rest));
        let (_, door) = sources.iter().find(|(name, _)| is_door(name)).expect(folder);
        for (name, text) in &sources {
            let Some(own) = room(name, folder).filter(|own| *own != "examples" && !is_test_file(name)) else {
                continue;
            };
            let Some(own_floor) = floor(own) else {
                wrong.push(format!("{name}: give `{own}` a floor in this test"));
                continue;
            };
            let inside = module(folder);
            for path in imports::paths(production(text), &module(name)) {
                let Some(named) = path.get(inside.len()).filter(|_| path[..inside.len()] == inside) else {
                    continue;
                };
                let is_module = door.contains(&format!("mod {named};"));
                let other = is_module.then(|| named.clone()).or_else(|| imports::origin(door, named));
                let other = other.as_deref().unwrap_or("mod");
                if other != own && floor(other).is_some_and(|floor| floor >= own_floor) {
                    wrong.push(format!("{name}: `{own}` must not import `{other}` ({})", path.join("::")));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
