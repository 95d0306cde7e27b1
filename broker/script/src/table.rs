//! A table of Lua.
//!
//! `#` of a table with holes depends on which keys are in its array. The array therefore grows at the same moments and to the same sizes
//! as in Lua 5.1.

use std::collections::HashMap;

use crate::{
    budget::{Budget, VALUE_BYTES},
    fault::Fault,
    value::Value,
};

/// With room for more fields, a table has an index. Most have one field, `ok` or `err`.
const SEARCHED_FIELDS_MAX: usize = 4;

/// Memory for a field and its entry in the index.
const FIELD_BYTES: usize = 4 * VALUE_BYTES;

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// The values of the keys from 1 on.
    array: Vec<Value>,
    /// The other keys, in the order of their creation. A removed one stays as nil, so that a loop can continue after it.
    fields: Vec<(Value, Value)>,
    /// With more fields than this, the table is rearranged.
    room: usize,
    /// Positions in `fields`. Its own order differs between nodes, and is never used.
    index: HashMap<Value, usize>,
}

/// The position that a key would have in a long enough array.
fn position(key: &Value) -> Option<usize> {
    let Value::Number(number) = key else { return None };
    let whole = *number as u32;
    (f64::from(whole).to_bits() == number.to_bits()).then_some(whole as usize)?.checked_sub(1)
}

impl From<Vec<Value>> for Table {
    fn from(array: Vec<Value>) -> Self {
        Self { array, ..Self::default() }
    }
}

impl Table {
    fn find(&self, key: &Value) -> Option<usize> {
        if self.room > SEARCHED_FIELDS_MAX {
            self.index.get(key).copied()
        } else {
            self.fields.iter().position(|(other, _)| other == key)
        }
    }

    fn in_array(&self, key: &Value) -> Option<usize> {
        position(key).filter(|at| *at < self.array.len())
    }

    pub(crate) fn get(&self, key: &Value) -> &Value {
        match self.in_array(key) {
            Some(at) => &self.array[at],
            None => self.find(key).map_or(&Value::Nil, |at| &self.fields[at].1),
        }
    }

    pub(crate) fn set(&mut self, key: Value, value: Value, budget: &mut Budget) -> Result<(), Fault> {
        budget.scan(key.text_bytes())?;
        if let Some(at) = self.in_array(&key) {
            self.array[at] = value;
        } else if let Some(at) = self.find(&key) {
            self.fields[at].1 = value;
        } else if matches!(key, Value::Receivers(_)) {
            return Err(Fault::UnknownCount);
        } else if key.is_nil() {
            return Err(Fault::Here("table index is nil".into()));
        } else if matches!(key, Value::Number(number) if number.is_nan()) {
            return Err(Fault::Here("table index is NaN".into()));
        } else if self.fields.len() == self.room {
            self.make_room_for(&key, budget)?;
            return self.set(key, value, budget);
        } else {
            if self.room > SEARCHED_FIELDS_MAX {
                self.index.insert(key.clone(), self.fields.len());
            }
            self.fields.push((key, value));
        }
        Ok(())
    }

    /// The array gets the highest power of two as its length with which it is more than half full.
    fn make_room_for(&mut self, new: &Value, budget: &mut Budget) -> Result<(), Fault> {
        let positions = self.entries_from(0).map(|(_, key, _)| position(&key)).chain([position(new)]);
        let (mut by_bits, mut keys) = ([0_usize; u32::BITS as usize + 1], 0);
        for at in positions.inspect(|_| keys += 1).flatten() {
            by_bits[at.bit_width() as usize] += 1;
        }
        let (mut len, mut in_array, mut below) = (0, 0, 0);
        for (bits, count) in by_bits.into_iter().enumerate() {
            below += count;
            if 2 * below as u64 > 1 << bits {
                (len, in_array) = (1 << bits, below);
            }
        }
        self.resize(len, keys - in_array, budget)
    }

    /// Sets the length of the array, and makes room for this many other keys.
    pub(crate) fn resize(&mut self, len: usize, fields: usize, budget: &mut Budget) -> Result<(), Fault> {
        let room = if fields == 0 { 0 } else { fields.next_power_of_two() };
        budget.spend(self.array.len() + 4 * self.fields.len())?;
        budget.make(
            len.saturating_sub(self.array.len()) * VALUE_BYTES + room.saturating_sub(self.room) * FIELD_BYTES,
        )?;
        let moved = self.entries_from(len.min(self.array.len())).map(|(_, key, value)| (key, value.clone()));
        let moved: Vec<_> = moved.collect();
        self.array.reserve_exact(len.saturating_sub(self.array.len()));
        self.array.resize(len, Value::Nil);
        (self.fields, self.room, self.index) = (Vec::with_capacity(room), room, HashMap::new());
        moved.into_iter().try_for_each(|(key, value)| self.set(key, value, budget))
    }

    /// Stores the items of a constructor after the first `before` ones.
    pub(crate) fn fill(
        &mut self,
        before: usize,
        items: impl ExactSizeIterator<Item = Value>,
        budget: &mut Budget,
    ) -> Result<(), Fault> {
        if before + items.len() > self.array.len() {
            self.resize(before + items.len(), self.room, budget)?;
        }
        self.array[before..].iter_mut().zip(items).for_each(|(place, item)| *place = item);
        Ok(())
    }

    /// `#`: a key whose value is followed by nil, found by bisection.
    pub(crate) fn len(&self, budget: &mut Budget) -> Result<usize, Fault> {
        let mut has = |key: usize| budget.spend(1).map(|()| !self.get(&key.into()).is_nil());
        let (mut present, mut missing) = (0, self.array.len());
        if !self.array.last().is_some_and(Value::is_nil) {
            (present, missing) = (missing, missing + 1);
            while missing < i32::MAX as usize && has(missing)? {
                (present, missing) = (missing, 2 * missing);
            }
        }
        while missing - present > 1 {
            let middle = present.midpoint(missing);
            if has(middle)? { present = middle } else { missing = middle }
        }
        Ok(present)
    }

    /// Position, key and value of the entries from a position on. The fields follow the array.
    fn entries_from(&self, start: usize) -> impl Iterator<Item = (usize, Value, &Value)> {
        let entries =
            (start..self.array.len() + self.fields.len()).map(|at| match at.checked_sub(self.array.len()) {
                None => (at, Value::from(at + 1), &self.array[at]),
                Some(field) => (at, self.fields[field].0.clone(), &self.fields[field].1),
            });
        entries.filter(|(.., value)| !value.is_nil())
    }

    /// The entry after a key, or the first one after nil.
    pub(crate) fn next(&self, key: &Value, budget: &mut Budget) -> Result<Option<[Value; 2]>, Fault> {
        budget.scan(key.text_bytes())?;
        let start = match self.in_array(key).or_else(|| Some(self.array.len() + self.find(key)?)) {
            Some(at) => at + 1,
            None if key.is_nil() => 0,
            None => return Err(Fault::Raised("invalid key to 'next'".into(), 0)),
        };
        let next = self.entries_from(start).next();
        budget.spend(next.as_ref().map_or(self.array.len() + self.fields.len(), |(at, ..)| *at) - start)?;
        Ok(next.map(|(_, key, value)| [key, value.clone()]))
    }
}
