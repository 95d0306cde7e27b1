//! Statistics of messages by channel and pattern, for the console.

use super::{Hub, SubscriptionKind};

/// A channel or pattern with subscribers on this shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traffic {
    /// Its kind.
    pub kind: SubscriptionKind,
    /// Its name.
    pub name: Box<[u8]>,
    /// Its number of messages.
    pub messages: u32,
}

impl Hub {
    /// Takes the traffic since the last call: of the `count` busiest names, and of those in `also`. If a name
    /// appears twice, the larger number is the total. The time is proportional to the number of names.
    pub fn take_traffic(&self, count: usize, also: &[(SubscriptionKind, Box<[u8]>)]) -> Vec<Traffic> {
        let tables = [&self.tables, &self.numbered];
        let named = also.iter().flat_map(|(kind, name)| {
            let found = tables.map(|tables| tables.names(*kind)).into_iter().filter_map(|names| {
                let messages = names.messages(names.find(name)?);
                Some(Traffic { kind: *kind, name: name.clone(), messages })
            });
            found.collect::<Vec<_>>()
        });
        let mut all: Vec<Traffic> = named.collect();
        let mut busiest: Vec<Traffic> = Vec::with_capacity(count + 1);
        for kind in SubscriptionKind::ALL {
            for (name, messages) in tables.into_iter().flat_map(|tables| tables.names(kind).take_messages()) {
                let at = busiest.partition_point(|busier| busier.messages >= messages);
                if at < count {
                    busiest.insert(at, Traffic { kind, name: name.into(), messages });
                    busiest.truncate(count);
                }
            }
        }
        all.append(&mut busiest);
        all
    }
}

#[cfg(test)]
mod tests {
    use ahash::RandomState;
    use carillon_proto::resp::Protocol;

    use super::*;
    use crate::Message;

    #[test]
    fn every_message_counts_once_for_each_matching_name() {
        let mut hub = Hub::new(RandomState::with_seeds(1, 2, 3, 4));
        let (plain, numbered) = (hub.connect(), hub.connect());
        for name in ["a", "b", "c"] {
            hub.subscribe(plain, SubscriptionKind::Channel, name.as_bytes());
        }
        hub.subscribe(plain, SubscriptionKind::Pattern, b"*");
        hub.set_protocol(numbered, Protocol::Resp3);
        hub.set_numbered(numbered, true);
        hub.subscribe(numbered, SubscriptionKind::Channel, b"d");
        for (channel, times) in [("a", 1), ("b", 3), ("d", 2), ("nobody", 1)] {
            for _ in 0..times {
                hub.publish(Message::new(channel.as_bytes(), b"x"));
            }
        }
        let traffic = |kind, name: &str, messages| Traffic { kind, name: name.as_bytes().into(), messages };
        let also =
            [(SubscriptionKind::Channel, b"c"[..].into()), (SubscriptionKind::Channel, b"gone"[..].into())];
        assert_eq!(
            hub.take_traffic(3, &also),
            [
                traffic(SubscriptionKind::Channel, "c", 0),
                traffic(SubscriptionKind::Pattern, "*", 7),
                traffic(SubscriptionKind::Channel, "b", 3),
                traffic(SubscriptionKind::Channel, "d", 2),
            ]
        );
        assert_eq!(hub.take_traffic(3, &[]), [], "they were taken");
    }
}
