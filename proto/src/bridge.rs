//! What a bridge tells the nodes, so that they close the subscribers who miss its messages. It publishes that on [`BRIDGE_CHANNEL`], because
//! every node gets every message.
//!
//! [`BRIDGE_CHANNEL`]: crate::message::BRIDGE_CHANNEL

/// A payload on that channel. A `pattern` matches the channels that the bridge joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum BridgeNews<'a> {
    /// The bridge with this id carries messages. It repeats that several times a second.
    Carries { bridge: u64, pattern: &'a [u8] },
    /// Its silence from now on loses nothing: it has stopped in order, or its successor answers for it.
    Ended { bridge: u64 },
    /// Messages for this broker may be lost.
    Lost { pattern: &'a [u8] },
}

impl<'a> BridgeNews<'a> {
    /// `None` for any other payload, such as those that bridges send each other.
    pub fn parse(payload: &'a [u8]) -> Option<Self> {
        let id = |digits| u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        if let Some(rest) = payload.strip_prefix(b"carries ") {
            let (digits, pattern) = rest.split_at_checked(16)?;
            Some(Self::Carries { bridge: id(digits)?, pattern: pattern.strip_prefix(b" ")? })
        } else if let Some(digits) = payload.strip_prefix(b"ended ") {
            Some(Self::Ended { bridge: id(digits)? })
        } else {
            payload.strip_prefix(b"lost ").map(|pattern| Self::Lost { pattern })
        }
    }

    /// The payload.
    pub fn payload(self) -> Vec<u8> {
        match self {
            Self::Carries { bridge, pattern } => {
                [format!("carries {bridge:016x} ").as_bytes(), pattern].concat()
            }
            Self::Ended { bridge } => format!("ended {bridge:016x}").into(),
            Self::Lost { pattern } => [b"lost ", pattern].concat(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_is_read_as_it_was_written() {
        for news in [
            BridgeNews::Carries { bridge: 7, pattern: b"a b*" },
            BridgeNews::Carries { bridge: u64::MAX, pattern: b"" },
            BridgeNews::Ended { bridge: 7 },
            BridgeNews::Lost { pattern: b"*" },
        ] {
            assert_eq!(BridgeNews::parse(&news.payload()), Some(news));
        }
        for other in ["", "handed over", "1 0 active 1 1", "carries 7 *", "ended x", "lost"] {
            assert_eq!(BridgeNews::parse(other.as_bytes()), None, "{other}");
        }
    }
}
