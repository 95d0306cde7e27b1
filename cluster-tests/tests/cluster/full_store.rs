//! A data folder on a disk that is full.

use std::{process::Command, sync::mpsc::channel, time::Duration};

use carillon_cluster_tests::SmallDisk;
use carillon_raft::store::Disk;

const TIME_MAX: Duration = Duration::from_secs(10);

/// Large enough for a file of its own.
const VALUE_BYTES: usize = 150_000;

/// The file of a large value that did not fit stayed, and the value could never be written again. The store's library
/// then waited for ever for that value, so that the node neither started nor ended.
#[test]
fn a_folder_opens_after_a_large_value_did_not_fit() {
    for _ in 0..10 {
        let Some(small) = SmallDisk::mount(24) else { return };
        let disk = Disk::open(&small.data()).expect("opens");
        disk.put_now(b"large", &"small").expect("there is room");
        small.fill();
        let put = |count: usize| disk.put_now(b"large", &"x".repeat(count * VALUE_BYTES)).err();
        (1..100).find_map(put).expect("the disk is full");
        drop(disk);
        // This process still has the store open, so only a copy can be opened here.
        let copy = tempfile::tempdir().expect("a folder");
        let copied = Command::new("cp").arg("-r").args([&small.data(), copy.path()]).status();
        assert!(copied.expect("cp can be run").success());
        let (tell, opened) = channel();
        let data = copy.path().join("data");
        std::thread::spawn(move || {
            let _ = tell.send(Disk::open(&data).map(drop));
        });
        opened.recv_timeout(TIME_MAX).expect("it ends").expect("it opens");
    }
}
