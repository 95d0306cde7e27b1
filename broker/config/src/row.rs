//! A row of the table of settings, and the macro that creates the table and the struct.

use carillon_proto::secret;
use carillon_system::Contents;

use super::{Given, Kind, Settings, Value, bytes, error::told_again, shell, spelling};

/// The heading of a setting in the help, the sample file and the reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Addresses and authentication of clients.
    Clients,
    /// Limits for clients.
    Limits,
    /// The node's identity and data.
    Node,
    /// The cluster.
    Cluster,
    /// Operation.
    Operators,
}

impl Group {
    /// All groups, in the order of the documentation.
    pub const ALL: [Self; 5] = [Self::Clients, Self::Limits, Self::Node, Self::Cluster, Self::Operators];

    /// The settings of a node under this heading.
    pub fn rows(self) -> impl Iterator<Item = &'static Row> {
        super::TABLE.iter().filter(move |row| row.group == self && row.is_of_node())
    }

    /// The heading.
    pub fn heading(self) -> &'static str {
        match self {
            Self::Clients => "Clients",
            Self::Limits => "Limits",
            Self::Node => "Node",
            Self::Cluster => "Cluster",
            Self::Operators => "Operators",
        }
    }
}

/// The programs that use a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UsedBy {
    Node,
    Sidecar,
    Both,
}

/// The description of a setting.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The setting's name: the flag without `--`, and the key in the file.
    pub name: &'static str,
    /// The setting's environment variable.
    pub variable: &'static str,
    /// The setting's heading.
    pub group: Group,
    /// The setting's valid values.
    pub kind: Kind,
    /// The setting's valid values in words, if the rules between settings allow fewer than `kind`.
    pub narrowed: Option<&'static str>,
    /// The reason for its default, as a sentence.
    pub why: Option<&'static str>,
    /// Whether it can change at run time: in the file and, if Redis has it too, with CONFIG SET.
    pub is_live: bool,
    /// The setting's name in Redis, for CONFIG GET and CONFIG SET.
    pub redis: Option<&'static str>,
    /// The smallest size or time that can work, for a setting in which 0 has a meaning of its own.
    pub(super) working_min: u64,
    pub(super) used_by: UsedBy,
    pub(super) doc: &'static str,
    pub(super) get: fn(&Settings) -> Value,
    pub(super) set: fn(&mut Settings, Value) -> bool,
}

impl Row {
    /// The default values of a row.
    pub(super) const REST: Self = Self {
        name: "",
        variable: "",
        group: Group::Node,
        kind: Kind::Bool,
        narrowed: None,
        why: None,
        is_live: false,
        redis: None,
        working_min: 0,
        used_by: UsedBy::Node,
        doc: "",
        get: |_| Value::Unset,
        set: |_, _| false,
    };

    /// Whether a node uses it.
    pub fn is_of_node(&self) -> bool {
        self.used_by != UsedBy::Sidecar
    }

    /// Whether a sidecar uses it.
    pub fn is_of_sidecar(&self) -> bool {
        self.used_by != UsedBy::Node
    }

    /// The variable that can hold the contents of its file: its own, without `_FILE`.
    pub(super) fn contents_variable(&self) -> Option<&'static str> {
        let variable = self.variable.strip_suffix("_FILE")?;
        self.set(&mut Settings::default(), Value::Hidden(Contents::new(""))).then_some(variable)
    }

    /// If the text is a secret that this setting would print as a path or a name: what to use instead.
    pub(super) fn objection_to_secret(&self, text: &str) -> Option<String> {
        let is_misplaced =
            if secret::has_login(text) { !self.takes_login() } else { secret::is_contents(text) };
        is_misplaced.then(|| match self.contents_variable() {
            Some(variable) => format!("the path of a file, or put its contents into {variable}"),
            None => self.allowed(),
        })
    }

    /// The setting's value in these settings. The name of a file is hidden if it may be the contents.
    pub(super) fn get_for_output(&self, settings: &Settings) -> Value {
        match self.get(settings) {
            Value::Text(path)
                if self.name.ends_with("-file") && Contents::from(&path).to_string() != path =>
            {
                Value::Hidden(path.into())
            }
            value => value,
        }
    }

    /// Parses a value in any of its usual spellings. [`allowed`](Self::allowed) describes the valid ones.
    pub fn parse(&self, given: &Given) -> Option<Value> {
        self.kind.parse(&spelling::plain(self, given)).filter(|value| self.allows(value))
    }

    /// Whether the setting may have this value.
    pub fn allows(&self, value: &Value) -> bool {
        let is_too_small = matches!(value, Value::Number(number) if (1..self.working_min).contains(number));
        self.kind.allows(value) && !is_too_small && self.leftover(&self.kind.show(value)).is_none()
    }

    /// If the text has something that a shell should have replaced: the cause, and what to do.
    pub(super) fn leftover(&self, text: &str) -> Option<&'static str> {
        if self.takes_login() { shell::leftover_in_url(text) } else { shell::leftover(text) }
    }

    /// Whether the value can be an address with a password.
    pub(super) fn takes_login(&self) -> bool {
        matches!(self.name, "to" | "keys-at")
    }

    /// For a time, the milliseconds in the unit that ends its name.
    pub(super) fn unit_ms(&self) -> Option<u64> {
        match self.name.rsplit_once('-')?.1 {
            "ms" => Some(1),
            "s" => Some(1_000),
            _ => None,
        }
    }

    /// What to use instead of this invalid text, with a hint at the likely mistake.
    pub(super) fn advice(&self, text: &str) -> String {
        // Only a path keeps the white space around it.
        if let Some(cause) = self.leftover(if matches!(self.kind, Kind::Path) { text } else { text.trim() }) {
            return format!("{}; {cause}", self.allowed());
        }
        let hint = match self.kind {
            Kind::Bytes { .. } => {
                self.with_likely_unit(text).map(|size| format!("; did you mean {}?", told_again(&size)))
            }
            Kind::Number { .. }
                if self.unit_ms().is_some()
                    && text.starts_with(char::is_numeric)
                    && text.ends_with(char::is_alphabetic) =>
            {
                Some("; the number can have one unit: ms, s, m or h".to_owned())
            }
            Kind::Number { min: 1.., .. } if self.unit_ms().is_some() && text.trim() == "0" => {
                Some("; 0 does not turn it off".to_owned())
            }
            Kind::Number { .. } if self.unit_ms() == Some(1) => {
                let seconds = format!("{}s", text.trim());
                self.parse(&Given::Text(seconds.clone()))
                    .map(|_| format!("; did you mean {}?", told_again(&seconds)))
            }
            Kind::List(_) if spelling::entries(self, text).contains(&"") => {
                Some("; an entry is empty: set its variable, or remove the extra comma or space".to_owned())
            }
            _ => None,
        };
        self.allowed() + &hint.unwrap_or_default()
    }

    /// An invalid text for its error. A login need not have the form of a URL.
    pub(super) fn told_again(&self, text: &str) -> String {
        if self.takes_login() && text.contains('@') { secret::HIDDEN.to_owned() } else { told_again(text) }
    }

    /// The number with a unit that makes it a valid size. The unit of the default comes first.
    fn with_likely_unit(&self, number: &str) -> Option<String> {
        let is_small = matches!(self.get(&Settings::default()), Value::Number(1..bytes::MIB));
        let units = if is_small { ["KiB", "MiB"] } else { ["MiB", "KiB"] };
        let mut sizes = units.into_iter().map(|unit| format!("{}{unit}", number.trim()));
        sizes.find(|size| self.parse(&Given::Text(size.clone())).is_some())
    }

    /// The setting's description.
    pub fn help(&self) -> &'static str {
        self.doc.trim()
    }

    /// The setting's value in these settings.
    pub fn get(&self, settings: &Settings) -> Value {
        (self.get)(settings)
    }

    /// Sets a value from [`Kind::parse`] or [`get`](Self::get). Returns whether it has the right type.
    pub fn set(&self, settings: &mut Settings, value: Value) -> bool {
        (self.set)(settings, value)
    }

    /// The setting's value in these settings, as text. Contents that a program has provided are hidden, and so are passwords in addresses.
    pub fn show(&self, settings: &Settings) -> String {
        let text = self.kind.show(&self.get_for_output(settings));
        match text.rsplit_once('@') {
            _ if !self.is_of_node() && text.contains("password=") => "…".to_owned(),
            Some((_, host)) if !self.is_of_node() => format!("…@{host}"),
            _ => text,
        }
    }

    /// When a new value takes effect, as text.
    pub fn takes_effect(&self) -> String {
        match (self.is_live, self.redis) {
            (false, _) => "after a restart".to_owned(),
            (true, None) => "at run time".to_owned(),
            (true, Some(redis)) => format!("at run time, also with CONFIG SET {redis}"),
        }
    }

    /// The setting's valid values, for people.
    pub fn allowed(&self) -> String {
        match (self.narrowed, self.kind) {
            (Some(words), _) => words.to_owned(),
            (None, Kind::Bytes { max, .. }) if self.working_min > 0 => {
                format!("0, or {}", Kind::Bytes { min: self.working_min, max }.allowed())
            }
            (None, Kind::Number { max, .. }) if self.working_min > 0 => {
                format!("0, or {}", Kind::Number { min: self.working_min, max }.allowed())
            }
            (None, kind) => kind.allowed(),
        }
    }
}

/// The row of a setting.
pub fn row(name: &str) -> Option<&'static Row> {
    super::TABLE.iter().find(|row| row.name == name)
}

/// Converts `lease_ms` to `lease-ms`.
pub(super) const fn name<const LEN: usize>(field: &str) -> [u8; LEN] {
    spell("", field, false)
}

/// Converts `lease_ms` to `CARILLON_LEASE_MS`.
pub(super) const fn variable<const LEN: usize>(field: &str) -> [u8; LEN] {
    spell(PREFIX, field, true)
}

/// The prefix of every variable.
pub(super) const PREFIX: &str = "CARILLON_";

const fn spell<const LEN: usize>(prefix: &str, field: &str, is_variable: bool) -> [u8; LEN] {
    let mut spelled = [0; LEN];
    let mut at = 0;
    while at < LEN {
        spelled[at] = if at < prefix.len() {
            prefix.as_bytes()[at]
        } else {
            match field.as_bytes()[at - prefix.len()] {
                b'_' if !is_variable => b'-',
                byte if is_variable => byte.to_ascii_uppercase(),
                byte => byte,
            }
        };
        at += 1;
    }
    spelled
}

/// Converts the result of [`spell`] to text.
pub(super) const fn text(spelled: &'static [u8]) -> &'static str {
    match str::from_utf8(spelled) {
        Ok(text) => text,
        Err(_) => panic!("fields have ASCII names"),
    }
}

/// Declares the settings: the struct, its defaults, and the table.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:expr, { $($key:ident: $value:expr),+ $(,)? }
    )+) => {
        /// All settings of a node: fields to read them, and methods with the same names to change them.
        ///
        /// ```
        /// # use carillon_config as carillon_broker;
        /// use carillon_broker::Settings;
        ///
        /// let settings = Settings::default()
        ///     .name("a")
        ///     .client_addr(([10, 0, 0, 1], 6379))
        ///     .data_dir("/var/lib/chat")
        ///     .allow_anonymous(true)
        ///     .shards(2);
        /// assert_eq!(settings.check(), Ok(()));
        /// assert_eq!(settings.clients_max, 10_000, "what is not set has its default");
        /// ```
        ///
        /// Each method accepts everything that [converts](super::IntoSetting) to the field's type, such as texts and paths; for
        /// an `Option`, the value inside. [`check`](Self::check) checks ranges and combinations; a node calls it before it
        /// starts.
        #[derive(Clone, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Settings {
            $($(#[doc = $doc])+ pub $field: $type,)+
        }

        impl Settings {
            $(
                $(#[doc = $doc])+
                #[must_use]
                pub fn $field(mut self, $field: impl IntoSetting<$type>) -> Self {
                    self.$field = $field.into_setting();
                    self
                }
            )+
        }

        impl Default for Settings {
            fn default() -> Self {
                Self { $($field: $default,)+ }
            }
        }

        /// Every setting, once.
        #[allow(clippy::needless_update, reason = "few rows say everything")]
        pub static TABLE: &[Row] = &[$(Row {
            name: {
                const LEN: usize = stringify!($field).len();
                const NAME: [u8; LEN] = row::name(stringify!($field));
                row::text(&NAME)
            },
            variable: {
                const LEN: usize = row::PREFIX.len() + stringify!($field).len();
                const NAME: [u8; LEN] = row::variable(stringify!($field));
                row::text(&NAME)
            },
            doc: concat!($($doc),+),
            get: |settings| settings.$field.to_value(),
            set: |settings, value| {
                Typed::from_value(value).map(|value| settings.$field = value).is_some()
            },
            $($key: $value,)+
            ..Row::REST
        }),+];
    };
}

pub(super) use settings;
