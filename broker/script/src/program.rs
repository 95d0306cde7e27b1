//! The steps that the compiler writes and a run follows.

use crate::{
    operators::{Infix, Prefix},
    value::Value,
};

#[derive(Debug, Default)]
pub(crate) struct Program {
    pub(crate) ops: Vec<Op>,
    /// The line of each step.
    pub(crate) lines: Vec<u32>,
    pub(crate) functions: Vec<Function>,
    /// Highest number of simultaneous variables outside of functions.
    pub(crate) slots: usize,
}

/// A function of the script.
#[derive(Debug, Default)]
pub(crate) struct Function {
    /// Its first step.
    pub(crate) start: usize,
    pub(crate) parameters: usize,
    /// Its last parameter is `...`.
    pub(crate) has_rest: bool,
    /// Highest number of simultaneous variables, with the parameters.
    pub(crate) slots: usize,
    /// The variables of the enclosing function that it uses.
    pub(crate) captured: Vec<Variable>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variable {
    /// A slot of the running function.
    Local(usize),
    /// A position in its [`Function::captured`].
    Captured(usize),
}

/// The length of a list of values on the stack.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Count {
    pub(crate) fixed: usize,
    /// All results of the previous step follow.
    pub(crate) is_open: bool,
}

/// How many results of a call or of `...` stay on the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Exactly(usize),
    All,
}

/// A step of a run. Operands are on the run's stack. Jumps contain the number of their target.
#[derive(Debug)]
pub(crate) enum Op {
    Push(Value),
    Drop,
    Swap,
    Load(Variable),
    Store(Variable),
    /// Starts a new variable in this slot. Functions that use the previous one keep it.
    Declare(usize),
    /// `...`
    Rest(Wanted),
    Prefix(Prefix),
    Infix(Infix),
    Index,
    /// Replaces an object by its field with this name and itself.
    Method(Value),
    /// Takes a value, and the table and the key below this many other values.
    Assign(usize),
    /// Creates a table with room for these.
    Table {
        items: usize,
        fields: usize,
    },
    /// Takes a key and a value for the new table below this many items.
    Field(usize),
    /// Takes items for the new table, which has this many already.
    Items(Count, usize),
    Closure(usize),
    Call(Count, Wanted),
    Return(Count),
    Jump(usize),
    JumpUnless(usize),
    /// `and`, `or`: keeps the value and jumps if it has this truth, and drops it otherwise.
    Decide(bool, usize),
    /// Starts a `for` over numbers. From this slot on, it stores the number, the limit, the step, and the variable of the script.
    StartCount(usize),
    /// Continues with the next number, or jumps to the end.
    Count(usize, usize),
    /// Jumps to the end of a `for` with `in` if its first variable, in this slot, is nil. Otherwise copies that to the slot before.
    Iterate(usize, usize),
}
