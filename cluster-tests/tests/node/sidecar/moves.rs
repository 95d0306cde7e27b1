//! What a client keeps when the sidecar loses its node.

use std::net::SocketAddr;

use carillon_cluster_tests::{Cable, PATIENCE, Server, Signal, Wire, eventually};

use super::{expect_close, wait_for, wait_for_close, wait_for_page};

const UNKNOWN: &str = "ERR the node failed before it replied; the command may or may not have run";

struct Stage {
    node: Server,
    cable: Cable,
    sidecar: Server,
}

/// With a client of the sidecar that has its node, and a client of the node.
fn start() -> (Stage, Wire, Wire) {
    start_with(Cable::to)
}

fn start_with(cable: fn(SocketAddr) -> Cable) -> (Stage, Wire, Wire) {
    let node = Server::carillon(&["--shards", "2"]);
    let cable = cable(node.addr);
    let sidecar = Server::sidecar(&[cable.addr], &[]);
    let (mut client, direct) = (Wire::connect(sidecar.addr), Wire::connect(node.addr));
    assert_eq!(client.say("ping"), "PONG");
    (Stage { node, cable, sidecar }, client, direct)
}

#[test]
fn a_cut_after_any_byte_changes_no_reply() {
    let (stage, ..) = start_with(Cable::decrypting);
    let requests = "client setname a;select 3;del k;get k;incr k;get k;multi;get k;incr k;publish x 1;incr k;exec;\
        multi;incr k;exec;eval return(redis.call('incr','k')) 0;multi;echo;exec;client reply skip;ping;\
        subscribe a b c;psubscribe p*;ping;unsubscribe a b;unsubscribe;punsubscribe;get k;client getname;reset;get k;quit";
    let converse = |server: &Server| {
        let mut wire = Wire::connect(server.addr);
        wire.tell(requests);
        wire.bytes_until_end().escape_ascii().to_string()
    };
    converse(&stage.node);
    let expected = converse(&stage.node);
    for bytes in 0.. {
        stage.cable.cut_after(Some(bytes));
        assert_eq!(converse(&stage.sidecar), expected, "cut after {bytes} bytes");
        if !stage.cable.cut_after(None) {
            return assert!(bytes > 500, "only {bytes} bytes have passed");
        }
    }
}

#[test]
fn a_user_with_few_rights_keeps_identity_and_subscriptions() {
    let (stage, mut client, mut direct) = start();
    assert_eq!(
        direct.say("acl setuser app on >pw &a* +subscribe +psubscribe +ssubscribe +select +client|info"),
        "OK"
    );
    client.say("hello 3 auth app pw setname chat;select 5;subscribe a;psubscribe a*;ssubscribe as");
    assert!(
        client.say("auth app wrong").starts_with("WRONGPASS")
            && client.say("subscribe b").starts_with("NOPERM")
    );

    stage.cable.drop_replies();
    assert_eq!(direct.say("publish a 1;spublish as 2"), "2;1");
    stage.cable.cut();
    assert_eq!(client.hear(3), "message a 1;pmessage a* a 1;smessage as 2");
    let info = client.say("client info");
    for field in ["name=chat", "db=5", "sub=1 psub=1 ssub=1", "user=app", "resp=3"] {
        assert!(info.contains(field), "{field} in {info}");
    }
    wait_for(&mut direct, "pubsub numsub a", "a 1");
}

#[test]
fn thousands_of_subscriptions_resume_in_resp2() {
    let (stage, mut client, mut direct) = start();
    let names: Vec<String> = (0..5000).map(|number| number.to_string()).collect();
    client.tell(&format!("subscribe {}", names.join(" ")));
    assert!(client.hear(5000).ends_with("subscribe 4999 5000"));
    stage.cable.drop_replies();
    assert_eq!(direct.say("publish 0 a;publish 4999 b"), "1;1");
    stage.cable.cut();
    assert_eq!(client.hear(2), "message 0 a;message 4999 b");
}

#[test]
fn publishes_without_a_reply_arrive_once_also_from_transactions() {
    let (stage, mut client, mut direct) = start();
    let other = Server::sidecar(&[stage.node.addr], &[]);
    let mut subscriber = Wire::connect(other.addr);
    subscriber.say("subscribe a");
    direct.say("subscribe a");
    client.say("publish a;reset;multi;publish a 1");

    stage.cable.drop_replies();
    client.tell("publish a 2;exec;client reply skip;publish a 3;publish a 4");
    let all = "message a 1;message a 2;message a 3;message a 4";
    assert_eq!(direct.hear(4), all);
    stage.cable.cut();
    assert_eq!(client.hear(3), "QUEUED;2 2;2");
    assert_eq!(direct.hear(4), all, "a subscriber without a sidecar gets the copies");
    client.say("publish a 5");
    assert_eq!(subscriber.hear(5), format!("{all};message a 5"));
}

#[test]
fn a_change_without_a_reply_runs_once() {
    let (stage, mut client, mut direct) = start();
    stage.cable.drop_replies();
    client.tell("incr n;multi;incr n;publish a 1;exec;set lock 1 nx;set done 1;get n");
    wait_for(&mut direct, "get done", "1");
    stage.cable.cut();
    assert_eq!(client.hear(8), "1;OK;QUEUED;QUEUED;2 0;OK;OK;2");
}

#[test]
fn a_command_that_the_log_does_not_record_never_runs_twice() {
    let (stage, mut client, mut direct) = start();
    client.say("watch n");
    stage.cable.drop_replies();
    client.tell("multi;incr n;publish a 1;exec;acl setuser app;set done 1");
    wait_for(&mut direct, "get done", "1");
    stage.cable.cut();
    assert_eq!(client.hear(6), format!("OK;QUEUED;QUEUED;1 0;{UNKNOWN};OK"));
    assert_eq!(client.say("get n"), "1");
    assert!(stage.sidecar.metric("carillon_sidecar_unknown_outcomes_total") >= 1.0);
}

#[test]
fn a_repeated_watch_does_not_vouch_for_a_stored_read() {
    let (stage, mut client, mut direct) = start();
    stage.cable.drop_replies();
    client.tell("watch k;get k;set done 1");
    wait_for(&mut direct, "get done", "1");
    direct.say("set k other");
    stage.cable.cut();
    assert_eq!(client.hear(3), "OK;null;OK");
    assert_eq!(client.say("multi;set k own;exec"), "OK;QUEUED;null");
}

#[test]
fn a_blocking_read_keeps_the_entries_that_its_pipeline_deletes() {
    let (stage, mut client, mut direct) = start();
    client.say("xadd s 1 f v");
    stage.cable.drop_replies();
    client.tell("xread block 1000 streams s 0;del s");
    wait_for(&mut direct, "exists s", "0");
    stage.cable.cut();
    assert_eq!(client.hear(2), "s 1-0 f v;1");
}

#[test]
fn stored_replies_outlive_the_process_and_its_scripts() {
    let (mut stage, mut client, mut direct) = start();
    let digest = direct.say("script load return(redis.call('incr','n'))");
    client.say("hello 3;watch n");
    stage.cable.drop_replies();
    client.tell(&format!("multi;incr n;exec;evalsha {digest} 0"));
    wait_for(&mut direct, "get n", "2");
    stage.node.kill();
    stage.node.start_again();
    assert_eq!(client.hear(4), "OK;QUEUED;1;2", "after null or NOSCRIPT, the client would run them again");
}

#[test]
fn scripts_stay_known_to_their_connection() {
    let (mut stage, mut client, mut direct) = start();
    let digests = [1, 2, 3, 4].map(|number| direct.say(&format!("script load return({number})")));
    client.say(&format!(
        "multi;eval return(1) 0;exec;script load return(2);evalsha {} 0;script exists {}",
        digests[2], digests[3]
    ));
    stage.node.kill();
    stage.node.start_again();
    client.say(&format!("multi;{}", digests.map(|digest| format!("evalsha {digest} 0")).join(";")));
    assert_eq!(client.say("exec"), "1 2 3 4");
}

#[test]
fn a_user_without_eval_neither_reads_nor_loads_scripts() {
    let (_stage, _, mut direct) = start();
    let digest = direct.say("script load return(1)");
    direct.say("acl setuser app on >pw +evalsha;auth app pw");
    direct.tell(&format!(
        "carillon relay 1 1;carillon session 1 1 1 1;evalsha {digest} 0;carillon script return(2);quit"
    ));
    let replies = direct.bytes_until_end().escape_ascii().to_string();
    assert!(!replies.contains("return") && replies.contains("-NOPERM CARILLON SCRIPT"), "{replies}");
}

#[test]
fn messages_of_a_repeated_script_arrive_once() {
    let (stage, mut client, _) = start();
    let other = Server::sidecar(&[stage.node.addr], &[]);
    let mut subscriber = Wire::connect(other.addr);
    subscriber.say("subscribe a");
    stage.cable.drop_replies();
    client.tell("eval redis.call('publish','a',1)redis.call('publish','a',2) 0;eval redis.call('publish','a',redis.call('incrby','n',3)) 0");
    assert_eq!(subscriber.hear(3), "message a 1;message a 2;message a 3");
    stage.cable.cut();
    assert_eq!(client.hear(2), "null;null");
    client.say("publish a 4");
    assert_eq!(subscriber.hear(1), "message a 4");
}

#[test]
fn a_room_that_is_joined_during_a_hang_begins_at_the_join() {
    let (stage, mut client, mut direct) = start_with(Cable::decrypting);
    client.say("ssubscribe old;ssubscribe left");
    stage.cable.hold_requests();
    stage.cable.drop_replies();
    direct.say("spublish new before;spublish old 0");
    // A node knows the time of the join only to a round trip.
    std::thread::sleep(std::time::Duration::from_millis(500));
    client.tell("sunsubscribe left;ssubscribe new;ssubscribe old;ping last");
    stage.cable.wait_for_requests(&["last"]);
    direct.say("spublish new 1;spublish old 2;spublish new 3");
    stage.cable.cut_clients_after(&["last"]);
    assert_eq!(
        client.hear(8),
        "sunsubscribe left 1;ssubscribe new 2;ssubscribe old 2;smessage old 0;smessage new 1;smessage old 2;smessage new 3;pong last"
    );
}

#[test]
fn a_node_that_speaks_but_receives_nothing_is_left() {
    let (stage, mut client, _) = start();
    stage.cable.drop_requests();
    assert_eq!(client.say("incr n"), "1");
    assert!(stage.sidecar.metric("carillon_sidecar_moves_total{cause=\"silent\"}") > 0.0);
}

#[test]
fn a_node_that_holds_commands_back_is_kept() {
    let (_stage, mut client, mut direct) = start();
    let id = client.say("client id");
    direct.say("client pause 3000 write");
    assert_eq!(client.say(&format!("incr n;set k {};client id", "x".repeat(900_000))), format!("1;OK;{id}"));
}

#[test]
fn short_connections_share_their_sessions() {
    let (stage, ..) = start();
    for count in 1..=300 {
        let mut client = Wire::connect(stage.sidecar.addr);
        assert_eq!(client.say("incr n;quit"), format!("{count};OK"));
    }
    let sessions = stage.node.metric("carillon_sessions");
    assert!((1.0..30.0).contains(&sessions), "{sessions}");
}

#[test]
fn a_repeated_read_sees_no_later_change_of_its_pipeline() {
    let (stage, mut client, mut direct) = start();
    client.say("mset a old b old");
    stage.cable.drop_replies();
    client.tell("get a;get b;set a new");
    wait_for(&mut direct, "get a", "new");
    stage.cable.cut();
    assert_eq!(client.hear(3), "old;old;OK");
}

#[test]
fn commands_of_a_client_that_has_given_up_undo_no_newer_ones() {
    let (stage, mut client, mut direct) = start();
    stage.cable.drop_requests();
    stage.cable.drop_replies();
    client.tell("set k old");
    drop(client);
    direct.say("set k new");
    wait_for_close(&stage.sidecar, "abandoned");
    assert_eq!(direct.say("get k"), "new");
}

#[test]
fn a_transaction_fails_if_nobody_has_watched_its_keys() {
    let (stage, mut client, _) = start();
    assert_eq!(client.say("watch k;multi"), "OK;OK");
    stage.cable.cut();
    assert_eq!(client.say("incr k"), "QUEUED");
    assert_eq!(client.say("exec;watch k;multi;incr k;exec"), "null;OK;OK;QUEUED;1");
}

#[test]
fn events_of_the_streams_adapter_are_stored_once() {
    let (stage, mut client, mut direct) = start();
    let event = "xadd s maxlen ~ 1000 * uid u nsp / type 3";
    client.say(event);
    direct.say(&["xadd s * f v"; 250].join(";"));

    // Three equal events: one has its reply, one has run, and one has not.
    stage.cable.drop_replies();
    client.tell(event);
    wait_for(&mut direct, "xlen s", "252");
    stage.cable.drop_requests();
    client.tell(event);
    let ids = [client.hear(1), client.hear(1)];
    assert_eq!(direct.say("xlen s"), "253");
    assert_eq!(
        direct.say(&format!("xrange s {} +", ids[0])),
        ids.map(|id| format!("{id} uid u nsp / type 3")).join(" ")
    );
}

#[test]
fn a_reader_at_the_end_of_a_stream_skips_no_entry() {
    let (stage, mut client, mut direct) = start();
    let read = "xread block 50 streams s $";
    assert_eq!(client.say(&format!("xadd s 1 f old;{read}")), "1-0;null");
    stage.cable.cut();
    direct.say("xadd s 2 f new");
    assert_eq!(client.say(read), "s 2-0 f new");
    assert_eq!(client.say(read), "null");
}

#[test]
fn a_stalled_node_is_kept_while_no_other_one_answers() {
    let (stage, mut client, _) = start();
    let wait_for_ready = |is_ready| {
        eventually(PATIENCE, || {
            ((stage.sidecar.metric("carillon_sidecar_ready") > 0.0) == is_ready).then_some(())
        })
    };
    wait_for_ready(true).expect("it finds the node");
    stage.node.signal(Signal::STOP);
    client.tell("incr n");
    wait_for_ready(false).expect("it notices");
    stage.node.signal(Signal::CONT);
    assert_eq!(client.hear(1), "1");
}

#[test]
fn a_blocking_command_is_no_silence() {
    let (_stage, mut client, _) = start();
    let id = client.say("client id");
    assert_eq!(client.say("xread block 3000 streams s $"), "null");
    assert_eq!(client.say("client id"), id);
}

#[test]
fn at_a_gap_a_subscriber_is_closed_and_then_gets_the_rest() {
    let (mut stage, mut publisher, _) = start();
    let mut subscriber = Wire::connect(stage.sidecar.addr);
    subscriber.say("subscribe a");
    stage.node.kill();
    publisher.tell("publish a held");
    stage.node.start_again();
    expect_close(&stage.sidecar, &mut subscriber, "gap");
    let mut again = Wire::connect(stage.sidecar.addr);
    again.tell("subscribe a");
    assert_eq!(again.hear(2), "subscribe a 1;message a held");
    drop(again);
    let moves = stage.sidecar.metric("carillon_sidecar_moves_total{cause=\"gap\"}");
    assert!((0.5..1.5).contains(&moves), "the search is one move, however often it has asked: {moves}");
    wait_for_page(stage.sidecar.admin, "/status", 200, r#""kind":"gap""#);
    publisher.hear(1);
    wait_for(&mut publisher, "publish a 1", "0");
}

#[test]
fn a_single_node_keeps_a_message_that_arrives_together_with_a_moved_session() {
    let node = Server::carillon(&["--shards", "1"]);
    let (mut publisher, mut subscriber) = (Wire::connect(node.addr), Wire::connect(node.addr));
    publisher.tell("carillon relay 2 1;carillon session 7 2 1 1 moved;publish a held");
    publisher.hear(3);
    subscriber.say("hello 3");
    let first = subscriber.say("carillon subscribe channels 1 a position 0 0");
    assert!(first.ends_with("a held"), "{first}");
}

#[test]
fn a_rejected_login_does_not_continue_as_the_default_user() {
    let (stage, mut client, mut direct) = start();
    direct.say("acl setuser app on >old +@all ~*");
    assert_eq!(client.say("auth app old"), "OK");
    direct.say("acl setuser app <old >new");
    stage.cable.cut();
    client.tell("set k v");
    expect_close(&stage.sidecar, &mut client, "not_restored");
    assert_eq!(direct.say("get k"), "null");
}

#[test]
fn a_client_that_a_node_closes_on_purpose_is_not_moved() {
    let (stage, mut client, mut direct) = start();
    assert_eq!(direct.say(&format!("client kill id {}", client.say("client id"))), "1");
    expect_close(&stage.sidecar, &mut client, "closed_by_node");

    // Without a login, a node takes only a few bytes.
    direct.say("config set requirepass pw");
    let mut stranger = Wire::connect(stage.sidecar.addr);
    stranger.tell(&format!("echo {}", "x".repeat(200_000)));
    expect_close(&stage.sidecar, &mut stranger, "closed_by_node");
}

#[test]
fn a_pause_of_the_sidecar_uses_none_of_its_patience() {
    let node = Server::carillon(&[]);
    let sidecar = Server::sidecar(&[node.addr], &["--patience-s", "2"]);
    let mut client = Wire::connect(sidecar.addr);
    client.say("subscribe a");
    sidecar.signal(Signal::STOP);
    std::thread::sleep(std::time::Duration::from_secs(3));
    sidecar.signal(Signal::CONT);
    assert_eq!(client.say("unsubscribe"), "unsubscribe a 0");
}

#[test]
fn shutdown_stops_one_node_only() {
    let (stage, mut client, _) = start();
    let next = Server::carillon(&[]);
    stage.cable.lead_to(next.addr);
    client.tell("shutdown");
    expect_close(&stage.sidecar, &mut client, "closed_by_node");
    assert_eq!(Wire::connect(next.addr).say("ping"), "PONG");
}
