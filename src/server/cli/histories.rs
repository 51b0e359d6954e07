//! Describes the histories in a place of backups, and asks which of several is meant.

use super::time::utc;
use esker::tools::{History, Span};
use esker_tools::size::human_size;
use serde_json::{Value, json};

/// A paragraph with the spans that can be restored.
pub(super) fn paragraph(history: &History) -> String {
    let mut text = heading(history);
    for Span { seqnos, millis, .. } in &history.spans {
        text += &format!("\n  {} (write {})", utc(*millis.start()), seqnos.start());
        if millis.start() != millis.end() || seqnos.start() != seqnos.end() {
            text += &format!(" to {} (write {})", utc(*millis.end()), seqnos.end());
        }
    }
    text
}

fn heading(History { number, generations, bytes, parent, is_replaced, .. }: &History) -> String {
    let store = generations.last().map(|newest| newest.store.display().to_string()).unwrap_or_default();
    let mut text = format!("history {number} of {store}: {}", human_size(*bytes));
    if let Some((parent, seqno)) = parent {
        text += &format!(", from history {parent} after write {seqno}");
    }
    if *is_replaced {
        text += ", replaced";
    }
    text
}

/// Describes a history as a JSON object.
pub(super) fn described(
    History { number, generations, spans, bytes, parent, is_replaced, .. }: &History,
) -> Value {
    let span = |Span { seqnos, millis, .. }: &Span| {
        json!({
            "first_seqno": seqnos.start(), "last_seqno": seqnos.end(),
            "first_millis": millis.start(), "last_millis": millis.end(),
        })
    };
    json!({
        "history": number, "bytes": bytes, "replaced": is_replaced,
        "generations": Vec::from_iter(generations.iter().map(|generation| generation.number)),
        "parent": parent.map(|(history, seqno)| json!({ "history": history, "seqno": seqno })),
        "spans": Vec::from_iter(spans.iter().map(span)),
    })
}

/// Names each rival, with the command that restores it.
pub(super) fn choices(histories: &[History]) -> String {
    let mut text = String::new();
    for history in histories.iter().filter(|history| !history.is_replaced) {
        text += &format!("\n  {}", heading(history));
        if let Some(Span { seqnos, millis, .. }) = history.spans.last() {
            text += &format!(", up to write {} as of {}", seqnos.end(), utc(*millis.end()));
        }
        text += &format!("\n    {}", this_command_with("--history", history.number));
    }
    text
}

/// The command line of this process with one more option, for a shell.
fn this_command_with(option: &str, number: u64) -> String {
    let mut words = Vec::from_iter(std::env::args_os().map(|word| quoted(&word.to_string_lossy())));
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.insert(end, format!("{option} {number}"));
    words.join(" ")
}

fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=+,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
