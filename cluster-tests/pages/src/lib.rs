//! For tests: documentation that is generated from tables in the code.

use std::{
    fmt::Write as _,
    fs::{self, File},
    path::{Path, PathBuf},
};

/// If set, the tests update the pages.
const BLESS: &str = "CARILLON_BLESS";

/// A file, relative to the root of the project.
pub fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Fails if a file, relative to the root of the project, differs from the generated text.
///
/// # Panics
///
/// If it differs.
pub fn assert_is(path: &str, expected: &str) {
    check(path, |_| expected.to_owned());
}

/// The same for the part of a page between the lines `<!--generated:NAME-->` and `<!--end-->`.
///
/// # Panics
///
/// If it differs, or if the page lacks these lines.
pub fn assert_section_is(path: &str, name: &str, expected: &str) {
    check(path, |page| {
        let (before, _, after) = split(page, name);
        [before, expected, after].concat()
    });
}

/// A generated part of a page.
///
/// # Panics
///
/// If it does not exist.
pub fn section(path: &str, name: &str) -> String {
    split(&fs::read_to_string(file(path)).expect(path), name).1.to_owned()
}

/// The text before, inside and after a generated part.
fn split<'a>(page: &'a str, name: &str) -> (&'a str, &'a str, &'a str) {
    let marker = format!("<!--generated:{name}-->\n");
    let (before, rest) = page.split_at(page.find(&marker).expect(&marker) + marker.len());
    let (inside, after) = rest.split_at(rest.find("<!--end-->").expect("a line <!--end-->"));
    (before, inside, after)
}

fn check(path: &str, updated: impl FnOnce(&str) -> String) {
    // Tests in several processes update one page.
    let lock = File::open(file(path)).expect(path);
    lock.lock().expect("locks");
    let page = fs::read_to_string(file(path)).expect(path);
    let expected = updated(&page);
    if std::env::var_os(BLESS).is_some() {
        fs::write(file(path), expected).expect("writes");
    } else {
        assert!(
            page == expected,
            "{path} is out of date; run {BLESS}=1 cargo nextest run --workspace what_is_written"
        );
    }
}

/// A table of the metrics with this prefix in an `OpenMetrics` text. A metric without a sample shows no labels.
pub fn metrics_table(scraped: &str, prefix: &str) -> String {
    let mut table = "| metric | meaning |\n|---|---|\n".to_owned();
    let metrics = scraped.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
    for (name, help) in metrics.filter(|(name, _)| name.starts_with(prefix)) {
        let after = |start: String| scraped.lines().find_map(|line| line.strip_prefix(&start));
        let suffix = match after(format!("# TYPE {name} ")) {
            Some("counter") => "_total",
            Some("histogram") => "_bucket",
            _ => "",
        };
        let labels = after(format!("{name}{suffix}{{")).map_or(String::new(), |sample| {
            let names: Vec<_> = sample.split("\",").filter_map(|label| label.split('=').next()).collect();
            format!("{{{}}}", names.join(","))
        });
        // Writing to a string cannot fail.
        let _ = writeln!(table, "| `{name}{suffix}{labels}` | {} |", help.trim_end_matches('.'));
    }
    table
}
