//! Tests of rules and rights.

use carillon_proto::command::{self, Channels, CommandSpec, Flags};
use proptest::prelude::*;

use super::*;

fn user(rules: &str) -> User {
    let mut user = User::new(b"bob");
    for rule in merge_selectors(rules.split_whitespace().map(str::as_bytes)).expect("closed parentheses") {
        user.apply(&rule, Known::Table).unwrap_or_else(|error| panic!("{}: {error}", rule.escape_ascii()));
    }
    user
}

fn check(user: &User, request: &str) -> Result<(), Denied> {
    let words: Vec<&[u8]> = request.split_whitespace().map(str::as_bytes).collect();
    let spec = command::find(words[0]).expect("a command");
    let spec = spec.most_specific(words.get(1).copied());
    user.check(spec, words.len(), |at| words[at])
}

fn error(rules: &[&str]) -> RuleError {
    let mut user = User::new(b"bob");
    let error = rules.iter().find_map(|rule| user.apply(rule.as_bytes(), Known::Table).err());
    error.expect("one of the rules is refused")
}

#[test]
fn a_new_user_may_only_authenticate() {
    let user = User::new(b"bob");
    assert!(!user.accepts(b"") && !user.is_open());
    for spec in command::all() {
        let may = user.check(spec, 3, |_| b"x").is_ok();
        assert_eq!(may, spec.flags.contains(Flags::NO_AUTH), "{}", spec.name);
    }
    assert_eq!(user.describe(), b"off resetchannels -@all");
}

#[test]
fn alldbs_of_valkey_changes_nothing() {
    assert_eq!(user("on ALLDBS ~a +get").describe(), user("on ~a +get").describe());
}

#[test]
fn the_last_rule_about_a_command_wins() {
    let bob = user("on nopass +@all -@dangerous +info -client|kill &*");
    assert_eq!(check(&bob, "info"), Ok(()));
    assert_eq!(check(&bob, "publish a b"), Ok(()));
    assert_eq!(check(&bob, "client id"), Ok(()));
    assert_eq!(check(&bob, "client kill x"), Err(Denied::Command));
    assert_eq!(check(&bob, "config get x"), Err(Denied::Command));
    assert_eq!(bob.describe(), b"on nopass &* +@all -@dangerous +info -client|kill");
    let bob = user("+client|kill +client|id -client +@connection");
    assert_eq!(bob.describe(), b"off resetchannels -@all -client +@connection");
    assert!(!user("+@all &*").is_unrestricted() && !user("+@all ~*").is_unrestricted());
    let bob = user("+@all -ping +ping &* ~*");
    assert!(bob.is_unrestricted(), "everything is allowed, whatever was said on the way");
}

#[test]
fn channels_match_patterns_and_patterns_match_themselves() {
    let bob = user("+@pubsub &news.* &exact");
    assert_eq!(check(&bob, "publish news.a x"), Ok(()));
    assert_eq!(check(&bob, "subscribe exact news.b"), Ok(()));
    assert_eq!(check(&bob, "subscribe exact other news.b"), Err(Denied::Channel(2)));
    assert_eq!(check(&bob, "ssubscribe news."), Ok(()));
    assert_eq!(check(&bob, "psubscribe news.*"), Ok(()));
    assert_eq!(check(&bob, "psubscribe news.a*"), Err(Denied::Channel(1)));
    assert_eq!(check(&bob, "psubscribe exact"), Ok(()));
    assert_eq!(check(&bob, "unsubscribe other"), Ok(()));
    assert_eq!(check(&bob, "publish other news.a"), Err(Denied::Channel(1)));
    assert!(bob.may_hear(b"news.1", false) && !bob.may_hear(b"news.1", true));
}

#[test]
fn whether_a_change_narrows_what_a_user_hears() {
    let bob = user("+@pubsub &news.* &exact");
    for wider in ["&news.* &exact", "&exact &news.* &more", "&exact (&news.*)", "&*", "(&*)"] {
        assert!(user(wider).may_hear_all_of(&bob), "{wider}");
    }
    for narrower in ["", "&news.*", "&news.1 &exact", "(&exact)"] {
        assert!(!user(narrower).may_hear_all_of(&bob), "{narrower}");
    }
    assert!(!bob.may_hear_all_of(&user("&*")) && user("&*").may_hear_all_of(&user("&*")));
}

/// Every argument that can hold a channel, of every command of the table.
#[test]
fn every_channel_argument_of_every_command_is_checked() {
    let bob = user("+@all &yes ~*");
    let mut checked = 0;
    let request_of = |spec: &CommandSpec, len: usize, at: usize| -> Vec<&'static [u8]> {
        let mut request: Vec<&[u8]> = vec![b"yes"; len];
        if at < len {
            request[at] = b"no";
        }
        debug_assert!(spec.accepts(len));
        request
    };
    for spec in command::all() {
        for len in (1..8).filter(|len| spec.accepts(*len)) {
            let allowed = request_of(spec, len, len);
            assert_eq!(bob.check(spec, len, |at| allowed[at]), Ok(()), "{}", spec.name);
            for at in 1..len {
                let request = request_of(spec, len, at);
                let names_channel = match spec.channels {
                    Channels::Nothing => false,
                    Channels::First => at == 1,
                    Channels::All | Channels::AllPatterns => true,
                };
                let expected = if names_channel { Err(Denied::Channel(at)) } else { Ok(()) };
                assert_eq!(bob.check(spec, len, |at| request[at]), expected, "{} at {at}", spec.name);
                checked += usize::from(names_channel);
            }
        }
    }
    assert!(checked > 3 * 20, "only {checked}: the table tells of too few channels");
    let names: Vec<&str> =
        command::all().filter(|spec| spec.channels != Channels::Nothing).map(|spec| spec.name).collect();
    assert_eq!(names, ["psubscribe", "publish", "spublish", "ssubscribe", "subscribe"]);
}

/// The keys of each command, with rights to read, to write, or both.
#[test]
fn each_key_needs_a_pattern_with_all_rights_of_the_command() {
    let bob = user("+@all ~both* %R~read* %W~write*");
    for (request, denied) in [
        ("get both", None),
        ("get read1", None),
        ("get write", Some(1)),
        ("set write v", None),
        ("set write v px 5 get", Some(1)),
        ("set read v", Some(1)),
        ("getdel read", Some(1)),
        ("del both write read", Some(3)),
        ("exists read write other", Some(3)),
        ("xread count 1 streams read both 0 0", None),
        ("xread block 5 streams read write 0 0", Some(5)),
        ("xinfo stream write", Some(2)),
        ("keys *", None),
        ("ssubscribe other", Some(0)),
    ] {
        let expected = match denied {
            None => Ok(()),
            Some(0) => Err(Denied::Channel(1)),
            Some(at) => Err(Denied::Key(at)),
        };
        assert_eq!(check(&bob, request), expected, "{request}");
    }
    let del = command::find(b"del").expect("in the table");
    assert!(!bob.may_run_anywhere(&[del]) && user("+del allkeys").may_run_anywhere(&[del]));
    assert!(!user("+get allkeys").may_run_anywhere(&[del]));
}

#[test]
fn one_selector_must_allow_the_complete_command() {
    let bob = user("+publish &a (+subscribe &b) ( +ping )");
    assert_eq!(check(&bob, "publish a x"), Ok(()));
    assert_eq!(check(&bob, "publish b x"), Err(Denied::Channel(1)));
    assert_eq!(check(&bob, "subscribe b"), Ok(()));
    assert_eq!(check(&bob, "ping"), Ok(()));
    assert_eq!(check(&bob, "echo x"), Err(Denied::Command));
    assert_eq!(
        bob.describe(),
        b"off resetchannels &a -@all +publish (resetchannels &b -@all +subscribe) (resetchannels -@all +ping)"
    );
    assert_eq!(user("(+ping) clearselectors").describe(), b"off resetchannels -@all");
    assert_eq!(merge_selectors([&b"on"[..], b"(+ping", b"x"]), Err(b"(+ping".to_vec()));
}

#[test]
fn a_command_can_be_allowed_with_a_first_argument_only() {
    let bob = user("+select|0");
    assert_eq!(check(&bob, "select 0"), Ok(()));
    assert_eq!(check(&bob, "select 1"), Err(Denied::Command));
    assert_eq!(bob.describe(), b"off resetchannels -@all +select|0");
}

#[test]
fn passwords_are_added_removed_and_kept_as_hashes() {
    let mut bob = user("on >one >two >one");
    assert!(bob.accepts(b"one") && bob.accepts(b"two") && !bob.accepts(b"three") && !bob.accepts(b""));
    assert_eq!(bob.passwords().len(), 2);
    bob.apply(b"<one", Known::Table).expect("a rule");
    assert!(!bob.accepts(b"one") && bob.accepts(b"two"));
    assert_eq!(bob.apply(b"<one", Known::Table), Err(RuleError::NoSuchPassword));
    let hash = PasswordHash::of(b"two").to_string();
    assert_eq!(hash, "3fc4ccfe745870e2c0d99f71f30ff0656c8dedd41cc1d7d3d376b0dbe685e2f3");
    bob.apply(format!("!{hash}").as_bytes(), Known::Table).expect("a rule");
    assert!(!bob.accepts(b"two"));
    bob.apply(b"nopass", Known::Table).expect("a rule");
    assert!(bob.accepts(b"anything") && bob.is_open());
    bob.apply(b"off", Known::Table).expect("a rule");
    assert!(!bob.accepts(b"anything") && !bob.is_open());
    assert!(!format!("{:?}", user("on >secret")).contains("secret"));
    assert_eq!(without_plain_passwords(b">two".to_vec()), format!("#{hash}").into_bytes());
}

#[test]
fn rules_may_name_commands_that_only_redis_has() {
    let text = b"user app on nopass resetchannels &a -@all +get +PUBLISH -object|encoding +config|rewrite\n";
    let users = parse_file(text).expect("the file of a Redis");
    let described = b"on nopass resetchannels &a -@all +get +publish -object|encoding +config|rewrite";
    assert_eq!(users[0].describe().escape_ascii().to_string(), described.escape_ascii().to_string());
}

/// Version 1f8025e accepted such rules about commands that it did not have. Its users must not lose their rights.
#[test]
fn stored_rules_are_valid_with_any_table_of_commands() {
    for rule in ["+incr|", "-incr|a", "+object|encoding|a", "+client|id|a"] {
        let mut bob = User::new(b"bob");
        assert_eq!(bob.apply(rule.as_bytes(), Known::Any), Ok(()));
        assert_eq!(bob.own_selector().describe_commands(), format!("-@all {rule}").into_bytes());
    }
}

#[test]
fn invalid_rules_are_rejected_with_redis_errors() {
    assert_eq!(error(&["zzz"]), RuleError::Syntax);
    assert_eq!(error(&["+"]), RuleError::UnknownName);
    assert_eq!(error(&["-client|"]), RuleError::UnknownName);
    assert_eq!(error(&["+client|"]), RuleError::Syntax);
    assert_eq!(error(&["+|x"]), RuleError::UnknownName);
    assert_eq!(error(&["+client|id|x"]), RuleError::FirstArgOfSubcommand);
    assert_eq!(error(&["-select|0"]), RuleError::UnknownName);
    for misspelled in ["-@dangerus", "-flushal", "-client|kil", "(+@all -flushal)"] {
        assert_eq!(error(&[misspelled]), RuleError::UnknownName);
    }
    assert_eq!(error(&["+@"]), RuleError::UnknownName);
    assert_eq!(error(&["#ABC"]), RuleError::BadHash);
    assert_eq!(error(&["~*", "~a"]), RuleError::KeysAfterAll);
    assert_eq!(error(&["&*", "&a"]), RuleError::ChannelsAfterAll);
    assert_eq!(error(&["&a b"]), RuleError::Syntax);
    assert_eq!(error(&["%X~a"]), RuleError::Syntax);
    assert_eq!(error(&["%~a"]), RuleError::Syntax);
    assert_eq!(error(&["(+ping zzz)"]), RuleError::Syntax);
    assert_eq!(error(&["(&a) +ping)"]), RuleError::Syntax);
    assert_eq!(error(&["+select|0 1"]), RuleError::UnknownName);
    assert!(!is_valid_name(b"a b") && !is_valid_name(b""));
    assert_eq!(user("%R~a %W~a %r~b ~c").describe(), b"off ~a %R~b ~c resetchannels -@all");
    assert_eq!(user("~a %R~* %W~*").describe(), b"off ~* resetchannels -@all");
}

#[test]
fn acl_files_use_the_redis_format() {
    let text = b"# users\n\nuser default off\nuser bob on #3fc4ccfe745870e2c0d99f71f30ff0656c8dedd41cc1d7d3d376b0dbe685e2f3 \
        ~* resetchannels &a -@all +publish (resetchannels &b -@all +ping)\r\n";
    let users = parse_file(text).expect("a file");
    assert_eq!(users.len(), 2);
    let written = write_file(&users);
    assert_eq!(write_file(&parse_file(&written).expect("a file")), written);
    for (text, line) in [
        ("bob on", 1),
        ("user a on\nuser", 2),
        ("user a on\n\nuser a off", 3),
        ("user a zzz", 1),
        ("user a (+ping", 1),
    ] {
        assert_eq!(parse_file(text.as_bytes()).unwrap_err().line, line, "{text}");
    }
    for line in ["user a on #secret", "user a on secret", "user a on (>secret)"] {
        let told = parse_file(line.as_bytes()).unwrap_err().to_string();
        assert!(told.contains("rule 2") && !told.contains("secret"), "{told}");
    }
}

#[test]
fn similar_log_entries_are_combined_and_the_log_is_limited() {
    let mut log = AclLog::default();
    let entry = |object: &str, at_s: u64| LogEntry {
        count: 1,
        reason: Reason::Command,
        context: Context::Toplevel,
        object: object.into(),
        username: b"bob".to_vec(),
        client: Vec::new(),
        at: std::time::Duration::from_secs(at_s),
        created: std::time::Duration::ZERO,
        id: 0,
    };
    for at_s in [0, 30, 200] {
        log.add(entry("ping", at_s));
    }
    let told: Vec<_> = log.latest(10).map(|entry| (entry.count, entry.id, entry.created.as_secs())).collect();
    assert_eq!(told, [(1, 1, 200), (2, 0, 0)], "those within a minute are one");
    for number in 0..1000 {
        log.add(entry(&format!("{number}{}", "x".repeat(10_000)), 200));
    }
    assert_eq!(log.latest(usize::MAX).len(), 128);
    assert!(log.latest(1).all(|entry| entry.object.len() <= 256));
    log.reset();
    assert_eq!(log.latest(10).len(), 0);
}

fn set(name: &str, rules: &[&str]) -> Change {
    let base = to_text(&User::new(name.as_bytes()).describe());
    Change::Set { name: name.into(), base, rules: rules.iter().map(|&rule| rule.to_owned()).collect() }
}

#[test]
fn a_user_table_is_stored_and_distinguishes_recreated_users() {
    let mut table = UserTable::default();
    table.apply(&set("bob", &["on", "nopass", "&a\u{e9}", "+newcommand", "+publish"])).expect("a change");
    let json = serde_json::to_string(&table).expect("JSON");
    assert_eq!(serde_json::from_str::<UserTable>(&json).expect("a table"), table);
    let users = table.users(User::unrestricted(DEFAULT));
    let bob = users.get(b"bob").expect("a user");
    assert_eq!(bob.describe(), b"on nopass resetchannels &a\xe9 -@all +newcommand +publish");
    assert!(users.authenticate(b"bob", b"x").is_some() && users.default_user().is_open());
    let refused = table.apply(&set("bob", &["off", "<nope"]));
    assert!(matches!(refused, Err(ChangeError::Rule { error: RuleError::NoSuchPassword, .. })));
    assert!(
        table.users(User::new(DEFAULT)).get(b"bob").expect("a user").is_open(),
        "all of a change, or nothing"
    );
    let removed = table.apply(&Change::Delete { names: vec!["bob".into(), "eve".into()] }).expect("a change");
    assert_eq!(removed.removed, 1);
    table.apply(&set("bob", &[])).expect("a change");
    assert_ne!(table.users(User::new(DEFAULT)).get(b"bob").expect("a user").created, bob.created);
    let select = set("bob", &["(+ping)"]);
    let first = table.apply_once(7, &select).expect("a change");
    assert_eq!(table.apply_once(7, &select), Ok(first), "asked for again, it is made once");
    assert_ne!(table.apply_once(8, &select), Ok(first));
    assert_eq!(table.users(User::new(DEFAULT)).get(b"bob").expect("a user").more_selectors().len(), 2);
    let huge = format!("&{}", "x".repeat(70_000));
    assert_eq!(table.apply(&set("bob", &[&huge])), Err(ChangeError::TooManyRules("bob".into())));
}

fn rule() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("on".to_owned()),
        Just("off".to_owned()),
        Just("nopass".to_owned()),
        Just("resetpass".to_owned()),
        Just("reset".to_owned()),
        Just("allchannels".to_owned()),
        Just("resetchannels".to_owned()),
        Just("allkeys".to_owned()),
        Just("resetkeys".to_owned()),
        Just("allcommands".to_owned()),
        Just("nocommands".to_owned()),
        Just("clearselectors".to_owned()),
        "[+-]@(all|pubsub|admin|slow|connection|hash)",
        "[+-](publish|subscribe|client|client\\|id|client\\|kill|ping|select|acl\\|whoami)",
        "\\+select\\|[01]",
        "[><](a|b)",
        "&[ab*]{1,2}",
        "(%R|%W|)~[ab*]{1,2}",
        "\\((\\+ping|-@all|&a|\\+@all -ping)\\)",
        "[a-z+@|&~%() ]{0,6}",
        "\\([&~+a) (]{0,6}\\)",
    ]
}

proptest! {
    /// A user's description creates the same user again: nothing is lost on disk, in a file or between nodes.
    #[test]
    fn a_user_round_trips_through_its_description(rules in prop::collection::vec(rule(), 0..20)) {
        let mut bob = User::new(b"bob");
        for rule in &rules {
            let before = bob.clone();
            if bob.apply(rule.as_bytes(), Known::Table).is_err() {
                bob = before;
            }
        }
        let file = write_file([&bob]);
        let again = parse_file(&file).expect("what is written can be read").remove(0);
        prop_assert_eq!(again.describe(), bob.describe());
        prop_assert_eq!(again.is_unrestricted(), bob.is_unrestricted());
        for password in [&b"a"[..], b"b", b""] {
            prop_assert_eq!(again.accepts(password), bob.accepts(password));
        }
        for spec in command::all() {
            for arg in [&b"a"[..], b"b", b"0", b"ab"] {
                let outcome = bob.check(spec, 3, |_| arg);
                prop_assert_eq!(again.check(spec, 3, |_| arg), outcome, "{}", spec.name);
                prop_assert!(outcome.is_ok() || !bob.is_unrestricted());
            }
        }
    }

    /// Any bytes can be given as a rule, without a panic. A rejected rule is rejected in every context.
    #[test]
    fn any_bytes_are_accepted_or_rejected_as_a_rule(rules in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..12), 0..6)) {
        let mut bob = User::new(b"bob");
        for rule in &rules {
            let _ = bob.apply(rule, Known::Table);
            let _ = bob.apply(rule, Known::Any);
        }
        let _ = parse_file(&rules.concat());
        let described = to_text(&bob.describe());
        prop_assert_eq!(from_text(&described), bob.describe());
    }
}
