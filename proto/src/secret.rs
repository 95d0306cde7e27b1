//! Recognises a secret that was pasted into the wrong place, so that no error or log repeats it.

/// Stands for a text that may be a secret.
pub const HIDDEN: &str = "(hidden: it may be a secret)";

/// The frame of PEM, and its start in the base64 of a Kubernetes Secret.
const PEM_MARKS: [&str; 4] = ["---BEGIN", "---END", "PRIVATE KEY", "LS0tLS1CRUdJ"];

/// A line of PEM, and the whole of the shortest key.
const KEY_CHARS_MIN: usize = 64;

/// Longer than the words, numbers and parts of addresses that people type.
const TOKEN_CHARS_MIN: usize = 20;

/// Whether the text is the contents of a file with keys, certificates or users.
pub fn is_contents(text: &str) -> bool {
    // DER begins with a sequence, which is M in base64.
    let is_key = |word: &str| word.starts_with('M') && word.len() >= KEY_CHARS_MIN;
    PEM_MARKS.iter().any(|mark| text.contains(mark))
        || text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"+/".contains(letter)).any(is_key)
        || text.contains("user ") && text.contains(" >")
}

/// Whether the text is an address with a password.
pub fn has_login(text: &str) -> bool {
    text.contains("password=") || text.split_once("://").is_some_and(|(_, rest)| rest.contains('@'))
}

/// An invalid value for its error, unless it has one of these forms, or that of a random token.
pub fn or_hidden(text: &str) -> &str {
    let is_token = |word: &str| {
        word.len() >= TOKEN_CHARS_MIN && word.contains(char::is_alphabetic) && word.contains(char::is_numeric)
    };
    let has_token = text.split(|letter: char| !letter.is_ascii_alphanumeric()).any(is_token);
    if has_token || is_contents(text) || has_login(text) { HIDDEN } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_values_are_shown() {
        for text in
            ["99999999999999999999999", "redis://shop-7d9f8b6c5d-x2x4z.app.svc:6379", "/run/node@1/tls.key"]
        {
            assert_eq!(or_hidden(text), text);
        }
    }
}
