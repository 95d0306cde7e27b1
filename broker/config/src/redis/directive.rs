//! Splits the arguments of redis-server and a redis.conf into directives.

use std::path::Path;

use carillon_proto::{resp::split_words, text::invisible};

use crate::{ConfigError, error::told_again, file};

/// Directives whose value may itself begin with two hyphens.
const PASSWORDS: [&str; 3] = ["requirepass", "masterauth", "primaryauth"];

/// A setting of Redis. It has no `Debug`, because values can be passwords.
pub(super) struct Directive {
    pub(super) name: String,
    pub(super) values: Vec<String>,
    /// The directive's source and name, for errors.
    pub(super) place: String,
}

impl Directive {
    /// Parses a name and its values. `source` precedes the name in errors.
    fn parse(source: &str, line: &str) -> Result<Self, ConfigError> {
        let end = line.find(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter));
        let (name, rest) = line.split_at(end.unwrap_or(line.len()));
        let place = format!("{source}{}", told_again(name));
        let values = match rest.as_bytes() {
            [] | [b' ' | b'\t', ..] => words(&place, rest)?,
            [b'=', ..] => vec![rest[1..].to_owned()],
            _ => {
                let what = invisible(line).unwrap_or_else(|| "write a name, a space and a value".to_owned());
                return Err(ConfigError::Redis { place, what });
            }
        };
        Ok(Self { name: name.to_ascii_lowercase(), values, place })
    }

    pub(super) fn error(&self, what: &str) -> ConfigError {
        ConfigError::Redis { place: self.place.clone(), what: what.to_owned() }
    }

    /// The directive's only value.
    pub(super) fn value(&self) -> Result<&str, ConfigError> {
        match self.values.as_slice() {
            [value] => Ok(value),
            [] => Err(self.error("the value is missing; if a variable provides it, set that variable")),
            _ => Err(self.error("it takes one value; put a value with spaces in quotes")),
        }
    }
}

/// Splits a text with Redis's rules for quotes.
pub(super) fn words(place: &str, text: &str) -> Result<Vec<String>, ConfigError> {
    let words = split_words(text.as_bytes());
    words.and_then(|words| words.into_iter().map(|word| String::from_utf8(word).ok()).collect()).ok_or_else(
        || {
            let what = "a quote is not closed, or an escape is not UTF-8; correct the value".to_owned();
            ConfigError::Redis { place: place.to_owned(), what }
        },
    )
}

/// The directives of `[FILE] [--NAME VALUE...]...`, in this order. One argument can hold a name with its values.
pub(super) fn of_arguments(source: &str, args: &[String]) -> Result<Vec<Directive>, ConfigError> {
    let (mut in_file, mut flags) = (Vec::new(), Vec::<Directive>::new());
    for arg in args {
        match (arg.trim_start().strip_prefix("--"), flags.last_mut()) {
            (_, Some(last)) if last.values.is_empty() && PASSWORDS.contains(&&*last.name) => {
                last.values.push(arg.clone());
            }
            (Some(line), _) => flags.push(Directive::parse(&format!("{source} --"), line)?),
            (None, Some(last)) => last.values.push(arg.clone()),
            (None, None) => in_file.extend(of_file(Path::new(arg))?),
        }
    }
    in_file.extend(flags);
    Ok(in_file)
}

pub(super) fn of_file(path: &Path) -> Result<Vec<Directive>, ConfigError> {
    let text = file::read_text(path)?;
    let lines = text.lines().map(str::trim_ascii).zip(1..);
    lines
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(line, number)| Directive::parse(&format!("{}:{number}: ", path.display()), line))
        .collect()
}
