//! The user for applications, of `--app-password-file`.

use std::fs;

use carillon_cluster_tests::{Server, Wire};

fn as_app(server: &Server) -> Wire {
    let mut wire = Wire::connect(server.addr);
    assert_eq!(wire.say("auth carillon-app hush"), "OK");
    wire
}

#[test]
fn the_app_user_does_an_applications_work_and_no_more() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "hush\n").expect("writes");
    let node = Server::carillon(&["--app-password-file", &file.path().display().to_string()]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    for server in [&node, &sidecar] {
        let (mut app, mut subscriber) = (as_app(server), as_app(server));
        assert_eq!(subscriber.say("psubscribe n*"), "psubscribe n* 1");
        assert_eq!(app.say("publish news x"), "1");
        assert_eq!(subscriber.hear(1), "pmessage n* news x");
        for request in [
            "info",
            "role",
            "client setname shop",
            "pubsub numsub a",
            "set a 1",
            "keys *",
            "xadd s * a 1",
            "eval return(1) 0",
        ] {
            let reply = app.say(request);
            assert!(!reply.contains("NOPERM"), "{request}: {reply}");
        }
        assert_eq!(subscriber.say("punsubscribe n*"), "punsubscribe n* 0");
    }
    let mut app = as_app(&node);
    for request in [
        "shutdown",
        "monitor",
        "acl list",
        "acl setuser x",
        "config set maxclients 1",
        "config get *",
        "flushall",
        "client list",
        "client kill id 1",
        "client pause 1",
    ] {
        let reply = app.say(request);
        assert!(reply.contains("NOPERM"), "{request}: {reply}");
    }
}

/// Many applications and charts have no setting for a user name.
#[test]
fn the_app_password_alone_logs_in_as_the_app_user() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "hush\n").expect("writes");
    let mut node = Server::carillon(&["--app-password-file", &file.path().display().to_string()]);
    let sidecar = Server::sidecar(&[node.addr], &[]);
    assert_eq!(
        Wire::connect(node.addr).say("auth hush;acl whoami"),
        "OK;carillon-app",
        "beside an open default user"
    );
    Wire::connect(node.addr).say("config set requirepass operator");
    for server in [&node, &sidecar] {
        for (login, user) in [
            ("auth hush", "carillon-app"),
            ("auth default hush", "carillon-app"),
            ("hello 3 auth default hush", "carillon-app"),
            ("auth operator", "default"),
            ("auth carillon-app operator", "NOAUTH Authentication required."),
            ("auth other", "NOAUTH Authentication required."),
        ] {
            let mut wire = Wire::connect(server.addr);
            wire.say(login);
            assert_eq!(wire.say("acl whoami"), user, "{login}");
        }
    }
    let mut moving = Wire::connect(sidecar.addr);
    moving.say("auth hush");
    assert!(node.stop());
    node.start_again();
    assert_eq!(moving.say("acl whoami"), "carillon-app");
}

#[test]
fn acl_commands_cannot_detach_the_app_user_from_its_file() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let [password, users] =
        ["password", "users.acl"].map(|name| folder.path().join(name).display().to_string());
    fs::write(&password, "hush").expect("writes");
    fs::write(&users, "user default on nopass ~* &* +@all\n").expect("writes");
    let node = Server::carillon(&["--app-password-file", &password, "--acl-file", &users]);
    let mut operator = Wire::connect(node.addr);
    for request in ["acl setuser carillon-app +monitor", "acl deluser carillon-app"] {
        let reply = operator.say(request);
        assert!(reply.contains("comes from --app-password-file"), "{request}: {reply}");
    }
    assert_eq!(operator.say("acl save;acl users"), "OK;carillon-app default");
    assert!(!fs::read_to_string(&users).expect("reads").contains("carillon-app"));
}
