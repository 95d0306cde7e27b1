//! [COMMAND](https://redis.io/docs/latest/commands/command/): returns the table of commands.

use carillon_hub::Glob;
use carillon_proto::{
    command::{self, COMMANDS, CommandSpec, Flags, KeyAccess, Keys},
    resp::Encoder,
};

use crate::command::dispatch::{Call, Flow};

/// COMMAND and COMMAND INFO.
pub(super) fn info(call: &Call<'_>) -> Flow {
    call.reply(|reply| {
        if call.len() <= 2 {
            reply.array(COMMANDS.len());
            COMMANDS.iter().for_each(|spec| describe(reply, spec));
            return;
        }
        reply.array(call.len() - 2);
        for name in call.request.args(2) {
            match command::find_full(name) {
                Some(spec) => describe(reply, spec),
                None => reply.null(),
            }
        }
    })
}

pub(super) fn count(call: &Call<'_>) -> Flow {
    call.reply(|reply| reply.integer(command::count()))
}

pub(super) fn docs(call: &Call<'_>) -> Flow {
    let specs: Vec<&CommandSpec> = match call.len() {
        2 => COMMANDS.iter().collect(),
        _ => call.request.args(2).filter_map(command::find_full).collect(),
    };
    call.reply(|reply| document_all(reply, specs))
}

pub(super) fn list(call: &Call<'_>) -> Flow {
    let specs: Vec<&CommandSpec> = if call.len() == 2 {
        command::all().collect()
    } else if call.len() != 5 || !call.is(2, "FILTERBY") {
        return call.error("ERR syntax error");
    } else if call.is(3, "MODULE") {
        Vec::new()
    } else if call.is(3, "ACLCAT") {
        let category = call.arg(4).to_ascii_lowercase();
        command::all()
            .filter(|spec| spec.categories.names().any(|name| name.as_bytes() == category))
            .collect()
    } else if call.is(3, "PATTERN") {
        let glob = Glob::new(&call.arg(4).to_ascii_lowercase());
        command::all().filter(|spec| glob.matches(spec.name.as_bytes())).collect()
    } else {
        return call.error("ERR syntax error");
    };
    call.reply(|reply| {
        reply.array(specs.len());
        specs.iter().for_each(|spec| reply.bulk(spec.name));
    })
}

pub(super) fn getkeys(call: &Call<'_>) -> Flow {
    let len = call.len() - 2;
    let spec = command::find(call.arg(2)).and_then(|spec| match call.request.get(3) {
        Some(name) if !spec.subcommands.is_empty() => spec.subcommand(name),
        _ => Some(spec),
    });
    let Some(spec) = spec else { return call.error("ERR Invalid command specified") };
    if spec.keys.is_empty() {
        return call.error("ERR The command has no key arguments");
    }
    if !spec.accepts(len) {
        return call.error("ERR Invalid number of arguments specified for command");
    }
    let arg = |at: usize| call.arg(at + 2);
    let keys: Vec<&[u8]> = spec.keys.positions(len, arg).map(arg).collect();
    if keys.is_empty() && !spec.flags.contains(Flags::NO_MANDATORY_KEYS) {
        return call.error("ERR Invalid arguments specified for command");
    }
    call.reply(|reply| {
        reply.array(keys.len());
        keys.iter().for_each(|key| reply.bulk(key));
    })
}

/// HELP of every command with subcommands, from the table.
pub(super) fn help(call: &Call<'_>) -> Flow {
    let Some(container) = command::find(call.arg(0)) else { return call.error("ERR syntax error") };
    let subcommands: Vec<_> = container
        .subcommands
        .iter()
        .map(|spec| (&spec.name[container.name.len() + 1..], spec.summary))
        .collect();
    call.reply(|reply| write_help(reply, container.name, &subcommands))
}

/// The reply to HELP, from the names and summaries of the subcommands.
pub(super) fn write_help(reply: &mut Encoder<'_>, command: &str, subcommands: &[(&str, &str)]) {
    let command = command.to_ascii_uppercase();
    reply.array(1 + subcommands.len() * 2);
    reply.simple(&format!("{command} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for (name, summary) in subcommands {
        reply.simple(&name.to_ascii_uppercase());
        reply.simple(&format!("    {summary}"));
    }
}

fn describe(reply: &mut Encoder<'_>, spec: &CommandSpec) {
    reply.array(10);
    reply.bulk(spec.name);
    reply.integer(spec.arity);
    let flags: Vec<&str> = spec.flags.names().collect();
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.simple(flag));
    spec.keys.fixed_range().into_iter().for_each(|number| reply.integer(number));
    let categories: Vec<&str> = spec.categories.names().collect();
    reply.set(categories.len());
    categories.iter().for_each(|category| reply.simple(&format!("@{category}")));
    reply.set(spec.tips.len());
    spec.tips.iter().for_each(|tip| reply.bulk(tip));
    describe_keys(reply, spec.keys);
    reply.set(spec.subcommands.len());
    spec.subcommands.iter().for_each(|subcommand| describe(reply, subcommand));
}

/// Key specifications, which replace the older first, last and step.
fn describe_keys(reply: &mut Encoder<'_>, keys: Keys) {
    let range = |last, step, limit| ("range", [("lastkey", last), ("keystep", step), ("limit", limit)]);
    // The last key is relative to the first.
    let specs = match keys {
        Keys::Nothing => Vec::new(),
        Keys::Range { first, last, step, access } => {
            vec![(access, Some(first), range(if last < 0 { last } else { last - first }, step, 0))]
        }
        Keys::Pair(source, destination) => {
            vec![(source, Some(1), range(0, 1, 0)), (destination, Some(2), range(0, 1, 0))]
        }
        Keys::Streams => vec![(KeyAccess::Reads, None, range(-1, 1, 2))],
        Keys::OfScript(access) => {
            vec![(access, Some(2), ("keynum", [("keynumidx", 0), ("firstkey", 1), ("keystep", 1)]))]
        }
    };
    reply.set(specs.len());
    for (access, index, (kind, fields)) in specs {
        reply.map(3);
        reply.bulk("flags");
        reply.set(access.names().len());
        access.names().iter().for_each(|flag| reply.simple(flag));
        if let Some(index) = index {
            begin_step(reply, "begin_search", "index", 1);
            reply.bulk("index");
            reply.integer(index);
        } else {
            begin_step(reply, "begin_search", "keyword", 2);
            reply.bulk("keyword");
            reply.bulk("STREAMS");
            reply.bulk("startfrom");
            reply.integer(1);
        }
        begin_step(reply, "find_keys", kind, fields.len());
        for (name, value) in fields {
            reply.bulk(name);
            reply.integer(value);
        }
    }
}

/// A step of the search for keys. Its fields follow.
fn begin_step(reply: &mut Encoder<'_>, name: &str, kind: &str, fields: usize) {
    reply.bulk(name);
    reply.map(2);
    reply.bulk("type");
    reply.bulk(kind);
    reply.bulk("spec");
    reply.map(fields);
}

fn document_all(reply: &mut Encoder<'_>, specs: Vec<&CommandSpec>) {
    reply.map(specs.len());
    for spec in specs {
        reply.bulk(spec.name);
        document(reply, spec);
    }
}

fn document(reply: &mut Encoder<'_>, spec: &CommandSpec) {
    let has_subcommands = !spec.subcommands.is_empty();
    reply.map(4 + usize::from(has_subcommands));
    let facts = [
        ("summary", spec.summary),
        ("since", spec.since),
        ("group", spec.group),
        ("complexity", spec.complexity),
    ];
    for (name, value) in facts {
        reply.bulk(name);
        reply.bulk(value);
    }
    if has_subcommands {
        reply.bulk("subcommands");
        document_all(reply, spec.subcommands.iter().collect());
    }
}
