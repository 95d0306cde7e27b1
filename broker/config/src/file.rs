//! The configuration file: TOML with a key for each setting, all on the top level.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use toml::de::{DeTable, DeValue};

use super::{
    ConfigError, Given, Origin, Row, TABLE,
    entry::{Entry, wrong_value},
    error::told_again,
    retired::row_or_retired,
};

/// The flag with the path of the file. Its variable is `CARILLON_CONFIG`. It is not a setting, because a file
/// cannot contain it.
pub const CONFIG: &str = "config";

/// Limit for the size of the file: a hundred times the sample. It also detects a device instead of a file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Vec<Entry>, ConfigError> {
    parse(path, &read_text(path)?)
}

/// The text of a file with settings.
pub(super) fn read_text(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |source| ConfigError::Unreadable { path: path.to_owned(), source };
    let file = fs::File::open(path).map_err(unreadable)?;
    let mut saved = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut saved).map_err(unreadable)?;
    if saved.len() as u64 > FILE_BYTES_MAX {
        let what = format!("it is longer than {}", super::bytes::show(FILE_BYTES_MAX));
        return Err(unreadable(io::Error::other(what)));
    }
    let decoded = carillon_proto::text::decode(&saved);
    let text = str::from_utf8(&decoded).map_err(|error| ConfigError::Syntax {
        path: path.to_owned(),
        line: line_of(&String::from_utf8_lossy(&decoded), error.valid_up_to()),
        what: "this line is not UTF-8, perhaps Windows-1252; save the file as UTF-8".to_owned(),
    })?;
    Ok(text.to_owned())
}

/// Parses the text of a file. `path` is for errors.
pub(super) fn parse(path: &Path, text: &str) -> Result<Vec<Entry>, ConfigError> {
    let table = DeTable::parse(text).map_err(|error| {
        let line = line_of(text, error.span().map_or(0, |span| span.start));
        let mut what = told_again(error.message());
        let content = text.lines().nth(line - 1).unwrap_or_default();
        if let Some(cause) = carillon_proto::text::invisible(content) {
            what = format!("{what}; {cause}");
        } else if is_of_redis_conf(content) {
            what += "; this looks like a redis.conf, but the file must be TOML: name = value";
        }
        ConfigError::Syntax { path: path.to_owned(), line, what }
    })?;
    let origin_path: Arc<Path> = path.into();
    // In the order of the file, so that the error is the first one.
    let mut keys: Vec<_> = table.get_ref().iter().collect();
    keys.sort_by_key(|(key, _)| key.span().start);
    let mut entries = Vec::new();
    for (key, value) in keys {
        let line = line_of(text, key.span().start);
        let name = key.get_ref().as_ref();
        let Some(row) = row_or_retired(name) else {
            let path = path.to_owned();
            let advice = advice(name, value.get_ref());
            return Err(ConfigError::Unknown { path, line, key: told_again(name), advice });
        };
        let origin = Origin::File { path: Arc::clone(&origin_path), line };
        let Some(given) = given(row, value.get_ref()) else {
            let kind = value.get_ref().type_str().to_owned();
            return Err(wrong_value(row, &origin, &Given::Text(format!("a TOML {kind}"))));
        };
        entries.push(Entry { row, given, origin });
    }
    Ok(entries)
}

/// Whether a line is a name and a value without `=` between them.
fn is_of_redis_conf(line: &str) -> bool {
    let mut words = line.split_whitespace();
    let is_name = |word: &str| word.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
    words.next().is_some_and(is_name) && words.next().is_some_and(|value| !value.starts_with('='))
}

fn given(row: &Row, value: &DeValue<'_>) -> Option<Given> {
    // The digits of a mode are octal already: 0o660 must not become 432.
    if let DeValue::Integer(mode) = value
        && mode.radix() == 8
        && row.name.ends_with("-mode")
    {
        return Some(Given::Text(mode.as_str().to_owned()));
    }
    if let DeValue::Array(items) = value {
        return items.iter().map(|item| scalar(item.get_ref())).collect::<Option<_>>().map(Given::List);
    }
    scalar(value).map(Given::Text)
}

/// Numbers and texts are treated alike: the setting's row decides what is valid.
fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.as_ref().to_owned()),
        DeValue::Boolean(is_on) => Some(is_on.to_string()),
        DeValue::Integer(number) => Some(match i128::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => number.to_string(),
            Err(_) => number.to_string(),
        }),
        DeValue::Float(_) | DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

fn line_of(text: &str, at: usize) -> usize {
    1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count()
}

/// Only keys up to this length are compared with the names of settings, which are all shorter.
const KEY_CHARS_MAX: usize = 64;

fn advice(key: &str, value: &DeValue<'_>) -> String {
    if matches!(value, DeValue::Table(_)) {
        return ": settings stand at the top level, without [tables]".to_owned();
    }
    if key == CONFIG {
        return ": a file cannot name another".to_owned();
    }
    nearest(key).map_or_default(|row| format!("; did you mean '{}'?", row.name))
}

/// The setting that a misspelled key or variable probably means.
pub(super) fn nearest(key: &str) -> Option<&'static Row> {
    let spelled = key.to_lowercase().replace('_', "-");
    let spelled = spelled.trim_start_matches("carillon-").trim_start_matches('-');
    let spelled: String = spelled.chars().take(KEY_CHARS_MAX).collect();
    // A secret is often set directly, instead of its file.
    let from = |row: &Row| {
        strsim::levenshtein(&spelled, row.name)
            .min(strsim::levenshtein(&spelled, row.name.trim_end_matches("-file")))
    };
    TABLE.iter().min_by_key(|row| (from(row), row.name)).filter(|row| from(row) <= 1 + row.name.len() / 4)
}

/// The path in errors of tests and fuzzing.
pub(super) fn no_path() -> PathBuf {
    PathBuf::from("carillon.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        parse(&no_path(), text).map(|_| ()).expect_err("is wrong").to_string()
    }

    #[test]
    fn every_form_of_a_value_is_accepted() {
        let text =
            "lease-ms = 3_000\nshards = 0x10\nname = 'a'\npeers = [\n 'a:1', \"b:2\"]\n'expect' = \"3\"";
        let entries = parse(&no_path(), text).expect("is right");
        let read: Vec<_> = entries.iter().map(|entry| (entry.row.name, entry.given.text())).collect();
        let expected =
            [("lease-ms", "3000"), ("shards", "16"), ("name", "a"), ("peers", "a:1,b:2"), ("expect", "3")];
        assert_eq!(read, expected.map(|(name, text)| (name, text.to_owned())));
        let last = &entries.last().expect("there are five").origin;
        assert_eq!(*last, Origin::File { path: Path::new("carillon.toml").into(), line: 6 });
    }

    #[test]
    fn a_mode_in_octal_keeps_its_digits() {
        assert_eq!(parse(&no_path(), "client-unix-mode = 0o660").expect("is right")[0].given.text(), "660");
    }

    #[test]
    fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
        let told = |key: &str| error(&format!("# a comment\n{key} = 1\n"));
        assert_eq!(
            told("leese-ms"),
            "carillon.toml:2: there is no setting 'leese-ms'; did you mean 'lease-ms'?"
        );
        assert!(told("lease_ms").ends_with("did you mean 'lease-ms'?"));
        assert!(told("CARILLON_LEASE_MS").ends_with("did you mean 'lease-ms'?"));
        assert!(told("colour").ends_with("there is no setting 'colour'"));
        assert!(told("config").ends_with("a file cannot name another"));
        assert!(told("cluster.lease-ms").ends_with("without [tables]"));
    }

    #[test]
    fn a_syntax_error_is_reported_with_its_line() {
        assert!(error("name = 'a'\nlease-ms 3").starts_with("carillon.toml:2: "));
        assert!(error("name = 'a'\nname = 'b'").starts_with("carillon.toml:2: duplicate key"));
        assert!(!error("name = 'a'\nlease-ms = [\n").contains('\n'));
    }

    #[test]
    fn a_file_above_the_size_limit_is_rejected() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        fs::write(file.path(), "#".repeat(FILE_BYTES_MAX as usize + 1)).expect("writes");
        let error = read(file.path()).map(|_| ()).expect_err("is too long");
        assert!(error.to_string().ends_with("cannot be read: it is longer than 1MiB"), "{error}");
    }

    #[test]
    fn a_value_with_a_wrong_type_is_reported() {
        assert_eq!(
            error("lease-ms = 2.5"),
            "carillon.toml:1: lease-ms 'a TOML float' is invalid; use a whole number from about 6 × --election-ms + 150 up to 4545"
        );
        assert!(error("[lease-ms]\na = 1").contains("a TOML table"));
    }
}
