//! The header of a payload: publisher, number, and the time at which the message was due.

/// Size of the header, and so of the shortest payload.
pub(super) const HEAD_BYTES: usize = 32;

/// The header of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// The run.
    pub(super) run: u32,
    /// Its publisher.
    pub(super) publisher: u32,
    /// The channel.
    pub(super) channel: u32,
    /// Its number among the messages of this publisher in this channel, from 0.
    pub(super) sequence: u64,
    /// When the message was due, on the tool's clock.
    pub(super) due_ns: u64,
    /// The number of the publisher's connection.
    pub(super) connection: u32,
}

impl Head {
    /// Overwrites the first [`HEAD_BYTES`] of `payload`, which must be long enough.
    pub(super) fn write(&self, payload: &mut [u8]) {
        payload[0..4].copy_from_slice(&self.run.to_le_bytes());
        payload[4..8].copy_from_slice(&self.publisher.to_le_bytes());
        payload[8..12].copy_from_slice(&self.channel.to_le_bytes());
        payload[12..20].copy_from_slice(&self.sequence.to_le_bytes());
        payload[20..28].copy_from_slice(&self.due_ns.to_le_bytes());
        payload[28..32].copy_from_slice(&self.connection.to_le_bytes());
    }

    /// Parses the header; `None` if the payload is too short.
    pub(super) fn read(payload: &[u8]) -> Option<Self> {
        let (run, rest) = payload.split_first_chunk()?;
        let (publisher, rest) = rest.split_first_chunk()?;
        let (channel, rest) = rest.split_first_chunk()?;
        let (sequence, rest) = rest.split_first_chunk()?;
        let (due_ns, rest) = rest.split_first_chunk()?;
        let (connection, _) = rest.split_first_chunk()?;
        Some(Self {
            run: u32::from_le_bytes(*run),
            publisher: u32::from_le_bytes(*publisher),
            channel: u32::from_le_bytes(*channel),
            sequence: u64::from_le_bytes(*sequence),
            due_ns: u64::from_le_bytes(*due_ns),
            connection: u32::from_le_bytes(*connection),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_header_round_trips() {
        let (sequence, due_ns) = (u64::MAX - 4, 5 << 40);
        let head = Head { run: 1, publisher: 2, channel: 3, sequence, due_ns, connection: 6 };
        let mut payload = [0; HEAD_BYTES + 4];
        head.write(&mut payload);
        assert_eq!(Head::read(&payload), Some(head));
        assert_eq!(Head::read(&payload[..HEAD_BYTES - 1]), None);
    }
}
