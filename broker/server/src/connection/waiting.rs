//! What the task of a connection waits for, so that the shard knows when to wake it.

use std::{
    cell::{Cell, RefCell},
    task::Waker,
    time::Instant,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum WaitStage {
    /// The task runs commands, or waits for something that wakes it without the shard.
    #[default]
    Busy,
    /// The task would read more input at once, also in the middle of a request. Input leads to `Busy`.
    Listening,
    /// The task listens, and has run all commands. The end of that wait leads to `Listening`.
    Idle,
    /// The task runs no commands until the client has read its output. Its next poll leads to `Busy`.
    NeedsRoom,
}

#[derive(Debug, Default)]
pub(crate) struct TaskWait {
    stage: Cell<WaitStage>,
    /// Until when its commands wait for subscribers that are far behind.
    for_subscribers: Cell<Option<Instant>>,
    pub(super) waker: RefCell<Option<Waker>>,
}

impl TaskWait {
    pub(crate) fn register(&self, waker: &Waker) {
        if !self.waker.borrow().as_ref().is_some_and(|known| known.will_wake(waker)) {
            *self.waker.borrow_mut() = Some(waker.clone());
        }
    }

    pub(crate) fn wake(&self) {
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    /// The task begins to wait for input.
    pub(super) fn listen(&self) {
        if !self.is_idle() {
            self.stage.set(WaitStage::Listening);
        }
    }

    /// The task begins or ends a wait for input in which no request is unfinished.
    pub(super) fn set_idle(&self, is_idle: bool) {
        self.stage.set(if is_idle { WaitStage::Idle } else { WaitStage::Listening });
    }

    pub(super) fn need_room(&self) {
        self.stage.set(WaitStage::NeedsRoom);
    }

    /// The task no longer waits for input or for room.
    pub(super) fn go_on(&self) {
        self.stage.set(WaitStage::Busy);
    }

    pub(crate) fn is_listening(&self) -> bool {
        matches!(self.stage.get(), WaitStage::Listening | WaitStage::Idle)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.stage.get() == WaitStage::Idle
    }

    pub(crate) fn needs_room(&self) -> bool {
        self.stage.get() == WaitStage::NeedsRoom
    }

    /// Delays the next commands until then, if a time is given.
    pub(crate) fn delay_for_subscribers(&self, until: Option<Instant>) {
        if until > self.for_subscribers.get() {
            self.for_subscribers.set(until);
        }
    }

    /// The end of that delay, for the task that now waits for it.
    pub(crate) fn take_delay(&self) -> Option<Instant> {
        self.for_subscribers.take()
    }
}
