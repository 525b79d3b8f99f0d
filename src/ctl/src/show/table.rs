//! Renders tables in etcdctl's style, with ASCII borders, right-aligned cells, and centered
//! uppercase headers. Control characters in cells are escaped.

use std::iter::repeat;

use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{CellAlignment, LineStyle};

use crate::printable;

const BORDER: LineStyle = LineStyle::new('+', '-', '+', '+');

#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) head: Vec<&'static str>,
    pub(crate) rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn without_empty_columns(self) -> Self {
        let used: Vec<usize> = (0..self.head.len())
            .filter(|column| self.rows.iter().any(|row| !row[*column].is_empty()))
            .collect();
        let cells = |row: &Vec<String>| used.iter().map(|column| row[*column].clone()).collect();
        Self {
            head: used.iter().map(|column| self.head[*column]).collect(),
            rows: self.rows.iter().map(cells).collect(),
        }
    }

    /// Formats just the rows, with commas between cells, for the simple format.
    pub(crate) fn lines(&self) -> String {
        self.rows
            .iter()
            .map(|row| printable::line(&row.join(", ")) + "\n")
            .collect()
    }

    pub(crate) fn render(&self) -> String {
        if self.head.is_empty() {
            return String::new();
        }
        let mut table = comfy_table::Table::new();
        table.load_style(ASCII_FULL_CONDENSED.header_separator(BORDER));
        if self.rows.is_empty() {
            table.style_mut().bottom_border = LineStyle::none();
        }
        for row in &self.rows {
            table.add_row(row.iter().map(|cell| printable::line(cell)));
        }
        // We center the headers ourselves, because etcdctl puts an odd space on the right.
        let widths = table
            .column_max_content_widths()
            .into_iter()
            .chain(repeat(0));
        table.set_header(self.head.iter().zip(widths).map(|(name, width)| {
            format!(
                "{:^1$}",
                name.to_uppercase().replace('_', " "),
                width.into()
            )
        }));
        for column in table.column_iter_mut() {
            column.set_cell_alignment(CellAlignment::Right);
        }
        format!("{table}\n")
    }
}

/// Renders a table in etcdctl's style.
#[must_use]
pub fn table(head: Vec<&'static str>, rows: Vec<Vec<String>>) -> String {
    Table { head, rows }.render()
}
