//! Patterns of PSUBSCRIBE, PUBSUB CHANNELS and CONFIG GET, with Redis's semantics.
//!
//! Redis's `stringmatchlen` recurses at every star, so that patterns with many stars need exponential time
//! (CVE-2022-36021). Here, the part between two stars has a fixed length. Its first match after the previous
//! part is always sufficient, so the code never backtracks, and the time is proportional to the name.
//!
//! Patterns are matched from their text, without compilation. End users choose the names of namespaces, which
//! become patterns, and a compiled form could need many times the memory of a malicious pattern.

mod segment;
mod step;

use self::{segment::Segment, step::Element};

/// A pattern.
///
/// `*` matches any bytes, `?` one byte, `[a-c]` one of these, `[^a]` any other, and `\` the next byte
/// literally. As in Redis, an unclosed class ends with the pattern, and only the empty pattern matches the
/// empty name.
#[derive(Clone, Debug)]
pub struct Glob {
    text: Box<[u8]>,
    shape: Shape,
}

impl Glob {
    /// Creates a pattern. Every byte string is valid.
    pub fn new(pattern: &[u8]) -> Self {
        Self { text: pattern.into(), shape: Shape::new(pattern) }
    }

    /// Whether `name` matches.
    pub fn matches(&self, name: &[u8]) -> bool {
        self.shape.matches(&self.text, name)
    }

    /// About how many bytes [`matches`](Self::matches) compares with a name of this length.
    pub fn searched_bytes(&self, name_len: usize) -> usize {
        self.shape.searched_bytes(self.text.len(), name_len)
    }
}

/// Properties of a pattern that rule out most names quickly. The owner stores the text.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    /// Bytes before the first special one. Most patterns are such a prefix and a star.
    prefix_len: u32,
    /// The shortest name that can match.
    name_len_min: u32,
    /// Bytes after the last special one. A name with another suffix is rejected before any search.
    suffix_len: u32,
}

impl Shape {
    pub(super) fn new(pattern: &[u8]) -> Self {
        let is_special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
        let prefix_len = pattern.iter().position(is_special).unwrap_or(pattern.len());
        let mut rest = &pattern[prefix_len..];
        let (mut name_len_min, mut suffix_len) = (prefix_len as u32, 0);
        loop {
            let len = rest.len();
            let Some(step) = Element::next(&mut rest) else { break };
            name_len_min += u32::from(step != Element::Star);
            let is_plain = matches!(step, Element::Byte(_)) && len - rest.len() == 1;
            suffix_len = if is_plain { suffix_len + 1 } else { 0 };
        }
        Self { prefix_len: prefix_len as u32, name_len_min, suffix_len }
    }

    /// Length of the literal prefix of the pattern and of every matching name.
    pub(super) fn prefix_len(self) -> usize {
        self.prefix_len as usize
    }

    /// About how many bytes [`matches`](Self::matches) compares: more for a long pattern, and none for a prefix and a star.
    pub(super) fn searched_bytes(self, pattern_len: usize, name_len: usize) -> usize {
        let behind_prefix = pattern_len - self.prefix_len();
        if behind_prefix <= 1 || name_len < self.name_len_min as usize {
            return 0;
        }
        name_len.saturating_mul(1 + behind_prefix / segment::WORD_BITS)
    }

    /// Whether `name` matches `pattern`, which must belong to this shape.
    pub(super) fn matches(self, pattern: &[u8], name: &[u8]) -> bool {
        // Redis's star does not match the empty name, but it matches an empty rest after a prefix.
        if name.len() < self.name_len_min as usize || name.is_empty() {
            return name.is_empty() && pattern.is_empty();
        }
        let (prefix, rest) = pattern.split_at(self.prefix_len());
        let Some(name) = name.strip_prefix(prefix) else { return false };
        match rest {
            [] => name.is_empty(),
            [b'*'] => true,
            _ => {
                let suffix = &pattern[pattern.len() - self.suffix_len as usize..];
                name.ends_with(suffix) && matches_behind_prefix(rest, name)
            }
        }
    }
}

fn matches_behind_prefix(mut pattern: &[u8], mut name: &[u8]) -> bool {
    loop {
        match (Element::next(&mut pattern), name) {
            (Some(Element::Star), _) => break,
            (Some(step), [byte, behind @ ..]) if step.accepts(*byte) => name = behind,
            (None, []) => return true,
            _ => return false,
        }
    }
    loop {
        while let [b'*', rest @ ..] = pattern {
            pattern = rest;
        }
        let segment = Segment::next(&mut pattern);
        if segment.is_last {
            return segment.ends(name);
        }
        let Some(behind) = segment.find(name) else { return false };
        name = behind;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Glob;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, name, matches) in [
            ("*", "", false),
            ("*", "a", true),
            ("", "", true),
            ("", "a", false),
            ("a*", "a", true),
            ("socket.io#/#*", "socket.io#/#room#", true),
            ("socket.io#/#*", "socket.io#/admin#", false),
            ("h?llo", "hello", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hallo", true),
            (r"a\*c", "a*c", true),
            (r"a\*c", "abc", false),
            (r"*a\*c*", "xa*cx", true),
            (r"*a\*c*", "xabcx", false),
            ("a\\", "a\\", true),
            ("*a\\", "xa\\", true),
            ("[abc", "c", true),
            ("[a-]", "]", true),
            ("[]", "a", false),
            ("[^]", "a", true),
            (r"[\]]", "]", true),
            ("*[*]*", "a*b", true),
            ("*[*]*", "aab", false),
            ("*a*b*c", "xxaxxbxxc", true),
            ("*a*b*c", "xxaxxcxxb", false),
            ("a**b", "ab", true),
            ("?*", "", false),
            ("?*", "x", true),
            ("a*a", "a", false),
            ("*aa*aa", "aaa", false),
            ("*a?c*", "xabxabc", true),
            ("*[ab]", "xxb", true),
            (r"*\ab", "xab", true),
            (r"*\ab", "xbb", false),
            ("*?ab", "ab", false),
            ("a[x]b", "axb", true),
            ("a*b", "axc", false),
        ] {
            assert_eq!(Glob::new(pattern.as_bytes()).matches(name.as_bytes()), matches, "{pattern} {name}");
        }
    }

    /// Trying a long segment at every position would take the product of the lengths: 17 billion steps, which
    /// is minutes.
    #[test]
    fn long_segments_are_matched_in_one_pass() {
        let name = vec![b'a'; 8 * 1024 * 1024];
        for middle in [b"a".as_slice(), b"?"] {
            let pattern = [b"*", middle.repeat(1000).as_slice(), b"b*"].concat();
            assert!(!Glob::new(&pattern).matches(&name));
        }
    }

    /// CVE-2022-36021: this pattern occupies Redis 7.0.8 for years.
    #[test]
    fn many_stars_are_not_exponential() {
        let pattern = b"a*".repeat(500);
        assert!(!Glob::new(&[&pattern[..], b"b"].concat()).matches(&[b'a'; 1000]));
    }

    /// CPU time of this thread: on a busy machine, the elapsed time would be longer.
    fn time_taken() -> Duration {
        let told = std::fs::read_to_string("/proc/thread-self/schedstat").expect("the kernel counts it");
        Duration::from_nanos(told.split(' ').next().and_then(|ns| ns.parse().ok()).expect("nanoseconds"))
    }

    /// Patterns and names that an end user can create through namespaces and rooms. The limit allows for a
    /// build without optimisations. The product of the lengths would take hours.
    #[test]
    fn megabytes_of_pattern_and_name_match_in_time() {
        const LEN: usize = 1024 * 1024;
        let name = vec![b'a'; LEN];
        let repeated = |piece: &str| piece.repeat(LEN / piece.len()).into_bytes();
        for pattern in [
            repeated("a*"),
            repeated("*?a"),
            repeated("*?aaaaaaaaaaaaaaaaaaaaaaa"),
            repeated("*"),
            repeated("?"),
            [b"*", &repeated("?a")[..LEN / 2], b"b*"].concat(),
            [b"*", &repeated("?a")[..2000], b"b*"].concat(),
            [b"*[", &repeated("b")[..], b"]*c"].concat(),
            [b"*[", &repeated("b")[..], b"]?*c"].concat(),
        ] {
            let glob = Glob::new(&pattern);
            let start = time_taken();
            glob.matches(&name);
            let took = time_taken().saturating_sub(start);
            eprintln!("{took:?} for {}...", pattern[..30].escape_ascii());
            assert!(took < Duration::from_secs(1), "{took:?} for {}...", pattern[..30].escape_ascii());
        }
    }
}
