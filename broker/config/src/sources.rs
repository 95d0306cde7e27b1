//! The sources of settings, in ascending order of precedence: default, variables of Redis's images, variables with the contents
//! of files, file, environment, arguments of redis-server, flags.

use std::{fmt, path::PathBuf};

use carillon_proto::secret::HIDDEN;
use carillon_system::Contents;

use super::{
    ConfigError, Given, Origin, Row, Settings, TABLE, Value,
    entry::{Entry, place, wrong_value},
    error::told_again,
    file::{self, CONFIG},
    redis::RedisSettings,
    retired::{RETIRED, is_retired, row_or_retired},
    row::PREFIX,
    shell,
};

/// The variable with the path of the file.
pub const CONFIG_VARIABLE: &str = "CARILLON_CONFIG";

/// Settings from the command line, the environment and a file. Each call of [`load`](Self::load) reads the
/// file again.
#[derive(Clone, Default)]
pub struct Sources {
    file: Option<PathBuf>,
    redis: RedisSettings,
    /// From variables such as `CARILLON_PASSWORD`. A file takes precedence, because clients use that variable, too.
    contents: Vec<Entry>,
    variables: Vec<Entry>,
    flags: Vec<Entry>,
    unknown_variables: Vec<String>,
}

/// Omits the values, which may be secret.
impl fmt::Debug for Sources {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sources").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Sources {
    /// Adds settings from environment variables. Ignores empty ones. Unknown names cause only a warning, because they may
    /// belong to other programs.
    #[must_use]
    pub fn with_variables(mut self, variables: impl IntoIterator<Item = (String, String)>) -> Self {
        for (name, text) in variables {
            if text.is_empty() || !name.starts_with(PREFIX) {
                continue;
            }
            if name == CONFIG_VARIABLE {
                self.file.get_or_insert(text.into());
            } else if let Some(row) = TABLE.iter().chain(RETIRED).find(|row| row.variable == name) {
                self.variables.push(Entry { row, given: Given::Text(text), origin: Origin::Variable });
            } else if let Some(row) = TABLE.iter().find(|row| row.contents_variable() == Some(&name)) {
                let given = Given::Contents(Contents::given_by(&name, text));
                self.contents.push(Entry { row, given, origin: Origin::Other(name) });
            } else if !is_service_link(&name, &text) {
                self.unknown_variables.push(name);
            }
        }
        self
    }

    /// Adds settings from the process's environment. Ignores variables that are not Unicode.
    #[must_use]
    pub fn with_environment(self) -> Self {
        let text = |text: std::ffi::OsString| text.into_string().ok();
        self.with_variables(std::env::vars_os().filter_map(|(name, value)| Some((text(name)?, text(value)?))))
    }

    /// Adds the arguments of redis-server with the redis.conf that they name, and the variables of Redis's images, which
    /// `variable` looks up. Like Redis, the node then listens on all addresses by default.
    pub fn with_redis_server(
        self,
        args: &[String],
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        // A node with its own port for TLS keeps the other one on loopback.
        let is_open = !self.load().is_ok_and(|own| own.is_given("tls-addr"));
        Ok(Self { redis: RedisSettings::read(args, variable, is_open)?, ..self })
    }

    /// Fails at the first start in place of a Redis that has left keys.
    pub fn check_files_of_redis(&self) -> Result<(), ConfigError> {
        self.redis.stored_files.check(&self.load()?.settings.data_dir)
    }

    /// Adds a setting from a flag. Returns whether the setting exists.
    pub fn add_flag(&mut self, name: &str, given: Given) -> bool {
        if let (CONFIG, Given::Text(path)) = (name, &given) {
            self.file = Some(path.into());
            return true;
        }
        let row = row_or_retired(name);
        self.flags.extend(row.map(|row| Entry { row, given, origin: Origin::Flag }));
        row.is_some()
    }

    /// The configuration file, if there is one.
    pub fn file(&self) -> Option<&std::path::Path> {
        self.file.as_deref()
    }

    /// Reads the file and determines the value of each setting. Reads no other file, and writes nothing.
    pub fn load(&self) -> Result<Configuration, ConfigError> {
        let file = self.file.as_deref().map(file::read).transpose()?.unwrap_or_default();
        let RedisSettings { defaults, arguments, warnings, .. } = &self.redis;
        let layers = [defaults, &self.contents, &file, &self.variables, arguments, &self.flags];
        let mut loaded = Configuration::from_entries(layers.into_iter().flatten())?;
        let overridden = self.contents.iter().filter_map(|entry| {
            let (row, _, origin) = loaded
                .rows()
                .find(|(row, _, origin)| row.name == entry.row.name && **origin != entry.origin)?;
            Some(format!(
                "{} has no effect here, because {} is set",
                entry.origin.of(row),
                place(row, origin)
            ))
        });
        loaded.without_effect = overridden.chain(warnings.clone()).collect();
        Ok(Configuration { unknown_variables: self.unknown_variables.clone(), ..loaded })
    }
}

/// Whether Kubernetes has set this variable for a service whose name begins with `carillon`.
fn is_service_link(name: &str, text: &str) -> bool {
    let has_port_number =
        name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
    has_port_number
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT") && text.contains("://")
}

/// Settings with their sources.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// The settings.
    pub settings: Settings,
    /// The source of each setting, in the order of the table.
    origins: Vec<Origin>,
    /// Retired settings that a source contains, with the source.
    retired: Vec<(&'static Row, Origin)>,
    /// Variables that look like settings, but are none.
    unknown_variables: Vec<String>,
    /// Warnings about overridden secrets and ignored settings of Redis.
    without_effect: Vec<String>,
}

impl Default for Configuration {
    fn default() -> Self {
        Self {
            settings: Settings::default(),
            origins: vec![Origin::Default; TABLE.len()],
            retired: Vec::new(),
            unknown_variables: Vec::new(),
            without_effect: Vec::new(),
        }
    }
}

impl Configuration {
    /// Settings from the text of a file.
    pub fn from_toml(text: &str) -> Result<Self, ConfigError> {
        Self::from_entries(&file::parse(&file::no_path(), text)?)
    }

    /// In ascending order of precedence. Overridden values must be valid, too.
    fn from_entries<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Result<Self, ConfigError> {
        let mut configuration = Self::default();
        for entry in entries {
            configuration.take(entry)?;
        }
        configuration.settings.check().map_err(|error| {
            let origins = error.settings.iter().filter_map(|name| configuration.told_origin(name)).collect();
            ConfigError::Together { error, origins }
        })?;
        Ok(configuration)
    }

    fn take(&mut self, entry: &Entry) -> Result<(), ConfigError> {
        if is_retired(entry.row) {
            self.retired.push((entry.row, entry.origin.clone()));
            return Ok(());
        }
        if let Some(allowed) = entry.row.objection_to_secret(&entry.given.text()) {
            return Err(ConfigError::Value {
                place: place(entry.row, &entry.origin),
                value: HIDDEN.to_owned(),
                allowed,
            });
        }
        if let Given::Contents(secret) = &entry.given
            && secret.text().is_ok_and(|text| shell::is_placeholder(&String::from_utf8_lossy(&text)))
        {
            // Anybody who reads the manifest would know this secret.
            return Err(ConfigError::Value {
                place: place(entry.row, &entry.origin),
                value: HIDDEN.to_owned(),
                allowed: format!("the secret itself; {}", shell::VARIABLE),
            });
        }
        let value = entry.row.parse(&entry.given);
        if !value.is_some_and(|value| entry.row.set(&mut self.settings, value)) {
            return Err(wrong_value(entry.row, &entry.origin, &entry.given));
        }
        let index = TABLE.iter().position(|row| row.name == entry.row.name);
        if let Some(origin) = index.and_then(|index| self.origins.get_mut(index)) {
            *origin = entry.origin.clone();
        }
        Ok(())
    }

    /// Every setting with its value and source.
    pub fn rows(&self) -> impl Iterator<Item = (&'static Row, Value, &Origin)> {
        TABLE.iter().zip(&self.origins).map(|(row, origin)| (row, row.get(&self.settings), origin))
    }

    /// Whether a source contains this setting.
    pub fn is_given(&self, name: &str) -> bool {
        self.rows().any(|(row, _, origin)| row.name == name && !matches!(origin, Origin::Default))
    }

    /// A line for each setting without effect on a node.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.warnings_for("node", Row::is_of_node)
    }

    /// The same for a sidecar.
    pub fn sidecar_warnings(&self) -> impl Iterator<Item = String> {
        // The image sets the data folder for every command.
        self.warnings_for("sidecar", |row| row.is_of_sidecar() || row.name == "data-dir")
    }

    fn warnings_for(&self, program: &'static str, is_used: fn(&Row) -> bool) -> impl Iterator<Item = String> {
        let unused =
            self.rows().filter(move |(row, _, origin)| !is_used(row) && !matches!(origin, Origin::Default));
        let unused = unused.map(move |(row, _, origin)| {
            format!("{} is no setting of a {program} and has no effect", place(row, origin))
        });
        let unknown = self.unknown_variables.iter().map(move |name| {
            let advice = file::nearest(name).map(|row| {
                // A secret in the variable for a path would appear in an error.
                let contents = row.contents_variable().filter(|_| !name.ends_with("FILE"));
                format!("; did you mean {}?", contents.unwrap_or(row.variable))
            });
            format!(
                "{} is no setting of a {program} and has no effect{}",
                told_again(name),
                advice.unwrap_or_default()
            )
        });
        let retired = self.retired.iter().map(|(row, origin)| {
            let place = place(row, origin);
            format!("{place} no longer has an effect: {}; remove it", row.why.unwrap_or_default())
        });
        retired.chain(unused).chain(unknown).chain(self.without_effect.clone())
    }

    /// The source of a setting, for an error that names flags.
    fn told_origin(&self, name: &str) -> Option<String> {
        let (row, _, origin) = self.rows().find(|(row, _, _)| row.name == name)?;
        let is_told = !matches!(origin, Origin::Flag);
        is_told.then(|| format!("{name}: {}", origin.of(row)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Given {
        Given::Text(text.to_owned())
    }

    /// A file, variables, and flags.
    fn sources(
        file: &str,
        variables: &[(&str, &str)],
        flags: &[(&str, &str)],
    ) -> Result<Configuration, String> {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("c.toml");
        std::fs::write(&path, file).expect("writes");
        let mut sources = Sources::default();
        sources.add_flag(CONFIG, text(&path.display().to_string()));
        for (name, value) in flags {
            assert!(sources.add_flag(name, text(value)), "no flag {name}");
        }
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let loaded = sources.with_variables(variables).load();
        loaded.map_err(|error| error.to_string().replace(&path.display().to_string(), "c.toml"))
    }

    fn origin(configuration: &Configuration, name: &str) -> String {
        let found = configuration.rows().find(|(row, _, _)| row.name == name);
        let (row, _, origin) = found.expect("there is such a setting");
        let told = origin.of(row).to_string();
        told.rsplit_once('/').map_or(told.clone(), |(_, file)| file.to_owned())
    }

    #[test]
    fn flags_override_the_environment_which_overrides_the_file() {
        let file = "\nname = 'file'\nshards = 2\nclients-max = 20\n";
        let variables = [("CARILLON_SHARDS", "3"), ("CARILLON_CLIENTS_MAX", "30")];
        let loaded = sources(file, &variables, &[("clients-max", "40")]).expect("is right");
        let Settings { name, shards, clients_max, tcp_keepalive_s, .. } = &loaded.settings;
        assert_eq!((name.as_str(), *shards, *clients_max, *tcp_keepalive_s), ("file", 3, 40, 4));
        let origins = ["name", "shards", "clients-max", "tcp-keepalive-s"].map(|name| origin(&loaded, name));
        assert_eq!(origins, ["c.toml:2", "CARILLON_SHARDS", "--clients-max", "default"]);
    }

    #[test]
    fn an_invalid_value_is_reported_with_its_source_and_the_allowed_values() {
        let allowed = "is invalid; use a whole number from 1 to 64";
        let told = |loaded: Result<Configuration, String>| loaded.expect_err("is wrong");
        assert_eq!(told(sources("\nshards = 0", &[], &[])), format!("c.toml:2: shards '0' {allowed}"));
        let variable = told(sources("", &[("CARILLON_SHARDS", "x\n")], &[]));
        assert_eq!(variable, format!("CARILLON_SHARDS 'x\\n' {allowed}"));
        assert_eq!(told(sources("", &[], &[("shards", "65")])), format!("--shards '65' {allowed}"));
        // An overridden value must be valid, too: otherwise the error would appear with a later change.
        assert!(sources("shards = 0", &[], &[("shards", "1")]).is_err());
    }

    #[test]
    fn conflicting_settings_are_reported_with_their_sources() {
        let file = "peer-addr = '127.0.0.1:7379'\ncluster-secret-file = 's'\nlease-ms = 900";
        let told = sources(file, &[("CARILLON_ELECTION_MS", "151")], &[]).expect_err("is wrong");
        assert!(told.starts_with("--lease-ms 900 is too short for --election-ms 151"), "{told}");
        assert!(told.ends_with("(lease-ms: c.toml:3, election-ms: CARILLON_ELECTION_MS)"), "{told}");
    }

    #[test]
    fn empty_and_unknown_variables_are_ignored() {
        let variables = [("CARILLON_SHARDS", ""), ("CARILLON_PORT", "tcp://10.0.0.1:80"), ("SHARDS", "x")];
        let loaded = sources("shards = 2", &variables, &[]).expect("is right");
        assert_eq!(origin(&loaded, "shards"), "c.toml:1");
    }

    #[test]
    fn misspelled_variables_are_reported_and_service_links_are_not() {
        let variables = [
            ("CARILLON_PASWORD", "secret"),
            ("CARILLON_SHARD", "2"),
            ("CARILLON_PORT", "tcp://10.0.0.1:6379"),
            ("CARILLON_PORT_6379_TCP_ADDR", "10.0.0.1"),
            ("CARILLON_READY_SERVICE_HOST", "10.0.0.2"),
            ("CARILLON_SERVICE_PORT_REDIS", "6379"),
        ];
        let warnings: Vec<String> = sources("", &variables, &[]).expect("is right").warnings().collect();
        let told = |wrong, right| {
            format!("{wrong} is no setting of a node and has no effect; did you mean {right}?")
        };
        assert_eq!(
            warnings,
            [told("CARILLON_PASWORD", "CARILLON_PASSWORD"), told("CARILLON_SHARD", "CARILLON_SHARDS")]
        );
    }

    #[test]
    fn a_file_overrides_the_variable_with_its_contents() {
        let loaded =
            sources("password-file = 'p'", &[("CARILLON_PASSWORD", "secret")], &[]).expect("is right");
        assert_eq!(loaded.settings.password_file, Some("p".into()));
        let warning: String = loaded.warnings().collect();
        assert!(warning.starts_with("CARILLON_PASSWORD has no effect here"), "{warning}");
    }

    #[test]
    fn the_config_file_flag_overrides_the_variable() {
        let error = sources("shards = 0", &[(CONFIG_VARIABLE, "nowhere.toml")], &[]).expect_err("is wrong");
        assert!(error.starts_with("c.toml:1: "), "{error}");
        let variable = [(CONFIG_VARIABLE.to_owned(), "nowhere.toml".to_owned())];
        let error = Sources::default().with_variables(variable).load().expect_err("is not there");
        assert!(
            error.to_string().starts_with("the configuration file nowhere.toml cannot be read"),
            "{error}"
        );
    }

    #[test]
    fn an_embedded_node_needs_no_source() {
        let settings = Settings::default().shards(2);
        assert_eq!(settings.check(), Ok(()));
        assert_eq!(Sources::default().load().expect("is right").settings, Settings::default());
    }
}
