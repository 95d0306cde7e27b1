//! `carillon drain`.

use std::{process::ExitCode, thread, time::Duration};

use carillon_trace::escaped;

use super::{AdminSettings, admin::send, print_line, status::fail};

/// Timeout for each answer. The hook of a host's sidecar kills it afterwards, so a short stall must not count.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

/// How often the command asks a sidecar that still has clients.
const INTERVAL: Duration = Duration::from_secs(1);

/// Drains a node, or waits until a sidecar has no client.
pub fn drain(settings: &AdminSettings) -> ExitCode {
    loop {
        let answer = send(settings, "/drain", Some(""), Some(ANSWER_TIME_MAX)).map_err(String::from);
        match answer.and_then(|mut body| body.read_to_string().map_err(|error| error.to_string())).as_deref()
        {
            Ok("serving\n") => thread::sleep(INTERVAL),
            Ok("drained\n") => break print_line("the sidecar has no client; SIGTERM now ends it at once"),
            Ok(answer) => {
                print_line("the node disconnects its clients, leaves the view and stops");
                break answer.lines().skip(1).for_each(|warning| print_line(&escaped(warning)));
            }
            Err(text) => return fail(text),
        }
    }
    ExitCode::SUCCESS
}
