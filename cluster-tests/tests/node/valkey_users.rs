//! Users as Valkey prints them.

use carillon_cluster_tests::{Server, Wire, conda_forge, run};
use carillon_proto::resp::Value;

#[test]
fn the_acl_list_of_valkey_is_accepted_without_database_limits() {
    let Some(tools) = conda_forge("valkey") else { return };
    let (valkey, node) = (Server::like_redis(&tools.join("valkey-server"), &[]), Server::carillon(&[]));
    let [mut valkey, mut node] = [&valkey, &node].map(|server| Wire::connect(server.addr));
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    for (rules, is_accepted) in [("&* +@pubsub (~a +get)", true), ("db=1", false), ("resetdbs", false)] {
        valkey.say(&format!("acl setuser ann reset on >secret {rules}"));
        let Value::Array(users) = valkey.ask(&["acl", "list"]) else { panic!("a list") };
        let Value::Bulk(line) = &users[0] else { panic!("{users:?}") };
        std::fs::write(&file, line).expect("writes");
        let ended = run(&["check", "--acl-file", file.path().to_str().expect("UTF-8")], &[], b"");
        let reply = node.say(&format!("acl set{}", String::from_utf8_lossy(line)));
        assert_eq!([ended.code == Some(0), reply.contains("OK")], [is_accepted; 2], "{reply}: {ended:?}");
        assert_eq!(
            [&ended.errors, &reply].map(|text| text.contains("cannot limit a user")),
            [!is_accepted; 2]
        );
    }
    node.say("auth ann secret");
    assert_eq!(node.ask(&["get", "a"]), Value::Null);
    assert!(node.say("get b").contains("NOPERM"));
}
