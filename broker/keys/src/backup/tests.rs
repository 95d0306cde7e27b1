use carillon_proto::resp::Protocol;

use super::*;
use crate::{Batch, KeyLimits, Proposal, Proposer, Replica};

const LIMITS: KeyLimits =
    KeyLimits { stream_bytes_max: 4 << 20, string_bytes_max: 1 << 20, streams_max: 100 };

fn keys_of(requests: &str) -> Keyspace {
    let mut keys = Keyspace::new(LIMITS);
    requests.split(';').for_each(|request| drop(keys.ask(&request.replace('V', &"x".repeat(200_000)))));
    keys
}

fn steps(keys: &Keyspace, id: u64) -> Vec<RestoreStep> {
    let head = BackupHead::new(keys, Some([("ann".into(), "on".into())].into()), 0);
    let parts = keys.backup_parts(0).map(|part| RestoreAction::Add(part.into()));
    let actions = iter::once(RestoreAction::Begin(head.limits))
        .chain(parts)
        .chain([RestoreAction::Commit(head.clone())]);
    actions.map(|action| RestoreStep { id, bytes: head.bytes, action: Some(action) }).collect()
}

fn apply(replica: &mut Replica, step: &RestoreStep) -> String {
    let number = replica.last_of(Proposer::default()) + 1;
    let proposal = Proposal { number, restore: Some(step.clone().into()), ..Proposal::default() };
    let mut replies = Vec::new();
    replica.apply(&Batch::new(1, vec![proposal]), |_| true, |_| Some(Protocol::Resp2), &mut replies);
    String::from_utf8_lossy(&replies[0].1.reply).trim_end().to_owned()
}

fn decode(file: &[u8]) -> Result<(), BackupError> {
    let mut decoder = BackupDecoder::default();
    decoder.push(file);
    while decoder.next_record()?.is_some() {}
    decoder.finish()
}

#[test]
fn every_truncated_or_altered_backup_is_refused() {
    let keys = keys_of("set k v");
    let mut records: Vec<_> = encode(&BackupHead::new(&keys, None, 0), keys.backup_parts(0)).collect();
    let file = records.concat();
    assert_eq!(decode(&file), Ok(()));
    for bit in 0..8 * file.len() {
        let (at, mut altered) = (bit / 8, file.clone());
        altered[at] ^= 1 << (bit % 8);
        assert!(decode(&altered).is_err(), "bit {bit}");
        assert_eq!(decode(&file[..at]), Err(BackupError::Truncated(at as u64)));
    }
    assert!(decode(&[&file[..], b"\n"].concat()).is_err());
    records.remove(2);
    assert!(decode(&records.concat()).is_err());
}

#[test]
fn a_restore_continues_after_a_snapshot_and_shows_only_at_its_end() {
    let source = keys_of(
        "xadd s 1 f V;xadd s 2 f V;xadd s 3 f V;xadd s 4 f v;xdel s 4;set k V px 99;xadd e maxlen 0 7 f v",
    );
    let mut direct = Replica::from(keys_of("set old v"));
    let mut copied = direct.clone();
    for step in steps(&source, 1) {
        assert_eq!((copied.keys().len(), copied.keys().restored_users()), (1, None));
        assert_eq!([&mut direct, &mut copied].map(|replica| apply(replica, &step)), ["+OK"; 2]);
        copied = Replica::restore(copied.parts(), LIMITS).expect("it is a snapshot");
        assert!(copied.parts().eq(direct.parts()));
    }
    assert!(copied.keys().backup_parts(0).eq(source.backup_parts(0)));
    assert_eq!(copied.keys().restored_users().expect("the backup has users").rules.by_name["ann"], "on");
}

#[test]
fn a_restore_aborts_a_watch_although_the_revisions_are_equal() {
    let mut replica = Replica::from(keys_of("set k old"));
    let before = [b"k", b"m"].map(|key| replica.keys().at(0, 0).watch(key));
    steps(&keys_of("set k new;set m v"), 1).iter().for_each(|step| drop(apply(&mut replica, step)));
    let keys = replica.keys_mut();
    let after = keys.at(0, 0).watch(b"m");
    assert!(after.is_unchanged(keys, 0));
    keys.ask("del m");
    assert!(!before.iter().chain([&after]).any(|watched| watched.is_unchanged(keys, 0)));
}

#[test]
fn an_unfinished_restore_leaves_nothing() {
    let (own, other) = (steps(&keys_of("set k V"), 1), steps(&keys_of("set k v"), 2));
    let ends: [&dyn Fn(&mut Replica); 4] = [
        &|replica| drop(replica.forget(|_| false)),
        &|replica| drop(apply(replica, &other[0])),
        &|replica| drop(apply(replica, &RestoreStep { id: 1, ..RestoreStep::default() })),
        &|replica| assert!(apply(replica, &own[1]).contains("invalid key")),
    ];
    for end in ends {
        let replica = &mut Replica::new(LIMITS);
        own[..2].iter().for_each(|step| drop(apply(replica, step)));
        assert!(replica.keys().snapshot_bytes() > 200_000);
        end(replica);
        assert!(apply(replica, &own[2]).starts_with('-'));
        assert_eq!(replica.keys().snapshot_bytes(), 0);
    }
}
