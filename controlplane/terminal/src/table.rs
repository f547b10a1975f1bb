//! Tables with aligned columns. They have no borders and never wrap, so that `grep` and `awk` can read them.

use super::escaping::escape;
use comfy_table::presets::NOTHING;
use std::fmt::Display;

/// Stands in a cell that has no value.
const NO_VALUE: &str = "-";
const COLUMN_GAP: u16 = 2;

pub struct Table(comfy_table::Table);

impl Table {
    /// Titles are in capitals, with dashes between their words.
    pub fn new(titles: &[&str]) -> Table {
        let mut table = Table::without_titles();
        table.0.add_row(titles);
        table
    }

    pub(super) fn without_titles() -> Table {
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING);
        Table(table)
    }

    /// Adds a row, and escapes its cells.
    pub fn row(&mut self, cells: &[&dyn Display]) {
        let texts = cells.iter().map(|cell| escape(&cell.to_string()).into_owned());
        self.0.add_row(texts.map(|text| if text.is_empty() { NO_VALUE.to_owned() } else { text }));
    }

    pub(super) fn render(mut self) -> String {
        for column in self.0.column_iter_mut() {
            column.set_padding((0, COLUMN_GAP));
        }
        self.0.trim_fmt()
    }
}

/// The cell for a value that may be missing.
pub fn optional(value: Option<impl Display>) -> String {
    value.map_or_else(|| NO_VALUE.to_owned(), |value| value.to_string())
}

/// The cell for a list, such as `1,2,3`.
pub fn joined(values: impl IntoIterator<Item = impl Display>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(",")
}

/// Sorted numbers in short, such as `0-3,7`.
pub fn ranges<T: Copy + Display + Into<i128>>(numbers: &[T]) -> String {
    joined(numbers.chunk_by(|before, after| (*before).into() + 1 == (*after).into()).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => joined(single),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_with_wide_and_escaped_characters() {
        let mut table = Table::new(&["NAME", "NODES"]);
        table.row(&[&"日本語", &joined([1, 2])]);
        table.row(&[&"a\nb", &""]);
        assert_eq!(table.render(), "NAME    NODES\n日本語  1,2\na\\nb    -");
    }

    #[test]
    fn a_very_long_cell_is_complete() {
        let mut table = Table::new(&["NAME", "LAG"]);
        table.row(&[&"x".repeat(100_000), &7]);
        assert_eq!(table.render().matches('x').count(), 100_000);
    }
}
