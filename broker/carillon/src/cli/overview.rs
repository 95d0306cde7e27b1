//! `carillon --help`: the commands, and only the names of the settings.

use carillon_broker::config::{CONFIG, Group};

/// Columns of the list of settings.
const WIDTH: usize = 100;

/// A help template for clap.
pub(super) fn template() -> String {
    let rows = Group::ALL.into_iter().flat_map(Group::rows);
    let mut lines: Vec<String> = Vec::new();
    for name in std::iter::once(CONFIG).chain(rows.map(|row| row.name)) {
        let flag = format!(" --{name}");
        match lines.last_mut() {
            Some(line) if line.len() + flag.len() <= WIDTH => line.push_str(&flag),
            _ => lines.push(format!(" {flag}")),
        }
    }
    format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\nCommands:\n{{subcommands}}\n\n\
         Without a command it runs a node. 'carillon serve --help' explains the options:\n{}\n\n\
         'carillon --version' prints the version.",
        lines.join("\n")
    )
}
