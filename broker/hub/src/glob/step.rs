//! The condition of a pattern for one byte of a name.

/// An element of a pattern.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Element {
    Byte(u8),
    AnyByte,
    Class(Class),
    /// Any number of bytes.
    Star,
}

impl Element {
    /// Takes the next step from a pattern's text.
    pub(super) fn next(pattern: &mut &[u8]) -> Option<Self> {
        let (first, rest) = pattern.split_first()?;
        *pattern = rest;
        Some(match (first, rest) {
            (b'*', _) => Self::Star,
            (b'?', _) => Self::AnyByte,
            (b'[', _) => Self::Class(Class::next(pattern)),
            (b'\\', [escaped, behind @ ..]) => {
                *pattern = behind;
                Self::Byte(*escaped)
            }
            (byte, _) => Self::Byte(*byte),
        })
    }

    pub(super) fn accepts(self, byte: u8) -> bool {
        match self {
            Self::Byte(own) => own == byte,
            Self::AnyByte => true,
            Self::Class(class) => class.contains(byte),
            Self::Star => false,
        }
    }
}

/// One bit for each byte value.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Class([u64; 4]);

impl Class {
    fn insert(&mut self, byte: u8) {
        self.0[usize::from(byte >> 6)] |= 1 << (byte & 63);
    }

    pub(super) fn contains(self, byte: u8) -> bool {
        self.0[usize::from(byte >> 6)] & (1 << (byte & 63)) != 0
    }

    /// Takes a class from a pattern's text, from after its `[` to its `]`.
    fn next(pattern: &mut &[u8]) -> Self {
        let (mut class, mut rest) = (Self::default(), *pattern);
        let is_negated = rest.first() == Some(&b'^');
        if is_negated {
            rest = &rest[1..];
        }
        loop {
            match rest {
                [b'\\', escaped, behind @ ..] => {
                    class.insert(*escaped);
                    rest = behind;
                }
                [b']', behind @ ..] => {
                    rest = behind;
                    break;
                }
                [] => break,
                // In Redis any byte can end a range, even `]`.
                [from, b'-', to, behind @ ..] => {
                    (*from.min(to)..=*from.max(to)).for_each(|byte| class.insert(byte));
                    rest = behind;
                }
                [byte, behind @ ..] => {
                    class.insert(*byte);
                    rest = behind;
                }
            }
        }
        if is_negated {
            class.0 = class.0.map(|bits| !bits);
        }
        *pattern = rest;
        class
    }
}
