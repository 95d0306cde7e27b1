//! The flags of a node and of a sidecar, generated from the table.

use std::ffi::OsStr;

use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueHint,
    builder::{PossibleValue, StringValueParser, TypedValueParser},
    error::Error,
    parser::ValueSource,
};

use carillon_broker::config::{
    CONFIG, CONFIG_VARIABLE, Given, Group, Kind, RETIRED, Row, Settings, Sources, TABLE, Value,
};

/// Settings from the command line and the environment.
#[derive(Clone, Debug)]
pub struct SettingFlags<const IS_SIDECAR: bool = false> {
    /// The sources of the settings.
    pub sources: Sources,
}

/// The same for a sidecar.
pub type SidecarFlags = SettingFlags<true>;

impl<const IS_SIDECAR: bool> Args for SettingFlags<IS_SIDECAR> {
    fn augment_args(command: Command) -> Command {
        let defaults = Settings::default();
        if IS_SIDECAR {
            let rows = TABLE.iter().filter(|row| row.is_of_sidecar());
            return command.args(rows.map(|row| sidecar_flag(row, &defaults))).arg(config_flag());
        }
        let settings = Group::ALL.into_iter().flat_map(Group::rows).map(|row| flag(row, &defaults));
        // Command lines of earlier versions still start a node, but the flags are hidden.
        let retired = RETIRED.iter().map(|row| Arg::new(row.name).long(row.name).hide(true));
        command.arg(config_flag()).args(settings).args(retired)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_SIDECAR: bool> FromArgMatches for SettingFlags<IS_SIDECAR> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut sources = Sources::default();
        let names = TABLE.iter().chain(RETIRED).map(|row| row.name).chain([CONFIG]);
        let names = names.filter(|name| matches.ids().any(|id| id == name));
        for name in names.filter(|name| matches.value_source(name) == Some(ValueSource::CommandLine)) {
            // Only the flag of a list can be repeated.
            let texts: Vec<String> = matches.get_many(name).into_iter().flatten().cloned().collect();
            sources.add_flag(name, Given::Text(texts.join(",")));
        }
        Ok(Self { sources: sources.with_environment() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn config_flag() -> Arg {
    Arg::new(CONFIG)
        .long(CONFIG)
        .value_name("FILE")
        .value_hint(ValueHint::FilePath)
        .env(CONFIG_VARIABLE)
        .hide_env_values(true)
        .help("TOML file with settings; flags and variables take precedence")
}

/// Values are checked together with those of files and variables, with the same errors. clap only splits the
/// command line.
fn flag(row: &Row, defaults: &Settings) -> Arg {
    let arg = Arg::new(row.name)
        .long(row.name)
        .value_name(row.kind.value_name())
        .env(row.variable)
        .hide_env_values(true)
        .help_heading(row.group.heading())
        .help(row.help())
        .long_help(long_help(row));
    let arg = of_kind(arg, row.kind);
    match row.get(defaults) {
        Value::Unset | Value::List(_) => arg,
        _ => arg.default_value(row.show(defaults)),
    }
}

fn sidecar_flag(row: &Row, defaults: &Settings) -> Arg {
    let mut row = *row;
    row.is_live = false;
    let arg = flag(&row, defaults).help_heading(row.is_of_node().then_some("As for a node"));
    let help = match row.name {
        "admin-addr" => {
            return arg
                .default_value(None)
                .long_help(None)
                .help("Address for probes, metrics and status; none by default.");
        }
        "outbox-soft-s" => {
            "Seconds for which a client with a full buffer may read nothing; 0 disables the limit."
        }
        "clients-bytes-max" => {
            "Memory for all clients together, in bytes. 0 means half of that of the machine or container."
        }
        _ => return arg,
    };
    arg.help(help).long_help(None)
}

fn of_kind(arg: Arg, kind: Kind) -> Arg {
    match kind {
        Kind::Bool => arg.num_args(0..=1).default_missing_value("true"),
        Kind::List(_) => arg.action(ArgAction::Append),
        Kind::Path => arg.value_hint(ValueHint::AnyPath),
        Kind::Choice(words) => arg.value_parser(Words(words)),
        // A negative number is not a flag.
        Kind::Number { .. } => arg.allow_hyphen_values(true),
        Kind::Bytes { .. } | Kind::Addr | Kind::Text(_) => arg,
    }
}

/// Values for help and completions. Others are rejected later, when values are checked.
#[derive(Clone)]
struct Words(&'static [&'static str]);

impl TypedValueParser for Words {
    type Value = String;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<String, Error> {
        StringValueParser::new().parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.0.iter().map(PossibleValue::new)))
    }
}

fn long_help(row: &Row) -> String {
    let mut help = row.help().to_owned();
    if let Kind::Number { .. } | Kind::Bytes { .. } = row.kind {
        help = format!("{help}\n\nAllowed: {}.", row.allowed());
    }
    if let Some(why) = row.why {
        help = format!("{help}\n\nReason for the default: {why}.");
    }
    if row.is_live {
        help = format!("{help}\n\nA new value takes effect {}.", row.takes_effect());
    }
    help
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::CommandLine;

    #[test]
    fn the_command_line_definition_is_valid() {
        <CommandLine as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn a_list_may_be_given_several_times_and_with_commas() {
        let line = ["carillon", "--peer-addr", "127.0.0.1:1", "--cluster-secret-file", "s", "--expect", "3"];
        let peers = ["--peers", "a:1,b:2", "--peers", "c:3"];
        let line = CommandLine::try_parse_from(line.iter().chain(&peers)).expect("is right");
        assert_eq!(line.serve.sources.load().expect("is right").settings.peers, ["a:1", "b:2", "c:3"]);
    }

    #[test]
    fn a_switch_without_a_value_is_on() {
        for (word, expected) in [("--switch", "true"), ("--switch=false", "false"), ("--switch no", "no")] {
            let switch = of_kind(Arg::new("switch").long("switch"), Kind::Bool);
            let matches =
                Command::new("test").arg(switch).try_get_matches_from(format!("test {word}").split(' '));
            let matches = matches.expect("is right");
            assert_eq!(matches.value_source("switch"), Some(ValueSource::CommandLine));
            assert_eq!(matches.get_one::<String>("switch").map(String::as_str), Some(expected));
        }
    }
}
