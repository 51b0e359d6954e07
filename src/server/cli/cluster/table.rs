//! Text in aligned columns.

/// The lines of a table, with each column as wide as its longest text.
pub(super) fn aligned<const N: usize>(
    heading: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    let rows: Vec<_> = std::iter::once(heading.map(str::to_owned)).chain(rows).collect();
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let line = |row: &[String; N]| {
        let cells: Vec<String> = (0..N).map(|at| format!("{:1$}", row[at], width(at))).collect();
        cells.join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let rows = [["a", "alive", ""].map(str::to_owned)];
        assert_eq!(aligned(["node", "ü", "x"], rows.into_iter()), ["node  ü      x", "a     alive"]);
    }
}
