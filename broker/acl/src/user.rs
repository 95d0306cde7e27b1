//! A user with passwords and rights.

use super::{
    PasswordHash, Selector,
    rule::{Known, RuleError, has_spaces},
};

/// A user. As in Redis, a [new](User::new) one has no rights and accepts no password.
#[derive(Clone, Debug)]
pub struct User {
    /// The user's name.
    pub name: Box<[u8]>,
    /// Distinguishes it from an earlier user with the same name; 0 if it is not stored.
    pub created: u64,
    is_enabled: bool,
    /// Accepts any password.
    is_nopass: bool,
    /// The option for RESTORE, which does not exist here. Stored and returned.
    sanitizes: Option<bool>,
    passwords: Vec<PasswordHash>,
    /// The root selector comes first.
    pub(super) selectors: Vec<Selector>,
}

/// Whether a user can have this name.
pub fn is_valid_name(name: &[u8]) -> bool {
    !name.is_empty() && !has_spaces(name)
}

impl User {
    /// A user without rights and without a password that works.
    pub fn new(name: &[u8]) -> Self {
        Self {
            name: name.into(),
            created: 0,
            is_enabled: false,
            is_nopass: false,
            sanitizes: None,
            passwords: Vec::new(),
            selectors: vec![Selector::default()],
        }
    }

    /// A user with all rights and without a password: the default user of a new server.
    pub fn unrestricted(name: &[u8]) -> Self {
        Self { is_enabled: true, is_nopass: true, selectors: vec![Selector::all()], ..Self::new(name) }
    }

    /// Applies a rule of ACL SETUSER. After an error the user must not be used.
    pub fn apply(&mut self, rule: &[u8], known: Known) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"" => {}
            b"on" => self.is_enabled = true,
            b"off" => self.is_enabled = false,
            b"nopass" => {
                self.is_nopass = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.is_nopass = false;
                self.passwords.clear();
            }
            b"sanitize-payload" => self.sanitizes = Some(true),
            b"skip-sanitize-payload" => self.sanitizes = Some(false),
            b"clearselectors" => self.selectors.truncate(1),
            b"reset" => {
                *self = Self { created: self.created, sanitizes: Some(true), ..Self::new(&self.name) };
            }
            [b'>' | b'#', ..] => self.add_password(hash(rule)?),
            [b'<' | b'!', ..] => return self.remove_password(hash(rule)?),
            [b'(', .., b')'] => {
                let mut selector = Selector::default();
                let words = rule[1..rule.len() - 1].split(u8::is_ascii_whitespace);
                for word in words.filter(|word| !word.is_empty()) {
                    if word.ends_with(b")") {
                        // In the description, the selector would end here, and the rest would apply to the
                        // user.
                        return Err(RuleError::Syntax);
                    }
                    selector.apply(word, known)?;
                }
                self.selectors.push(selector);
            }
            _ => return self.selectors[0].apply(rule, known),
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.is_nopass = false;
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), RuleError> {
        let count = self.passwords.len();
        self.passwords.retain(|known| *known != hash);
        if self.passwords.len() < count { Ok(()) } else { Err(RuleError::NoSuchPassword) }
    }

    /// Checks a password. Compares every hash, whichever matches.
    ///
    /// The password may have a line end. A Secret from `echo` has one: the node drops it from its setting, but applications send it.
    pub fn accepts(&self, password: &[u8]) -> bool {
        let line = password.strip_suffix(b"\n").unwrap_or(password);
        let [whole, bare] = [password, line.strip_suffix(b"\r").unwrap_or(line)].map(PasswordHash::of);
        let fits = self
            .passwords
            .iter()
            .fold(false, |fits, known| fits | known.matches(&whole) | known.matches(&bare));
        self.is_enabled && (self.is_nopass || fits)
    }

    /// Whether it accepts any password.
    pub fn is_nopass(&self) -> bool {
        self.is_nopass
    }

    /// Whether new connections have this user without authentication: the default user of an open server.
    pub fn is_open(&self) -> bool {
        self.is_nopass && self.is_enabled
    }

    /// Whether it needs no checks.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted)
    }

    /// The user's flags for ACL GETUSER.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.is_nopass.then_some("nopass"));
        flags.extend(
            self.sanitizes.map(|does| if does { "sanitize-payload" } else { "skip-sanitize-payload" }),
        );
        flags
    }

    /// The hashes of its passwords.
    pub fn passwords(&self) -> &[PasswordHash] {
        &self.passwords
    }

    /// The user's root selector.
    pub fn own_selector(&self) -> &Selector {
        &self.selectors[0]
    }

    /// The user's other selectors.
    pub fn more_selectors(&self) -> &[Selector] {
        &self.selectors[1..]
    }

    /// Rules that create this user from a new one.
    pub fn describe(&self) -> Vec<u8> {
        let mut words: Vec<Vec<u8>> = self.flags().iter().map(|flag| flag.as_bytes().to_vec()).collect();
        words.extend(self.passwords.iter().map(|hash| format!("#{hash}").into_bytes()));
        words.push(self.describe_rights());
        words.join(&b' ')
    }

    /// The part of these rules that is about commands, keys and channels.
    pub fn describe_rights(&self) -> Vec<u8> {
        let mut words = vec![self.selectors[0].describe()];
        let more = self.more_selectors().iter();
        words.extend(more.map(|selector| [b"(", &*selector.describe(), b")"].concat()));
        words.join(&b' ')
    }
}

/// The hash in a rule about a password.
fn hash(rule: &[u8]) -> Result<PasswordHash, RuleError> {
    match rule {
        [b'>' | b'<', password @ ..] => Ok(PasswordHash::of(password)),
        [_, hex @ ..] => PasswordHash::from_hex(hex).ok_or(RuleError::BadHash),
        [] => Err(RuleError::Syntax),
    }
}
