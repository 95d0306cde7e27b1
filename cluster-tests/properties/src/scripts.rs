//! Scripts: any script is rejected or ends, and stays within its memory limit.

use carillon_proto::resp::Value;
use carillon_script::{Run, RunOptions, RunState, Script, digest};

/// Iterations of a run: enough for every path, and an endless loop does not take minutes.
const TURNS: usize = 20;

/// Any result of a command.
fn answer(turn: usize) -> Result<Value, String> {
    match turn % 3 {
        0 => Ok(Value::Integer(turn as i64)),
        1 => Ok(Value::Bulk("text".into())),
        _ => Err("ERR refused".to_owned()),
    }
}

/// Checks the module's property.
pub fn check(input: &[u8]) {
    let Ok(script) = Script::compile(input.to_vec().into(), digest(input)) else { return };
    let args = vec!["a".into(), "2".into(), input.to_vec().into()];
    let mut run = Run::new(
        script.into(),
        args.clone(),
        args,
        RunOptions { is_read_only: false, steps_max: 1_000_000, seed: 0 },
    );
    for turn in 0..TURNS {
        match run.go_on() {
            RunState::Publish(publish) => {
                assert!(publish.command.to_ascii_lowercase().ends_with(b"publish"));
                run.answer(answer(turn));
            }
            RunState::Keys(_) | RunState::Select(_) | RunState::Time => run.answer(answer(turn)),
            RunState::Busy => {}
            RunState::Done(_) | RunState::Failed(_) => return,
        }
        assert!(run.held_bytes() < 65 * 1024 * 1024);
    }
}
