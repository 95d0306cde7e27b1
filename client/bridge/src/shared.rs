//! What the tasks of a bridge share.

use std::{
    collections::HashSet,
    sync::{Mutex, MutexGuard, PoisonError, atomic::AtomicUsize},
    time::Instant,
};

use bytes::Bytes;
use carillon_client::{
    Address, Client, Message, SubscriptionKind, Via,
    relay::{BRIDGE_CHANNEL, BRIDGE_HANDED_OVER},
};
use tokio::sync::Notify;

use crate::{
    BridgeSettings, Metrics,
    answers::Answers,
    handover::Stage,
    mirror::{Heard, Mirror, Parcel},
    presence::{Beat, Presence, Role},
    side::{Each, Side},
    stand_in::Name,
};

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) addresses: Each<Vec<Address>>,
    pub(crate) clients: Each<Client>,
    pub(crate) settings: BridgeSettings,
    pub(crate) metrics: Metrics,
    /// Identifies this bridge among others.
    pub(crate) id: u64,
    state: Mutex<State>,
    /// There is something to publish.
    pub(crate) work: Each<Notify>,
    /// The listener has subscribed.
    pub(crate) listening: Each<Notify>,
    /// A request waits for a subscription.
    pub(crate) subscribe_now: Notify,
    /// The position of the server to which the bridge connects next. The last one may be a host that died.
    pub(crate) next_server: Each<AtomicUsize>,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) mirror: Mirror,
    pub(crate) presence: Presence,
    pub(crate) links: Each<Link>,
    pub(crate) stage: Stage,
    /// The last other bridge that this one has heard at work.
    pub(crate) predecessor: Option<u64>,
    /// This bridge or that one has been at work, so subscribers expect the messages of the other broker.
    pub(crate) has_carried: bool,
    /// The last count has found servers of one application at both brokers.
    pub(crate) has_both: bool,
}

/// The connection on which the bridge publishes at a broker.
#[derive(Debug, Default)]
pub(crate) struct Link {
    /// The connection's number; earlier ones are lost.
    pub(crate) connection: u64,
    /// The beats so far, on all connections.
    pub(crate) beats: u64,
    /// The subscription has delivered a beat of this connection: now it is known what arrived before.
    pub(crate) is_confirmed: bool,
    /// The subscription has missed messages since the last confirmation.
    pub(crate) has_gap: bool,
    /// The broker may lack messages for good, and its subscribers have not been closed since.
    pub(crate) has_loss: bool,
    /// The broker's last server has become a replica, and the connections that count subscribers are still there.
    pub(crate) is_demoted: bool,
    /// The shard channels that the bridge is subscribed to at this broker.
    pub(crate) shard_channels: HashSet<Bytes>,
    pub(crate) answers: Answers,
}

impl Shared {
    pub(crate) fn new(
        addresses: Each<Vec<Address>>,
        clients: Each<Client>,
        settings: BridgeSettings,
    ) -> Self {
        let id = fastrand::u64(..);
        let state = State {
            mirror: Mirror::new(settings.waiting_bytes_max),
            presence: Presence::new(id, Instant::now()),
            links: Each::default(),
            stage: Stage::Running,
            predecessor: None,
            has_carried: false,
            has_both: false,
        };
        let work = Each::new(|_| Notify::new());
        let next_server = Each::new(|_| AtomicUsize::new(0));
        Self {
            addresses,
            clients,
            settings,
            metrics: Metrics::default(),
            id,
            state: Mutex::new(state),
            work,
            listening: Each::default(),
            subscribe_now: Notify::new(),
            next_server,
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this bridge publishes.
    pub(crate) fn is_active(&self) -> bool {
        self.state().presence.role(Instant::now()) == Role::Active
    }

    /// Whether it publishes, and this broker has confirmed its connection.
    pub(crate) fn carries_to(&self, side: Side) -> bool {
        self.is_active() && self.state().links[side].is_confirmed
    }

    /// Notes that a broker may lack this many messages for good. Returns the new number for this reason.
    pub(crate) fn lose(&self, state: &mut State, at: Side, reason: &'static str, count: usize) -> u64 {
        state.links[at].has_loss |= state.has_carried && count > 0;
        self.metrics.lose(at, reason, count)
    }

    /// Whether this is the bridge's own mark, after which the sidecars carry the messages of that broker.
    pub(crate) fn is_mark(&self, at: Side, message: &Message) -> bool {
        at == Side::From
            && message.channel == BRIDGE_CHANNEL
            && message.payload == BRIDGE_HANDED_OVER
            && self.state().stage >= Stage::Marking
    }

    /// Passes on a message that a broker has delivered.
    pub(crate) fn receive(&self, at: Side, message: Message) {
        let is_shard = message.via == Via::Shard;
        let parcel = Parcel { is_shard, channel: message.channel, payload: message.payload };
        let now = Instant::now();
        let heard = {
            let State { mirror, presence, links, .. } = &mut *self.state();
            let is_active = presence.role(now) == Role::Active;
            let is_heard_back = !is_shard || links[at.other()].shard_channels.contains(&parcel.channel);
            mirror.receive(at, parcel, is_active, is_heard_back, now)
        };
        match heard {
            Heard::Paired => {}
            Heard::New => self.work[at.other()].notify_one(),
            Heard::Dropped => {
                self.lose(&mut self.state(), at.other(), "overflow", 1);
            }
        }
    }

    /// Sets the subscriptions at a broker whose messages cross, before and after a change. They are equal once
    /// the broker has confirmed it.
    pub(crate) fn expect_from(&self, side: Side, before: &HashSet<Name>, after: &HashSet<Name>) {
        let shard_channel = |(kind, name): &Name| (*kind == SubscriptionKind::Shard).then(|| name.clone());
        // Messages that cross come back from the moment of the subscription to its end.
        let possible = before.union(after).filter_map(shard_channel).collect();
        let certain = before.intersection(after).filter_map(shard_channel).collect();
        let link = &mut self.state().links[side];
        link.shard_channels = possible;
        link.answers.set_subscribed(certain);
        self.work[side].notify_one();
    }

    /// Reads a beat that a broker has delivered.
    pub(crate) fn hear_beat(&self, at: Side, beat: Beat) {
        let (now, state) = (Instant::now(), &mut *self.state());
        let State { mirror, presence, links, .. } = state;
        if beat.role == Role::Active && beat.number > 0 {
            mirror.note_beat(at, beat.bridge, beat.number);
        }
        if beat.bridge != self.id {
            presence.receive(at, beat, now);
            let is_at_work = |bridge, role| bridge == beat.bridge && role == Role::Active;
            if presence.role(now) == Role::Standby && presence.has_rival(now, is_at_work) {
                mirror.forget_carried(at, beat.bridge, beat.carried);
                // That bridge answers for the time until now.
                Side::BOTH.into_iter().for_each(|side| links[side].has_loss = false);
                (state.predecessor, state.has_carried) = (Some(beat.bridge), true);
            }
            return;
        }
        let link = &mut links[at];
        if beat.connection != link.connection {
            return;
        }
        presence.hear_back(at, now);
        if link.is_confirmed {
            // A few missed messages do not matter: they were published.
            mirror.pass(at, beat.mark);
            link.has_gap = false;
        } else if std::mem::take(&mut link.has_gap) {
            let count = mirror.forget_sent(at);
            self.lose(state, at, "unknown", count);
            if count > 0 {
                tracing::warn!(broker = at.name(), count, "cannot know whether the last messages arrived");
            }
        } else {
            mirror.send_again(at);
        }
        state.links[at].is_confirmed = true;
        self.work[at].notify_one();
    }
}
