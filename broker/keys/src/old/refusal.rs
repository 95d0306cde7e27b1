//! What these rules refuse, by an estimate before a request runs, and the requests whose value they leave out.

use carillon_proto::{
    command::{Categories, CommandId as Id, CommandSpec, Flags, find},
    resp::{Encoder, Request, parse_integer},
};

use crate::{
    KeyError, Keyspace, Proposal,
    capacity::{ALWAYS_BYTES, STREAMS_PART},
    item::{Item, KEY_BYTES},
    stream::Stream,
};

/// Strings that are never evicted can exceed their limit by this much, through longer names and scripts that have begun.
const EXCESS_BYTES_MAX: usize = 16 * 1024 * 1024;

impl Keyspace {
    /// Runs the requests of a proposal.
    pub(crate) fn run_by_old_rules(&mut self, proposal: &Proposal, reply: &mut Encoder<'_>) {
        self.note_room();
        if proposal.in_transaction > 0 {
            let growth = || {
                let mut sum = 0;
                proposal.for_each_request(|request| sum += self.growth(request));
                sum
            };
            let mut refusal = self.check_capacity(growth).err();
            if self.is_full {
                proposal.for_each_request(|request| refusal = self.refusal(request).or(refusal.take()));
            }
            if let Some(error) = refusal {
                return reply.error(error.text_at_exec());
            }
            reply.array(proposal.in_transaction as usize);
        }
        proposal.for_each_request(|request| {
            if proposal.lacks_value { self.run_and_evict(request, reply) } else { self.run(request, reply) }
        });
    }

    /// Runs a request with a value or an entry that is removed at once.
    fn run_and_evict(&mut self, request: Request<'_>, reply: &mut Encoder<'_>) {
        if self.refuses_strings() && adds_to_strings(request) {
            return reply.error(KeyError::ValueIsLeftOut.to_string());
        }
        let key = request.arg(1);
        let before = self.view().revision_of(key);
        self.run(request, reply);
        if self.view().revision_of(key) == before {
            return;
        }
        let newest =
            self.view().stream(key).map(|stream| stream.and_then(Stream::last_entry).map(|(id, _)| id));
        match newest {
            Err(_) => {
                self.remove(key);
                self.evicted.strings += 1;
            }
            Ok(Some(id)) => {
                self.change_stream(key, |stream| stream.delete(id));
                self.evicted.entries += 1;
            }
            Ok(None) => {}
        }
    }

    pub(super) fn refuses_strings(&self) -> bool {
        self.chosen.refuses_strings == Some(true)
    }

    /// The size above which streams lose entries.
    pub(super) fn old_stream_bytes_max(&self) -> usize {
        let left = self.capacity.map_or(usize::MAX, |capacity| {
            capacity
                .saturating_sub(self.sizes.string_bytes)
                .max(capacity / STREAMS_PART / 2)
                .max(ALWAYS_BYTES)
        });
        left.min(self.limits.stream_bytes_max)
    }

    /// Fails unless the strings may grow by this size. A script or transaction that has changed something may use the part of the
    /// streams, and what it has deleted, so that it can finish.
    fn check_capacity(&self, growth: impl FnOnce() -> usize) -> Result<(), KeyError> {
        let Some(capacity) = self.capacity else { return Ok(()) };
        let for_streams = (capacity / STREAMS_PART).min(self.limits.stream_bytes_max);
        let bytes_max = self.strings_before.map_or(capacity - for_streams, |before| before.max(capacity));
        let growth = growth();
        let is_evicted_before = !self.refuses_strings() && self.limits.string_bytes_max <= bytes_max;
        let fits =
            growth == 0 || is_evicted_before || self.sizes.string_bytes.saturating_add(growth) <= bytes_max;
        if fits { Ok(()) } else { Err(KeyError::VolumesAreFull(capacity)) }
    }

    /// About how much a request adds to the strings. A replacement counts only with the bytes by which it is longer.
    fn growth(&self, request: Request<'_>) -> usize {
        let Some(spec) = request.get(0).and_then(find) else { return 0 };
        let arg = |at| request.get(at).unwrap_or_default();
        let present = |key| self.get(key).map_or(0, Item::string_bytes);
        let set = |key, len: usize| (KEY_BYTES + 2 * <[u8]>::len(key) + len).saturating_sub(present(key));
        let (key, second) = (arg(1), arg(2).len());
        match spec.id {
            Id::Rename | Id::Renamenx => 2 * second.saturating_sub(key.len()),
            _ if !adds_to_strings(request) => 0,
            Id::Set | Id::Setnx | Id::Getset => set(key, second),
            Id::Setex | Id::Psetex => set(key, arg(3).len()),
            Id::Mset | Id::Msetnx => {
                (1..request.len()).step_by(2).map(|at| set(arg(at), arg(at + 1).len())).sum()
            }
            Id::Incr | Id::Incrby | Id::Decr | Id::Decrby => set(key, 0),
            Id::Setrange => {
                let offset = parse_integer(arg(2)).and_then(|offset| u32::try_from(offset).ok());
                set(key, offset.unwrap_or_default() as usize + arg(3).len())
            }
            Id::Copy => present(key) + 2 * second,
            _ => set(key, 0) + second,
        }
    }

    fn refuses_above(&self, excess: usize) -> bool {
        self.refuses_strings() && self.sizes.string_bytes > self.limits.string_bytes_max + excess
    }

    /// Decides whether the next proposal may add to the strings.
    fn note_room(&mut self) {
        (self.is_full, self.strings_before) = (self.refuses_above(0), None);
    }

    /// Why a transaction with this request cannot begin.
    fn refusal(&self, request: Request<'_>) -> Option<KeyError> {
        let is_refused = self.refuses_above(0) && adds_to_strings(request);
        is_refused.then_some(KeyError::StringsAreFull(self.limits.string_bytes_max))
    }

    /// Fails if the present proposal may not run this request. As in Redis, a script that has changed something may continue.
    pub(crate) fn check_room(&mut self, request: Request<'_>) -> Result<(), KeyError> {
        self.check_capacity(|| self.growth(request))?;
        if self.capacity.is_some() && request.get(0).and_then(find).is_some_and(CommandSpec::changes_keys) {
            self.strings_before.get_or_insert(self.sizes.string_bytes);
        }
        let Some(spec) = self.is_full.then(|| find(request.get(0)?)).flatten() else { return Ok(()) };
        let is_overfull = self.refuses_above(EXCESS_BYTES_MAX);
        if adds_to_strings(request) || is_overfull && matches!(spec.id, Id::Rename | Id::Renamenx) {
            return Err(KeyError::StringsAreFull(self.limits.string_bytes_max));
        }
        self.is_full = is_overfull || !spec.changes_keys();
        Ok(())
    }
}

fn adds_to_strings(request: Request<'_>) -> bool {
    let spec = request.get(0).and_then(find);
    spec.is_some_and(|spec| {
        spec.flags.contains(Flags::DENYOOM) && !spec.categories.contains(Categories::STREAM)
    })
}
