//! Names and numbers in sentences.

use serde_json::Value;

/// A sentence names this many items of a list.
const NAMED_MAX: usize = 6;

/// Shorter names can be initials.
const LETTERS_MIN: usize = 4;

/// `1 node` or `2 nodes`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(super) fn quoted(name: &str) -> String {
    Value::from(name).to_string()
}

pub(super) fn listed(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut items = items.into_iter();
    let named: Vec<_> = items.by_ref().take(NAMED_MAX).map(|item| item.as_ref().to_owned()).collect();
    match items.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Whether two names differ only in case and punctuation, in a plural, or in the order of two letters. Any other letter or number
/// can name a sibling: `shop-a` and `shop-b`, or `chat` and `chart`.
pub(super) fn is_mistyped(one: &str, other: &str) -> bool {
    let numbers =
        |name| str::split(name, |symbol: char| !symbol.is_numeric()).filter(|number| !number.is_empty());
    if one == other || !numbers(one).eq(numbers(other)) {
        return false;
    }
    let [mut one, other] = [one, other].map(|name| {
        name.to_lowercase().chars().filter(|symbol| symbol.is_alphanumeric()).collect::<Vec<_>>()
    });
    if one.len().min(other.len()) < LETTERS_MIN {
        return one == other;
    }
    if let Some(at) =
        one.iter().zip(&other).position(|(one, other)| one != other).filter(|at| at + 1 < one.len())
    {
        one.swap(at, at + 1);
    }
    one.strip_suffix(&['s']).unwrap_or(&one) == other.strip_suffix(&['s']).unwrap_or(&other)
}

#[cfg(test)]
mod tests {
    use super::is_mistyped;

    #[test]
    fn typing_errors_differ_from_siblings() {
        for (one, other) in [
            ("socket.io", "socketio"),
            ("/chat", "/Chat"),
            ("/chat", "/chats"),
            ("my-shop", "my-sohp"),
            ("/chat", "/chat/"),
        ] {
            assert!(is_mistyped(one, other), "{one} {other}");
        }
        for (one, other) in [
            ("shop-a", "shop-b"),
            ("shop", "shop-b"),
            ("chat", "chart"),
            ("/anna", "/hanna"),
            ("/team1", "/team12"),
            ("/1-12", "/11-2"),
            ("/", "/a"),
            ("chat", "chat"),
            ("shopA", "shopB"),
        ] {
            assert!(!is_mistyped(one, other), "{one} {other}");
        }
    }
}
