//! Translates the settings of a Redis container into those of a node.

mod directive;
mod stored_files;
mod table;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use carillon_system::Contents;

use self::{directive::Directive, stored_files::StoredFiles, table::Effect};
use super::{ConfigError, Given, Kind, Origin, StringsWhenFull, entry::Entry, error::told_again, row};

const PROGRAM: &str = "redis-server";
const PORT_DEFAULT: u16 = 6379;
const ALL_ADDRESSES: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];

/// Settings that were written for Redis.
#[derive(Clone, Default)]
pub(super) struct RedisSettings {
    /// From Redis's defaults and the variables and mounted files of its images. The node's own settings take precedence.
    pub(super) defaults: Vec<Entry>,
    /// From the command line and its file.
    pub(super) arguments: Vec<Entry>,
    /// About directives that are ignored, or followed only in part.
    pub(super) warnings: Vec<String>,
    pub(super) stored_files: StoredFiles,
}

impl RedisSettings {
    /// With `is_open`, the default is to listen on all addresses.
    pub(super) fn read(
        args: &[String],
        variable: impl Fn(&str) -> Option<String>,
        is_open: bool,
    ) -> Result<Self, ConfigError> {
        let mut translation = Translation::default();
        // The data folder remembers the limits of an earlier start, and Redis does not.
        translation.set("strings-bytes-max", "0", PROGRAM);
        translation.set("strings-when-full", "refuse", PROGRAM);
        if is_open {
            translation.listen(PROGRAM);
        }
        for (name, effect) in table::VARIABLES {
            for name in [(*name).to_owned(), name.replace("REDIS", "VALKEY")] {
                if let Some(value) = variable(&name).filter(|value| !value.is_empty()) {
                    translation
                        .apply(&Directive { place: name.clone(), name, values: vec![value] }, *effect)?;
                }
            }
        }
        for path in mounted_files(&variable) {
            translation.apply_all(&directive::of_file(&path)?)?;
        }
        for name in table::ARGUMENT_VARIABLES {
            translation
                .apply_arguments(name, &directive::words(name, &variable(name).unwrap_or_default())?)?;
        }
        let mut defaults = std::mem::take(&mut translation.entries);
        translation.apply_arguments(PROGRAM, args)?;
        if translation.tls_port != 0 {
            // Redis's default.
            defaults.insert(
                0,
                entry("tls-client-auth", Given::Text("required".to_owned()), "tls-auth-clients is not 'no'"),
            );
        }
        let ignored = Vec::from_iter(translation.ignored).join(", ");
        let warning =
            (!ignored.is_empty()).then(|| format!("these settings of Redis have no effect: {ignored}"));
        let warnings = warning.into_iter().chain(translation.policy_warning).collect();
        Ok(Self {
            defaults,
            arguments: translation.entries,
            warnings,
            stored_files: translation.stored_files,
        })
    }
}

/// The files that Bitnami's images read although no argument names them. One that is unreadable counts: it may have a password.
fn mounted_files(variable: impl Fn(&str) -> Option<String>) -> impl Iterator<Item = PathBuf> {
    let of_image = |name: &str| {
        let overrides =
            variable(&format!("{}_OVERRIDES_FILE", name.to_uppercase())).filter(|path| !path.is_empty());
        [
            format!("/opt/bitnami/{name}/etc/{name}.conf"),
            format!("/opt/bitnami/{name}/mounted-etc/{name}.conf"),
            overrides.unwrap_or_else(|| format!("/opt/bitnami/{name}/mounted-etc/overrides.conf")),
        ]
    };
    let paths = ["redis", "valkey"].map(of_image).into_iter().flatten().map(PathBuf::from);
    paths.filter(|path| path.try_exists().unwrap_or(true))
}

fn entry(setting: &str, given: Given, place: &str) -> Entry {
    Entry {
        row: row(setting).expect("effects name settings"),
        given,
        origin: Origin::Other(place.to_owned()),
    }
}

/// The result of the directives so far.
#[derive(Default)]
struct Translation {
    entries: Vec<Entry>,
    ignored: BTreeSet<String>,
    policy_warning: Option<String>,
    stored_files: StoredFiles,
    /// Empty for all addresses.
    bind: Vec<IpAddr>,
    port: Option<u16>,
    tls_port: u16,
}

impl Translation {
    fn apply_arguments(&mut self, source: &str, args: &[String]) -> Result<(), ConfigError> {
        self.apply_all(&directive::of_arguments(source, args)?)
    }

    fn apply_all(&mut self, directives: &[Directive]) -> Result<(), ConfigError> {
        directives.iter().try_for_each(|directive| self.apply(directive, table::effect(&directive.name)))
    }

    fn apply(&mut self, directive: &Directive, effect: Effect) -> Result<(), ConfigError> {
        let Directive { name, values, place } = directive;
        let invalid = |value: &str, allowed: &str| ConfigError::Value {
            place: place.clone(),
            value: told_again(value),
            allowed: allowed.to_owned(),
        };
        let port = || directive.value().and_then(|value| value.parse().map_err(|_| invalid(value, "a port")));
        if let [value] = &values[..] {
            self.stored_files.note(name, value);
        }
        match effect {
            Effect::Setting(setting) => {
                let is_switch =
                    values.is_empty() && row(setting).is_some_and(|row| matches!(row.kind, Kind::Bool));
                self.set(setting, if is_switch { "true" } else { directive.value()? }, place);
            }
            Effect::Words(setting, words) => {
                let value = directive.value()?;
                let Some((_, own)) = words.iter().find(|(word, _)| value.eq_ignore_ascii_case(word)) else {
                    let allowed: Vec<_> = words.iter().map(|(word, _)| *word).collect();
                    return Err(invalid(value, &allowed.join(" or ")));
                };
                self.set(setting, own, place);
            }
            Effect::Unless(harmless, effect) => {
                if !harmless.contains(&&*directive.value()?.to_ascii_lowercase()) {
                    self.apply(directive, *effect)?;
                } else if let Effect::Setting(setting) | Effect::Words(setting, _) = effect {
                    self.unset(setting);
                }
            }
            Effect::Refused(what) => return Err(directive.error(what)),
            Effect::Password => match directive.value()? {
                "" => self.unset("password-file"),
                password => {
                    let given = Given::Contents(Contents::given_by(place, password));
                    self.entries.push(entry("password-file", given, place));
                }
            },
            Effect::Bind => {
                let text = values.join(" ");
                self.bind =
                    addresses(&text).ok_or_else(|| invalid(&text, "IP addresses, such as 0.0.0.0"))?;
                self.listen(place);
            }
            Effect::Loopback => {
                self.bind = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
                self.listen(place);
            }
            Effect::Port => {
                if self.port.replace(port()?) == Some(0) || self.port == Some(0) {
                    self.set("tls-only", &(self.port == Some(0)).to_string(), place);
                }
                self.listen(place);
            }
            Effect::TlsPort => {
                self.tls_port = port()?;
                self.listen(place);
            }
            // A folder of its own leaves Redis's files as they are.
            Effect::Folder if directive.value()?.starts_with('/') => {
                self.set(
                    "data-dir",
                    &format!("{}/carillon", directive.value()?.trim_end_matches('/')),
                    place,
                );
            }
            Effect::Outbox => {
                let text = values.join(" ").to_ascii_lowercase();
                let limits = text.split_whitespace().skip_while(|class| *class != "pubsub").skip(1);
                for (setting, limit) in
                    ["outbox-bytes-max", "outbox-soft-bytes", "outbox-soft-s"].into_iter().zip(limits)
                {
                    self.set(setting, limit, place);
                }
            }
            Effect::Policy => self.choose_policy(directive)?,
            Effect::Folder | Effect::Ignored => drop(self.ignored.insert(name.clone())),
        }
        Ok(())
    }

    fn choose_policy(&mut self, directive: &Directive) -> Result<(), ConfigError> {
        let (policy, place) = (directive.value()?.to_ascii_lowercase(), &directive.place);
        let choice = StringsWhenFull::of_policy(&policy).ok_or_else(|| {
            directive.error("Redis has no such policy; use noeviction, allkeys-lrm or volatile-lrm")
        })?;
        self.set("strings-when-full", &choice.to_string(), place);
        self.policy_warning = (policy != choice.policy()).then(|| {
            format!(
                "{place} {policy} works as {}: the strings that did not change for the longest time go first",
                choice.policy()
            )
        });
        Ok(())
    }

    fn set(&mut self, setting: &str, value: &str, place: &str) {
        self.unset(setting);
        self.entries.push(entry(setting, Given::Text(value.to_owned()), place));
    }

    fn unset(&mut self, setting: &str) {
        self.entries.retain(|entry| entry.row.name != setting);
    }

    /// Redis has separate settings for addresses and ports, and its port 0 means none.
    fn listen(&mut self, place: &str) {
        let ips = if self.bind.is_empty() { ALL_ADDRESSES.to_vec() } else { self.bind.clone() };
        let port = self.port.unwrap_or(PORT_DEFAULT);
        let addrs = ips.iter().filter(|_| port != 0).map(|ip| SocketAddr::new(*ip, port).to_string());
        self.entries.push(entry("client-addr", Given::List(addrs.collect()), place));
        if self.tls_port != 0 {
            // A node has one address for TLS.
            let ip = ips.iter().find(|ip| !ip.is_loopback()).unwrap_or(&ips[0]);
            self.set("tls-addr", &SocketAddr::new(*ip, self.tls_port).to_string(), place);
        }
    }
}

/// The addresses of `bind`, at least one. A hyphen marks an optional one.
fn addresses(text: &str) -> Option<Vec<IpAddr>> {
    let ips = text.split_whitespace().map(|word| match word.trim_start_matches('-') {
        "*" => Some(Ipv4Addr::UNSPECIFIED.into()),
        "::*" => Some(Ipv6Addr::UNSPECIFIED.into()),
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        ip => ip.parse().ok(),
    });
    ips.collect::<Option<Vec<_>>>().filter(|ips| !ips.is_empty())
}
