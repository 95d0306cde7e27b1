//! A trace and the doctor beside a large application.

use std::{
    fs::{self, File},
    io,
    process::Command,
    thread,
    time::Instant,
};

use carillon_cluster_tests::{Canary, Cluster, ClusterSettings, Process, Wire, carillon_binary, run};

use crate::ms;

/// Publishers send what is due this often.
const STEP_MS: usize = 10;

/// Each server has a thousand rooms. A tenth as many are empty, and get events, too.
fn trace_of(servers: usize, events_a_second: usize, seconds: usize) {
    // The trace takes its receivers from the counts.
    let settings = ClusterSettings::with_default_times(3);
    let cluster = Cluster::form(ClusterSettings { is_direct: true, ..settings });
    let pids: Vec<u32> = cluster.nodes.iter().map(|node| node.pid().expect("it runs")).collect();
    let connect = |index: usize| Wire::connect(cluster.nodes[index % 3].client);
    for server in 0..servers {
        let rooms: Vec<_> =
            (0..1000).map(|room| format!("ssubscribe socket.io#/#{}#", server * 1000 + room)).collect();
        let mut wire = connect(server);
        wire.say(&format!("client setname server-{server};{}", rooms.join(";")));
        wire.say(&format!("ssubscribe socket.io#/#;ssubscribe socket.io#/#{server:016x}#"));
        wire.socket.set_read_timeout(None).expect("no timeout");
        thread::spawn(move || io::copy(&mut wire.socket, &mut io::sink()));
    }
    let emit = |event: &str| {
        let canary = Canary::through(cluster.nodes[0].client, &pids, event);
        let (mut publishers, start, mut room) = ([0, 1, 2].map(connect), Instant::now(), 0);
        for step in 0..seconds * 1000 / STEP_MS {
            let mut requests = String::new();
            for _ in 0..events_a_second * STEP_MS / 1000 {
                room = (room + 37) % (servers * 1100);
                let data = format!(
                    r#"{{"packet":{{"type":2,"data":["{event}"]}},"opts":{{"rooms":[{room}],"except":[]}}}}"#
                );
                requests.extend([
                    &format!("spublish socket.io#/#{room}# "),
                    r#"'{"type":3,"data":"#,
                    &data,
                    ",\"uid\":\"u\"}'\r\n",
                ]);
            }
            publishers[step % 3].send(requests.as_bytes());
            publishers[step % 3].hear(events_a_second * STEP_MS / 1000);
            thread::sleep(ms(((step + 1) * STEP_MS) as u64).saturating_sub(start.elapsed()));
        }
        eprintln!("{event}: {:?} in {:?}", canary.end(), start.elapsed());
    };
    emit("untraced");

    connect(1).say(r#"client setname worker;publish wrong#/# ["emitter",{"type":2,"data":["order"]},{}]"#);
    let admin = cluster.nodes[0].admin.to_string();
    let doctor = thread::spawn(move || {
        let start = Instant::now();
        (run(&["doctor", "--admin-addr", &admin], &[], b"").output, start.elapsed())
    });
    emit("examined");
    let (report, time) = doctor.join().expect("it ends");
    eprintln!("{report}in {time:?}");
    assert!(
        report.contains(&format!("\n  {servers} servers ")) && report.contains("at  worker@"),
        "{report}"
    );

    let path = cluster.folder().join("trace");
    let mut command = Command::new(carillon_binary());
    command.args(["trace", "--admin-addr", &cluster.nodes[0].admin.to_string()]);
    let _trace = Process::spawn(command.stdout(File::create(&path).expect("a file")));
    emit("traced");
    connect(0).say("publish end x");
    let lines = cluster
        .wait("the last line", || fs::read_to_string(&path).ok().filter(|lines| lines.contains("\"end\"")));
    lines.lines().filter(|line| line.starts_with('#')).for_each(|notice| eprintln!("{notice}"));

    let traced: Vec<_> = lines.lines().filter(|line| line.contains(r#"emit("traced")"#)).collect();
    assert_eq!(traced.len(), events_a_second * seconds);
    for line in traced {
        let server =
            line.split(['(', ')']).nth(3).and_then(|room| room.parse::<usize>().ok()).expect("a room") / 1000;
        let outcome = if server < servers { format!("-> server-{server}@") } else { "-> NOBODY".to_owned() };
        assert!(line.contains(&outcome), "{line}");
    }
}

#[test]
fn a_trace_names_the_receiver_of_each_event() {
    trace_of(6, 2000, 1);
}

#[test]
#[ignore = "a measurement, which needs the machine for itself"]
fn a_trace_keeps_up_with_a_hundred_servers() {
    trace_of(100, 20_000, 10);
}
