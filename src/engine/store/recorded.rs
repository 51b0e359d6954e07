//! The options that a keyspace is opened with: those that the program gives, combined with those that the
//! MANIFEST records.
//!
//! ```text
//!   built-in default  <  what the defaults of some opening chose  <  what was chosen for this keyspace
//!                           record.inherited                             record.own
//! ```
//!
//! For each option, the rightmost source that sets it wins. A program either gives a keyspace options of its
//! own or leaves it to the defaults (see [`crate::Builder::keyspace_defaults`]). In the first case, the
//! options are merged into `record.own`, and `record.inherited` is cleared. In the second case, the defaults
//! replace all of `record.inherited`, unless they set no option. So a program that gives no options, such as
//! the command line, uses those of the previous program.
//!
//! A program gives a keyspace the same options in every run:
//! - A new keyspace goes through the same steps as one that is opened.
//! - What the program sets by a call wins over its builder. `record.overruled` keeps the builder's value, and
//!   later openings skip that value. Otherwise it would apply until the call is repeated, and could delete
//!   data meanwhile.
//! - A default that conflicts with the keyspace's own options is left out.

use super::settings::{Settings, check_formats};
use crate::error::{Error, Result};
use crate::manifest::KeyspaceRecord;
use crate::operator;
use crate::options::{ByLevel, Chosen, CompactionStrategy, KeyspaceOptions};
use crate::tables::FormatRegistry;
use esker_table::FormatId;

/// Returns the MANIFEST record for a new keyspace with this `name` and `options`.
fn record_of(name: &str, options: &KeyspaceOptions) -> KeyspaceRecord {
    KeyspaceRecord {
        name: name.to_owned(),
        log: options.log,
        filter: options.filter.as_ref().map(|h| h.name().to_owned()),
        fold: options.fold.as_ref().map(|h| h.name().to_owned()),
        collector: options.collector.as_ref().map(|h| h.name().to_owned()),
        merge_operator: options.merge_operator.as_ref().map(|h| h.name().to_owned()),
        kind: options.kind.clone(),
        own: options.chosen().clone(),
        ..KeyspaceRecord::default()
    }
}

/// Adds the flags of a keyspace that this release creates.
fn created(registry: &FormatRegistry, record: KeyspaceRecord) -> KeyspaceRecord {
    let prefers_dict = registry.has_own_dict();
    KeyspaceRecord { prefers_dict, notes_overruled: !prefers_dict, ..record }
}

/// What a builder specifies for one keyspace.
enum Given {
    /// Options that were given specifically for this keyspace.
    Own(KeyspaceOptions),
    /// The builder's defaults.
    Defaults(KeyspaceOptions),
}

impl Given {
    /// Returns the options that `settings` give the keyspace `name`. `record` is `None` for a new store's
    /// default keyspace. If options from `keyspace_options_by` specify a kind, they apply only to a keyspace
    /// of that kind, because another program may use similar keyspace names.
    fn by(
        settings: &Settings,
        registry: &FormatRegistry,
        name: &str,
        record: Option<&KeyspaceRecord>,
    ) -> Result<Given> {
        if let Some(own) = settings.keyspace_options.get(name) {
            return Ok(Given::Own(own.clone()));
        }
        let is_meant = |options: &KeyspaceOptions| {
            options.kind.is_empty() || record.is_none_or(|record| record.kind == options.kind)
        };
        match settings.keyspace_options_by.as_ref().and_then(|by| by(name)).filter(is_meant) {
            // Options from `keyspace_options_by` are validated only here. `Builder::check` has validated all
            // others.
            Some(chosen) => {
                chosen.check().and_then(|()| check_formats(registry, &chosen)).map(|()| Given::Own(chosen))
            }
            None if settings.keyspace_defaults.merge_operator.is_some() => {
                let what = "a merge operator stays with a keyspace for good; give it to `Builder::keyspace_options` for one keyspace";
                Err(Error::invalid("keyspace_defaults", what))
            }
            None => {
                let mut defaults = settings.keyspace_defaults.clone();
                if let Some(record) = record {
                    remove_conflicts(&mut defaults, record);
                }
                Ok(Given::Defaults(defaults))
            }
        }
    }
}

/// Whether `settings` give this keyspace [`KeyspaceOptions::keep_unreadable`].
pub(super) fn keeps_unreadable(
    settings: &Settings,
    registry: &FormatRegistry,
    record: &KeyspaceRecord,
) -> bool {
    let given = Given::by(settings, registry, &record.name, Some(record));
    given.is_ok_and(|(Given::Own(options) | Given::Defaults(options))| options.keep_unreadable)
}

/// Removes the defaults that [`KeyspaceOptions::check`] would refuse beside the options of this keyspace.
fn remove_conflicts(defaults: &mut KeyspaceOptions, record: &KeyspaceRecord) {
    if record.fold.is_some() && defaults.ttl.is_some() {
        *defaults = defaults.clone().no_ttl();
    }
    defaults.values.fold.take_if(|_| record.merge_operator.is_some() || record.own.ttl.flatten().is_some());
    defaults.values.collector.take_if(|_| record.merge_operator.is_some());
}

/// Adds `chosen` to the keyspace's own options, and notes which of the builder's options `by_name` are
/// overruled then.
fn choose(record: &mut KeyspaceRecord, chosen: Chosen, by_name: &Chosen) {
    record.own = chosen.over(&record.own);
    record.overruled = by_name.clone().over(&record.overruled).without(&record.own);
}

/// The record of a new store's default keyspace.
pub(super) fn first(settings: &Settings, registry: &FormatRegistry, name: &str) -> Result<KeyspaceRecord> {
    let record = match Given::by(settings, registry, name, None)? {
        Given::Own(options) => record_of(name, &options),
        Given::Defaults(options) => {
            let record = record_of(name, &options);
            KeyspaceRecord { own: Chosen::default(), inherited: record.own, ..record }
        }
    };
    Ok(created(registry, record))
}

/// Returns the MANIFEST record and the effective options for a new keyspace that is created with `options`.
/// `settings` fill in what they do not set.
///
/// # Errors
/// `Invalid` if the options do not go together with those in `settings`.
pub(crate) fn create(
    settings: &Settings,
    registry: &FormatRegistry,
    name: &str,
    options: &KeyspaceOptions,
) -> Result<(KeyspaceRecord, KeyspaceOptions)> {
    let mut record = created(registry, record_of(name, options));
    let mut given = Given::by(settings, registry, name, Some(&record))?;
    let (Given::Own(hooks) | Given::Defaults(hooks)) = &mut given;
    hooks.values.filter = options.filter.clone().or(hooks.values.filter.take());
    hooks.values.fold = options.fold.clone().or(hooks.values.fold.take());
    hooks.values.collector = options.collector.clone().or(hooks.values.collector.take());
    hooks.values.merge_operator = options.merge_operator.clone().or(hooks.values.merge_operator.take());
    hooks.values.fifo_tables = options.fifo_tables.or(hooks.fifo_tables);
    hooks.values.keep_unreadable |= options.keep_unreadable;
    if let Given::Own(by_name) = &given {
        let by_name = by_name.chosen().clone();
        choose(&mut record, options.chosen().clone().over(&by_name), &by_name);
    }
    apply(settings, registry, &record, given)
}

/// Returns the defaults that the store was last opened with, as far as its keyspaces tell.
pub(super) fn last_defaults<'a>(records: impl Iterator<Item = &'a KeyspaceRecord>) -> Chosen {
    records.map(|record| &record.inherited).find(|chosen| !chosen.is_empty()).cloned().unwrap_or_default()
}

/// Applies the options in `settings` to an existing keyspace. `last` are the store's [`last_defaults`].
/// Returns the updated MANIFEST record and the effective options.
///
/// # Errors
/// `Invalid` if the store is opened for writing and the keyspace cannot be written with these options, or if
/// options from `keyspace_options_by` are not valid.
pub(super) fn reopen(
    settings: &Settings,
    registry: &FormatRegistry,
    recorded: &KeyspaceRecord,
    last: &Chosen,
) -> Result<(KeyspaceRecord, KeyspaceOptions)> {
    if recorded.prefers_dict && registry.is_added(FormatId::DICT) {
        let what = format!(
            "keyspace `{}` uses the number {} for the built-in format `dict`; give your format a number above 1000",
            recorded.name,
            FormatId::DICT
        );
        return Err(Error::invalid("table_format", what));
    }
    let mut given = Given::by(settings, registry, &recorded.name, Some(recorded))?;
    if let Given::Own(own) = &mut given {
        // A keyspace cannot be written without the fold and the collector that it took from the defaults when
        // it was created.
        let (defaults, names) = (&settings.keyspace_defaults, record_of("", &settings.keyspace_defaults));
        own.values.fold =
            own.values.fold.take().or(defaults.fold.clone().filter(|_| names.fold == recorded.fold));
        let collector = defaults.collector.clone().filter(|_| names.collector == recorded.collector);
        own.values.collector = own.values.collector.take().or(collector);
    }
    let mut record = KeyspaceRecord { keeps_ages: false, ..recorded.clone() };
    if let Given::Own(by_name) = &given
        && !recorded.prefers_dict
        && !recorded.notes_overruled
    {
        // Release 0.1.1 did not record what a call had set. So a wider limit counts as set by one.
        record.overruled = recorded.narrower_among(by_name.chosen()).over(&recorded.overruled);
        record.notes_overruled = true;
    }
    if !settings.keep_changed_options {
        record.overruled = Chosen::default();
    }
    // The keyspace got its data without the defaults that the store had at the time. As long as the program
    // does not change them, it has not asked for this data to be deleted. So the keyspace keeps what it has,
    // as an option of its own.
    if let Given::Defaults(defaults) = &given
        && recorded.inherited.is_empty()
    {
        if defaults.ttl.is_some() && last.ttl == Some(defaults.ttl) {
            record.own.ttl.get_or_insert(None);
        }
        if matches!(defaults.compaction, CompactionStrategy::Fifo { .. })
            && last.compaction == Some(defaults.compaction)
        {
            record.own.compaction.get_or_insert_default();
        }
    }
    apply(settings, registry, &record, given)
}

/// Refuses a new name under which the next opening would give the keyspace other options or hooks. Those
/// could delete its data, or keep the store from opening.
pub(crate) fn check_new_name(
    settings: &Settings,
    registry: &FormatRegistry,
    recorded: &KeyspaceRecord,
    name: &str,
) -> Result<()> {
    let opened_as = |name: &str| {
        let record = KeyspaceRecord { name: name.to_owned(), ..recorded.clone() };
        reopen(settings, registry, &record, &Chosen::default())
            .ok()
            .map(|(_, options)| record_of("", &options))
    };
    if opened_as(&recorded.name) == opened_as(name) {
        return Ok(());
    }
    let what = format!(
        "the builder gives `{name}` other options than `{}`; give both names the same",
        recorded.name
    );
    Err(Error::invalid("keyspace_options", what))
}

/// Applies what `settings` give a keyspace to its record.
fn apply(
    settings: &Settings,
    registry: &FormatRegistry,
    recorded: &KeyspaceRecord,
    given: Given,
) -> Result<(KeyspaceRecord, KeyspaceOptions)> {
    let mut record = recorded.clone();
    let given = match given {
        Given::Own(mut given) => {
            given.by_name = given.chosen().clone();
            choose(&mut record, given.by_name.clone().without(&recorded.overruled), &given.by_name);
            record.inherited = Chosen::default();
            given
        }
        Given::Defaults(mut given) => {
            given.by_name = Chosen::default();
            let chosen = given.chosen().clone();
            if !chosen.is_empty() {
                record.inherited = chosen;
            }
            given
        }
    };
    check_operator(recorded, &given)?;
    name_hooks(&mut record, &given);
    let mut options = in_force(registry, &record, &given);
    // In memory, dead values would cost more than copying the live ones does.
    options.keeps_values_inside = settings.is_in_memory;
    if !settings.read_only {
        check_hooks(recorded, &given)?;
        check_writable(registry, &record.name, &options)?;
    }
    Ok((record, options))
}

/// Applies the options in `given` to an open keyspace. Returns the updated MANIFEST record and the effective
/// options.
///
/// # Errors
/// `Invalid` if one of the given options cannot change while the keyspace is open, or if the resulting
/// options are not valid.
pub(crate) fn change(
    registry: &FormatRegistry,
    recorded: &KeyspaceRecord,
    current: &KeyspaceOptions,
    given: &KeyspaceOptions,
) -> Result<(KeyspaceRecord, KeyspaceOptions)> {
    let fixed = |option: &'static str, is: &str| {
        let name = &recorded.name;
        Err(Error::invalid(option, format!("keyspace `{name}` is open, and was created {is}; leave it so")))
    };
    if given.chosen_log.is_some_and(|log| log != recorded.log) {
        return fixed("log", if recorded.log { "with a log" } else { "without a log" });
    }
    if !given.kind.is_empty() && given.kind != recorded.kind {
        return fixed("kind", &format!("with the kind `{}`", recorded.kind));
    }
    let hooks = record_of(&recorded.name, given);
    let pairs = [
        ("fold", &recorded.fold, &hooks.fold, current.fold.is_some()),
        ("collector", &recorded.collector, &hooks.collector, current.collector.is_some()),
    ];
    for (hook, recorded, given, is_there) in pairs {
        if given.is_some() && (given != recorded || !is_there) {
            let what = "it cannot change while the keyspace is open; give it to `Builder::keyspace_options`";
            return Err(Error::invalid(hook, what));
        }
    }
    check_operator(recorded, given)?;
    let mut record = recorded.clone();
    record.merge_operator = hooks.merge_operator.or(record.merge_operator);
    choose(&mut record, hooks.own, &current.by_name);
    record.filter = hooks.filter.or(record.filter);
    let mut together = current.clone();
    if given.filter.is_some() {
        together.values.filter.clone_from(&given.filter);
    }
    together.values.merge_operator =
        together.values.merge_operator.take().or_else(|| given.merge_operator.clone());
    together.values.fifo_tables = given.fifo_tables.or(together.fifo_tables);
    together.values.keep_unreadable |= given.keep_unreadable;
    let options = in_force(registry, &record, &together);
    check_writable(registry, &record.name, &options)?;
    Ok((record, options))
}

/// Records the names of the hooks that a program gives. A fold or collector that is already recorded stays.
fn name_hooks(record: &mut KeyspaceRecord, given: &KeyspaceOptions) {
    let names = record_of(&record.name, given);
    record.filter = names.filter.or(record.filter.take());
    record.fold = record.fold.take().or(names.fold);
    record.collector = record.collector.take().or(names.collector);
    record.merge_operator = record.merge_operator.take().or(names.merge_operator);
}

/// The recorded options, with the hooks of `given`.
fn in_force(registry: &FormatRegistry, record: &KeyspaceRecord, given: &KeyspaceOptions) -> KeyspaceOptions {
    let mut options = KeyspaceOptions::new();
    if !record.prefers_dict || !registry.has_own_dict() {
        options = options.format(ByLevel::all("block".to_owned()));
    }
    if !record.log {
        options = options.log(false);
    }
    options.values.kind.clone_from(&record.kind);
    options.values.filter.clone_from(&given.filter);
    options.values.fold.clone_from(&given.fold);
    options.values.collector.clone_from(&given.collector);
    let built_in = || operator::by_name(record.merge_operator.as_deref()?);
    options.values.merge_operator = given.merge_operator.clone().or_else(built_in);
    options.values.fifo_tables = given.fifo_tables;
    options.values.keep_unreadable = given.keep_unreadable;
    options.by_name.clone_from(&given.by_name);
    options.keeps_values_inside = given.keeps_values_inside;
    let mut options = options.with(record.own.clone().over(&record.inherited));
    let holds_pointers =
        |name: &String| registry.by_name(name).is_ok_and(|format| format.capabilities().pointers);
    let lacks_pointers = !options.format.iter().all(holds_pointers);
    options.lacks_pointers = lacks_pointers;
    options
}

/// Rejects a merge operator that differs from the recorded one, because it would misread the stored operands.
fn check_operator(record: &KeyspaceRecord, given: &KeyspaceOptions) -> Result<()> {
    let Some(recorded) = &record.merge_operator else { return Ok(()) };
    let other = match &given.merge_operator {
        Some(given) if given.name() != recorded => format!("the operator `{}`", given.name()),
        _ if given.fold.is_some() || given.collector.is_some() => "a fold or a collector".to_owned(),
        _ => return Ok(()),
    };
    let name = &record.name;
    let what = format!(
        "keyspace `{name}` has the operator `{recorded}`, and cannot take {other}; use another keyspace"
    );
    Err(Error::invalid("merge_operator", what))
}

/// Refuses to write a keyspace without the fold and the collector that it was written with.
fn check_hooks(record: &KeyspaceRecord, given: &KeyspaceOptions) -> Result<()> {
    let given = record_of(&record.name, given);
    let pairs = [("fold", &record.fold, &given.fold), ("collector", &record.collector, &given.collector)];
    for (hook, recorded, given) in pairs {
        if recorded.is_some() && recorded != given {
            let what = format!(
                "keyspace `{}` was written with the {hook} `{}` and cannot be written without it; give it to \
                 `Builder::keyspace_options` or `keyspace_options_by`, or open the store read-only",
                record.name,
                recorded.as_deref().unwrap_or_default()
            );
            return Err(Error::invalid("keyspace_options", what));
        }
    }
    Ok(())
}

/// Refuses options that this program cannot write with. Another program may have recorded them.
fn check_writable(registry: &FormatRegistry, name: &str, options: &KeyspaceOptions) -> Result<()> {
    if let Some(format) = options.format.iter().find(|format| registry.by_name(format).is_err()) {
        let what = format!(
            "keyspace `{name}` is to be written in the table format `{format}`, which this program does not know; \
             check its spelling, give it to `Builder::table_format` or `esker_server::main_with`, choose another \
             format by `Builder::keyspace_options`, or open the store read-only"
        );
        return Err(Error::invalid("format", what));
    }
    check_formats(registry, options).and_then(|()| options.check()).map_err(|error| match error {
        Error::Invalid { option, what } => {
            Error::Invalid { option, what: format!("keyspace `{name}`: {what}") }
        }
        other => other,
    })
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
