//! `compare --single` prints a table with figures.

use std::process::Command;

/// The rows for the loads with this name, without the head.
fn rows(only: &str) -> Vec<String> {
    let mut compare = Command::new(env!("CARGO_BIN_EXE_compare"));
    let output = compare.args(["--single", "--quick", "--only", only]).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let table = String::from_utf8_lossy(&output.stdout);
    table.lines().filter(|line| line.starts_with('|')).skip(2).map(str::to_owned).collect()
}

#[test]
fn a_table_of_single_servers_has_a_figure_in_every_cell() {
    // NATS and the minimal server take only the first load.
    for (only, servers) in
        [("1 → 10, 16 in flight", 3), ("SUBSCRIBE/UNSUBSCRIBE, 16 in flight", 2), ("idle", 2)]
    {
        let rows = rows(only);
        assert!(!rows.is_empty(), "{only}");
        for row in rows {
            let figures = row.split(" | ").filter(|cell| cell.ends_with(" µs") || cell.ends_with(" B"));
            assert!(figures.count() >= servers && !row.contains("failed"), "{row}");
        }
    }
    assert!(rows("no such scenario").is_empty());
}
