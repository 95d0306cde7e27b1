//! The `carillon` binary.

use std::process::ExitCode;

use carillon_bench::bench;
use carillon_broker::{
    Log, RunError,
    config::{ConfigError, Configuration, Settings, Sources},
};
use carillon_cli::{
    Greeting,
    cli::{self, BridgeArgs, Command, CommandLine, EXIT_USAGE},
    demo::{self, DemoSettings},
    dev,
    log::{self, LogError},
    retire,
};
use carillon_proto::secret;
use clap::Parser as _;

/// Returns the memory of disconnected clients to the system.
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let command_line = CommandLine::try_parse().unwrap_or_else(|error| {
        // The error repeats the argument, and a key in PEM begins like a flag.
        if error.use_stderr() && secret::or_hidden(&error.to_string()) == secret::HIDDEN {
            eprintln!(
                "carillon: {} {}; give a secret in a file or a variable, see --help",
                error.kind(),
                secret::HIDDEN
            );
        } else {
            let _ = error.print();
        }
        std::process::exit(if error.use_stderr() { EXIT_USAGE.into() } else { 0 });
    });
    // Arguments can contain a password or a payload. A node's flags cannot, and stay visible to tell the nodes of a machine apart.
    if !matches!(command_line.command, None | Some(Command::Serve(_) | Command::Dev(_) | Command::Demo(_))) {
        carillon_system::os::hide_arguments(2);
    }
    match command_line.command {
        Some(Command::Serve(flags)) => serve(flags.sources),
        Some(Command::Check { without_files, flags }) => check(&flags.sources, without_files),
        Some(Command::Sidecar(flags)) => sidecar(&flags.sources),
        Some(Command::Dev(settings)) => run(&command_line.serve.sources, |defaults, log, greeting| {
            dev(&settings, defaults, &log, greeting)
        }),
        Some(Command::Demo(settings)) => run_demo(settings, &command_line.serve.sources),
        Some(Command::Status(settings)) => cli::status(&settings),
        Some(Command::Clients(settings)) => cli::clients(&settings),
        Some(Command::Doctor(settings)) => cli::doctor(&settings),
        Some(Command::Trace(settings)) => cli::trace(settings),
        Some(Command::Subscribers(settings)) => cli::subscribers(&settings),
        Some(Command::LogLevel(settings)) => cli::log_level(&settings),
        Some(Command::Nodes(settings)) => cli::nodes(&settings),
        Some(Command::Drain(settings)) => cli::drain(&settings),
        Some(Command::Backup(settings)) => cli::backup(&settings),
        Some(Command::Restore(settings)) => cli::restore(&settings),
        Some(Command::Rescue(settings)) => cli::rescue(&settings),
        Some(Command::Pub(settings)) => cli::run("pub", cli::publish(*settings)),
        Some(Command::Sub(settings)) => cli::run("sub", cli::subscribe(*settings)),
        Some(Command::Bridge(args)) => bridge(*args),
        Some(Command::Bench(settings)) => cli::run("bench", bench(*settings)),
        Some(Command::RedisServer { args }) => redis_server(command_line.serve.sources, &args),
        Some(Command::RedisCli(args)) => cli::run("redis-cli", cli::redis_cli(*args)),
        Some(Command::RetireSidecars { name }) => retire::run(&name),
        Some(Command::Completions { shell }) => print(&cli::completions(shell)),
        Some(Command::Man) => print(&cli::man()),
        Some(Command::SetAside { data_dir, force }) => cli::set_aside(&data_dir, force),
        None => serve_and_greet(command_line.serve.sources),
    }
}

fn serve(sources: Sources) -> ExitCode {
    run(&sources.clone(), |settings, log, _| carillon_broker::serve_here(settings, Some(sources), log))
}

fn redis_server(sources: Sources, args: &[String]) -> ExitCode {
    sources
        .with_redis_server(args, |name| std::env::var(name).ok())
        .and_then(|sources| sources.check_files_of_redis().map(|()| sources))
        .map_or_else(|error| refuse(&error), serve)
}

fn serve_and_greet(sources: Sources) -> ExitCode {
    run(&sources.clone(), |settings, log, greeting| {
        carillon_broker::serve_here_with(settings, Some(sources), log, |client, admin| {
            greeting.print(client.as_slice(), admin);
        })
    })
}

fn run_demo(settings: DemoSettings, sources: &Sources) -> ExitCode {
    if settings.as_node {
        demo::end_with_demo();
        return run(sources, |settings, log, _| carillon_broker::serve_here(settings, None, log));
    }
    if let Err(error) = demo::run(settings) {
        eprintln!("carillon demo: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Prints the effective settings. Returns the exit code that `serve` would have if it failed at this point.
fn check(sources: &Sources, without_files: bool) -> ExitCode {
    let configuration = match sources.load() {
        Ok(configuration) => configuration,
        Err(error) => return refuse(&error),
    };
    configuration.warnings().for_each(|warning| eprintln!("carillon: {warning}"));
    let settings = &configuration.settings;
    let checked = if without_files {
        settings.check().map_err(RunError::from)
    } else {
        carillon_broker::check(settings)
    };
    if let Err(error) = checked {
        eprintln!("carillon: {error}");
        return ExitCode::from(error.exit_code());
    }
    if let Some(warning) = carillon_broker::election_warning(&configuration.settings) {
        eprintln!("carillon: {warning}");
    }
    print(&configuration.to_shown_toml())
}

fn print(text: &str) -> ExitCode {
    cli::print_line(text.trim_end());
    ExitCode::SUCCESS
}

fn refuse(error: &ConfigError) -> ExitCode {
    eprintln!("carillon: {error}");
    ExitCode::from(EXIT_USAGE)
}

fn sidecar(sources: &Sources) -> ExitCode {
    run_with_log(sources, |configuration, _, _| {
        configuration.sidecar_warnings().for_each(|warning| tracing::warn!("{warning}"));
        carillon_broker::sidecar_here(&configuration.settings, configuration.is_given("admin-addr"))
    })
}

fn run(sources: &Sources, node: impl FnOnce(&Settings, Log, Greeting) -> Result<(), RunError>) -> ExitCode {
    run_with_log(sources, |configuration, log, greeting| {
        configuration.warnings().for_each(|warning| tracing::warn!("{warning}"));
        if let Some(warning) = carillon_broker::election_warning(&configuration.settings) {
            tracing::warn!("{warning}");
        }
        warn_if_unreachable(&configuration.settings);
        node(&configuration.settings, log, greeting)
    })
}

/// The health check of a container passes on loopback. Only containers that share its network can connect there.
fn warn_if_unreachable(settings: &Settings) {
    let is_container = std::process::id() == 1;
    let is_local = settings.client_addr.iter().chain(&settings.tls_addr).all(|addr| addr.ip().is_loopback());
    if is_container && is_local {
        tracing::warn!(
            "the node listens only on loopback, which other containers and published ports do not reach; \
             use --client-addr 0.0.0.0:6379, or --bind 0.0.0.0 with redis-server"
        );
    }
}

/// Starts the log, and runs `program` with the settings.
fn run_with_log(
    sources: &Sources,
    program: impl FnOnce(&Configuration, Log, Greeting) -> Result<(), RunError>,
) -> ExitCode {
    let configuration = match sources.load() {
        Ok(configuration) => configuration,
        Err(error) => return refuse(&error),
    };
    let settings = &configuration.settings;
    let (log, last_lines) = match log::start(settings) {
        Ok(started) => started,
        Err(error) => return refuse_log(&error),
    };
    let code = match program(&configuration, log, Greeting::new(settings, last_lines.clone())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "carillon stops");
            ExitCode::from(error.exit_code())
        }
    };
    last_lines.write();
    code
}

fn bridge(args: BridgeArgs) -> ExitCode {
    let last_lines = match log::start(&args.log()) {
        Ok((_, last_lines)) => last_lines,
        Err(error) => return refuse_log(&error),
    };
    let code = cli::run_until_signal("bridge", |stop| cli::bridge(args, stop));
    last_lines.write();
    code
}

fn refuse_log(error: &LogError) -> ExitCode {
    eprintln!("carillon: {error}");
    ExitCode::from(EXIT_USAGE)
}
