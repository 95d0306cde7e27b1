//! The variables of the function that is being compiled.

use crate::program::{Function, Variable};

/// Limits for the visible variables, and for functions inside of each other. The compiler searches them for each name.
const LOCALS_MAX: usize = 200;
const LEVELS_MAX: usize = 10;

#[derive(Default)]
pub(crate) struct Scope<'a> {
    pub(crate) function: Function,
    /// Names of the visible local variables, by slot.
    pub(crate) locals: Vec<&'a str>,
    /// The jumps of `break` for each unfinished loop.
    pub(crate) breaks: Vec<Vec<usize>>,
    outer: Option<Box<Scope<'a>>>,
    zero: Option<f64>,
}

impl<'a> Scope<'a> {
    /// This scope and the enclosing ones.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |scope| scope.outer.as_deref())
    }

    /// Begins an inner function.
    pub(crate) fn enter(&mut self) -> Result<(), String> {
        if self.levels().count() > LEVELS_MAX {
            return Err(format!("more than {LEVELS_MAX} levels of functions"));
        }
        self.outer = Some(Box::new(std::mem::take(self)));
        Ok(())
    }

    pub(crate) fn leave(&mut self) -> Function {
        let outer = self.outer.take().unwrap_or_default();
        std::mem::replace(self, *outer).function
    }

    /// Adds variables, and returns the slot of the first one.
    pub(crate) fn declare(&mut self, names: &[&'a str]) -> Result<usize, String> {
        self.locals.extend(names);
        if self.levels().map(|scope| scope.locals.len()).sum::<usize>() > LOCALS_MAX {
            return Err(format!("more than {LOCALS_MAX} local variables"));
        }
        self.function.slots = self.function.slots.max(self.locals.len());
        Ok(self.locals.len() - names.len())
    }

    /// Finds a variable, also in the enclosing functions.
    pub(crate) fn find(&mut self, name: &str) -> Option<Variable> {
        if let Some(slot) = self.locals.iter().rposition(|local| *local == name) {
            return Some(Variable::Local(slot));
        }
        let (outer, captured) = (self.outer.as_mut()?.find(name)?, &mut self.function.captured);
        Some(Variable::Captured(captured.iter().position(|known| *known == outer).unwrap_or_else(|| {
            captured.push(outer);
            captured.len() - 1
        })))
    }

    /// Lua 5.1 stores equal constants of a function once. The first of 0 and -0 therefore stands for both.
    pub(crate) fn constant(&mut self, number: f64) -> f64 {
        if number == 0.0 { *self.zero.get_or_insert(number) } else { number }
    }
}
