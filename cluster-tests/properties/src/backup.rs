//! Backups: the decoder needs memory only for what has arrived, and its result does not depend on the pieces. Any part with a right
//! checksum is refused, or leads to keys that work.

use carillon_keys::{
    Batch, KeyLimits, Proposal, Proposer, Replica,
    backup::{BackupDecoder, BackupError, BackupHead, Record, RestoreAction, RestoreStep},
};
use carillon_proto::resp::{Protocol, ValueDecoder};

const LIMITS: KeyLimits = KeyLimits { stream_bytes_max: 1 << 20, string_bytes_max: 1 << 20, streams_max: 4 };

/// For the keys of the seeds.
const REQUESTS: [&str; 10] = [
    "keys *",
    "xrange s - +",
    "xinfo stream s",
    "xadd s * f v",
    "xdel s 5",
    "xtrim s maxlen 1",
    "ttl n",
    "incr n",
    "rename s n",
    "flushdb",
];

/// Checks the module's property.
pub fn check(input: &[u8]) {
    let (whole, bytes) = crate::allocated_by(|| decode(input, usize::MAX));
    assert!(bytes <= 64 * input.len() + 65536, "{bytes} bytes");
    assert_eq!(whole, decode(input, 3));

    let replica = &mut Replica::new(LIMITS);
    let head = BackupHead::new(replica.keys(), None, 0);
    for action in [
        RestoreAction::Begin(head.limits),
        RestoreAction::Add(input.to_vec().into()),
        RestoreAction::Commit(head),
    ] {
        let step = RestoreStep { id: 1, bytes: u64::MAX, action: Some(action) };
        apply(replica, Proposal { restore: Some(step.into()), ..Proposal::default() });
        assert!(
            Replica::restore(replica.parts(), LIMITS).expect("it is a snapshot").parts().eq(replica.parts())
        );
    }
    for request in REQUESTS {
        apply(replica, Proposal { requests: format!("{request}\r\n").into(), ..Proposal::default() });
    }
}

fn decode(input: &[u8], piece_bytes: usize) -> Result<Vec<Record>, BackupError> {
    let (mut decoder, mut records) = (BackupDecoder::default(), Vec::new());
    for piece in input.chunks(piece_bytes) {
        decoder.push(piece);
        while let Some(record) = decoder.next_record()? {
            records.push(record);
        }
    }
    decoder.finish().map(|()| records)
}

fn apply(replica: &mut Replica, proposal: Proposal) {
    let (number, mut replies) = (replica.last_of(Proposer::default()) + 1, Vec::new());
    replica.apply(
        &Batch::new(number, vec![Proposal { number, ..proposal }]),
        |_| true,
        |_| Some(Protocol::Resp2),
        &mut replies,
    );
    let reply = &replies[0].1.reply;
    let decoded = ValueDecoder::new(usize::MAX).decode(reply);
    assert!(matches!(decoded, Ok(Some((_, len))) if len == reply.len()), "{}", reply.escape_ascii());
}
