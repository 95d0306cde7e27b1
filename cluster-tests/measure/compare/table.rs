//! The rows as Markdown.

use std::fmt::Write as _;

use super::Contender;

/// A row of the table.
#[derive(Clone, Debug)]
pub(crate) struct Cells {
    /// What was done.
    pub(crate) name: &'static str,
    /// The result of each contender.
    pub(crate) cells: Vec<String>,
}

/// A table with one column for each contender.
pub(crate) fn markdown(contenders: &[Contender], software: &[String], rows: &[Cells]) -> String {
    let heads: Vec<String> = contenders
        .iter()
        .zip(software)
        .map(|(contender, software)| format!("{} ({software})", contender.name))
        .collect();
    let mut text = format!("| | {} |\n|---|{}\n", heads.join(" | "), "---|".repeat(heads.len()));
    for row in rows {
        // Writing to a string does not fail.
        let _ = writeln!(text, "| {} | {} |", row.name, row.cells.join(" | "));
    }
    text
}
