//! [`Operator`]: the merge operators that come with RocksDB, found by their names. Any other is code of the
//! program that wrote the store.

use crate::directory::unescape;
use esker::operator::MergeOperator;

#[derive(Clone, Debug)]
enum Rule {
    /// Adds little-endian `u64`s. Bytes of another length count as 0.
    Add,
    /// Joins with this delimiter.
    Append(Vec<u8>),
    Greatest,
    Last,
    Xor,
}

/// The operator of a column family. An unknown one fails with its name.
#[derive(Clone, Debug)]
pub(crate) struct Operator {
    name: Option<String>,
    rule: Option<Rule>,
}

/// The operator that RocksDB makes of this value of its option `merge_operator`, such as `uint64add` or
/// `{id=stringappend;delimiter=:}`.
pub fn built_in_operator(option: &str) -> Option<std::sync::Arc<dyn MergeOperator>> {
    let mut operator = Operator::of(Some(option), None);
    if matches!(option, "stringappend" | "StringAppendOperator") {
        operator.rule = Some(Rule::Append(b",".to_vec()));
    }
    operator.rule.is_some().then(|| std::sync::Arc::new(operator) as _)
}

impl Operator {
    /// `option` is the value of `merge_operator` in OPTIONS: a name, or `{id=NAME;...}`. Tables record only
    /// the name.
    pub(crate) fn of(option: Option<&str>, in_tables: Option<String>) -> Operator {
        let option = option.filter(|option| *option != "nullptr");
        let fields = option.and_then(|option| option.strip_prefix('{')?.strip_suffix('}'));
        let field =
            |name: &str| fields?.split(';').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        let name = field("id").or(option).map(unescape).or(in_tables);
        // A delimiter with a semicolon or a brace cannot be told from the syntax around it. One that is no
        // UTF-8 was replaced.
        let is_plain = |fields: &&str| {
            fields.matches(';').count() <= 2 && !fields.contains(['{', '}', char::REPLACEMENT_CHARACTER])
        };
        let delimiter =
            fields.filter(is_plain).and(field("delimiter")).map(|delimiter| unescape(delimiter).into_bytes());
        let rule = match name.as_deref() {
            Some("UInt64AddOperator" | "uint64add") => Some(Rule::Add),
            Some("StringAppendOperator" | "StringAppendTESTOperator" | "stringappend") => {
                delimiter.map(Rule::Append)
            }
            Some("MaxOperator" | "max") => Some(Rule::Greatest),
            Some("PutOperator" | "put") => Some(Rule::Last),
            Some("BytesXOR" | "bytesxor") => Some(Rule::Xor),
            _ => None,
        };
        Operator { name, rule }
    }

    /// Says why operands cannot be applied, if that is so.
    pub(crate) fn lack(&self) -> Option<String> {
        let which = self.name.as_ref().map_or("an operator whose name is not recorded".to_owned(), |name| {
            format!("the operator `{name}`")
        });
        self.rule.is_none().then(|| {
            format!(
                "its merge operands need {which}, which Esker does not have; compact the store with the program that wrote it, or give \
                 the operator to the library `esker-migrate`"
            )
        })
    }
}

impl MergeOperator for Operator {
    fn name(&self) -> &str {
        "an operator of RocksDB"
    }

    // All rules are associative.
    fn combine(&self, key: &[u8], operands: &[&[u8]]) -> Option<Vec<u8>> {
        self.merge(key, None, operands).ok()
    }

    fn merge(&self, _key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        let mut all = value.iter().chain(operands).copied();
        Ok(match self.rule.as_ref().ok_or_else(|| self.lack().unwrap_or_default())? {
            Rule::Add => all
                .map(|bytes| bytes.try_into().map_or(0, u64::from_le_bytes))
                .fold(0, u64::wrapping_add)
                .to_le_bytes()
                .into(),
            Rule::Append(delimiter) => Vec::from_iter(all).join(&delimiter[..]),
            Rule::Greatest => all.max().unwrap_or_default().to_vec(),
            Rule::Last => all.next_back().unwrap_or_default().to_vec(),
            Rule::Xor => all.fold(Vec::new(), |mut sum, bytes| {
                sum.resize(sum.len().max(bytes.len()), 0);
                sum.iter_mut().zip(bytes).for_each(|(sum, byte)| *sum ^= byte);
                sum
            }),
        })
    }
}
