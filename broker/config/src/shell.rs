//! Recognises what a shell would have replaced. Env files, systemd and Kubernetes pass it on as it is.
//!
//! Such a value is refused, and not replaced here: a node that has used a folder named `~` would otherwise start with another, empty one.

pub(super) const VARIABLE: &str = "nothing has replaced its variable or command: define that before this setting, or write the value itself";
const HOME: &str =
    "only a shell replaces ~: write the whole path, or begin with ./ if a folder has that name";
const QUOTES: &str = "only a shell removes quotes: write the value without them";
const COMMENT: &str = "it ends with a comment: move that to a line of its own";
const LINE_END: &str = "it has a line end: remove that, or save the file with Unix line ends";

const QUOTE_MARKS: [char; 2] = ['"', '\''];

/// The cause and the cure, if the text has such a leftover.
pub(super) fn leftover(text: &str) -> Option<&'static str> {
    let bare = text.trim();
    [
        (bare.starts_with(QUOTE_MARKS), QUOTES),
        (bare.trim_start_matches("unix://").starts_with('~'), HOME),
        (has_variable(bare), VARIABLE),
        (text.contains(" # "), COMMENT),
        (text.ends_with(['\r', '\n']), LINE_END),
    ]
    .into_iter()
    .find_map(|(is_there, cause)| is_there.then_some(cause))
}

/// Like [`leftover`], for addresses with a login. A password can contain anything, so it counts only if it is nothing but a variable.
pub(super) fn leftover_in_url(text: &str) -> Option<&'static str> {
    let text = text.split_once("password=").map_or(text, |(before, _)| before);
    let Some((login, host)) = text.rsplit_once('@') else { return leftover(text) };
    if login.trim_start().starts_with(QUOTE_MARKS) {
        return Some(QUOTES);
    }
    let login = login.split_once("://").map_or(login, |(_, login)| login);
    if login.splitn(2, ':').any(is_placeholder) { Some(VARIABLE) } else { leftover(host) }
}

/// Whether the whole text is `$(…)`, `${…}` or a command in backticks.
pub(super) fn is_placeholder(text: &str) -> bool {
    let text = text.trim_matches(QUOTE_MARKS);
    [("$(", ')'), ("${", '}'), ("`", '`')]
        .into_iter()
        .any(|(start, end)| text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)))
}

/// A dollar sign also occurs in real names, such as the share `c$` or the key `a$b`.
fn has_variable(text: &str) -> bool {
    let begins_variable =
        |rest: &str| rest.starts_with(|next: char| next.is_ascii_uppercase() || "({".contains(next));
    text.split('$').skip(1).any(begins_variable)
        || text.strip_prefix('$').is_some_and(|rest| rest.starts_with(char::is_alphabetic))
        || text.matches('`').count() > 1
}

#[cfg(test)]
mod tests {
    use crate::{Given, Kind, Settings, TABLE, row};

    #[test]
    fn no_setting_takes_a_leftover() {
        for row in TABLE {
            for text in ["~/a", "$(POD_IP):6379", "${A}", "a-$HOSTNAME", "$dir", "`hostname`"] {
                assert_eq!(row.parse(&Given::Text(text.to_owned())), None, "--{} {text}", row.name);
            }
            // Lists are read without their quotes.
            if !matches!(row.kind, Kind::List(_)) {
                for text in ["\"a\"", "'a:1'", "a # ours"] {
                    assert_eq!(row.parse(&Given::Text(text.to_owned())), None, "--{} {text}", row.name);
                }
            }
        }
        assert!(Settings::default().data_dir("~/carillon").check().is_err());
    }

    #[test]
    fn real_names_and_passwords_can_have_the_same_signs() {
        for (name, text) in [
            ("data-dir", "./~/carillon"),
            ("data-dir", "/mnt/c$/Ann's data #1/PROGRA~1"),
            ("node-streams", "a$b,[$]A"),
            ("keys-at", "redis://:'a$B(${c`d` # @redis:6379"),
            ("keys-at", "redis+sentinel://s1/main?sentinel_password=a$B"),
        ] {
            assert!(row(name).unwrap().parse(&Given::Text(text.to_owned())).is_some(), "--{name} {text}");
        }
    }
}
