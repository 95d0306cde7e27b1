//! Decodes messages.

use bytes::Bytes;
use carillon_proto::{pipe::Delivery, resp::Value};

use crate::{Message, Via};

/// A message; `None` for other pushes.
pub(crate) fn read(items: Vec<Value>) -> Option<Message> {
    let mut items = items.into_iter();
    let mut bulk = || match items.next()? {
        Value::Bulk(bytes) => Some(Bytes::from(bytes)),
        _ => None,
    };
    let via = match bulk()?.as_ref() {
        b"message" => Via::Channel,
        b"smessage" => Via::Shard,
        b"pmessage" => Via::Pattern(bulk()?),
        _ => return None,
    };
    Some(Message { channel: bulk()?, payload: bulk()?, via })
}

/// Converts a message from a node in this process, for each matching subscription.
pub(crate) fn delivered(delivery: &Delivery) -> impl Iterator<Item = Message> {
    delivery.by.iter().map(|pattern| {
        let via = match pattern {
            None if delivery.is_shard => Via::Shard,
            None => Via::Channel,
            Some(pattern) => Via::Pattern(pattern.clone()),
        };
        Message { channel: delivery.channel.clone(), payload: delivery.payload.clone(), via }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_pushes_are_ignored() {
        let text = |text: &str| Value::Bulk(text.into());
        assert_eq!(read(vec![]), None);
        assert_eq!(read(vec![text("invalidate"), Value::Array(vec![])]), None);
        assert_eq!(read(vec![text("message"), text("news")]), None);
    }
}
