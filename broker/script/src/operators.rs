//! The operators of Lua.

use crate::{budget::Budget, fault::Fault, heap::Heap, library, value::Value};

/// Operators with one operand.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Prefix {
    Minus,
    Not,
    Len,
}

/// Operators with two operands, except for `and` and `or`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Infix {
    Arithmetic(fn(f64, f64) -> f64),
    Concat,
    Equal,
    Unequal,
    Less { or_equal: bool },
    Greater { or_equal: bool },
}

impl Prefix {
    pub(crate) const PRECEDENCE: u8 = 7;

    pub(crate) fn of(sign: &str) -> Option<Self> {
        match sign {
            "-" => Some(Self::Minus),
            "not" => Some(Self::Not),
            "#" => Some(Self::Len),
            _ => None,
        }
    }

    pub(crate) fn apply(self, operand: &Value, heap: &mut Heap) -> Result<Value, Fault> {
        match (self, operand) {
            (Self::Minus, _) => Ok(Value::Number(-number(operand, &mut heap.budget)?)),
            (Self::Not, _) => Ok(Value::Bool(!operand.is_true())),
            (Self::Len, Value::Text(text)) => Ok(text.len().into()),
            (Self::Len, Value::Table(table)) => Ok(heap.tables[*table].len(&mut heap.budget)?.into()),
            (Self::Len, _) => Err(Fault::attempt("get length of", operand)),
        }
    }
}

impl Infix {
    /// The operator of a sign, and its precedence. `or` has 1, and `and` has 2.
    pub(crate) fn of(sign: &str) -> Option<(Self, u8)> {
        Some(match sign {
            "==" => (Self::Equal, 3),
            "~=" => (Self::Unequal, 3),
            "<" | "<=" => (Self::Less { or_equal: sign == "<=" }, 3),
            ">" | ">=" => (Self::Greater { or_equal: sign == ">=" }, 3),
            ".." => (Self::Concat, 4),
            "+" => (Self::Arithmetic(|left, right| left + right), 5),
            "-" => (Self::Arithmetic(|left, right| left - right), 5),
            "*" => (Self::Arithmetic(|left, right| left * right), 6),
            "/" => (Self::Arithmetic(|left, right| left / right), 6),
            "%" => (Self::Arithmetic(|left, right| left - (left / right).floor() * right), 6),
            "^" => (Self::Arithmetic(libm::pow), 8),
            _ => return None,
        })
    }

    /// Replaces the left operand by the result.
    #[inline]
    pub(crate) fn apply(self, left: &mut Value, right: &Value, budget: &mut Budget) -> Result<(), Fault> {
        if let (Self::Arithmetic(apply), Value::Number(left), Value::Number(right)) =
            (self, &mut *left, right)
        {
            *left = apply(*left, *right);
            return Ok(());
        }
        budget.copy(left.text_bytes().min(right.text_bytes()))?;
        match self {
            Self::Arithmetic(apply) => {
                *left = Value::Number(apply(number(left, budget)?, number(right, budget)?));
            }
            Self::Concat => {
                let mut text =
                    |value| budget.text_of(value)?.ok_or_else(|| Fault::attempt("concatenate", value));
                let (first, second) = (text(left)?, text(right)?);
                *left = budget.join(&[&first, &second])?;
            }
            Self::Equal => *left = Value::Bool(is_equal(left, right)?),
            Self::Unequal => *left = Value::Bool(!is_equal(left, right)?),
            Self::Less { or_equal } => *left = Value::Bool(is_less(left, right, or_equal)?),
            Self::Greater { or_equal } => *left = Value::Bool(is_less(right, left, or_equal)?),
        }
        Ok(())
    }
}

/// `table[key]`. The fields of a string are the functions of `string`.
pub(crate) fn index(table: &Value, key: &Value, heap: &mut Heap) -> Result<Value, Fault> {
    heap.budget.scan(key.text_bytes())?;
    match (table, key) {
        (Value::Table(_), Value::Receivers(_)) => Err(Fault::UnknownCount),
        (Value::Table(table), _) => Ok(heap.tables[*table].get(key).clone()),
        (Value::Text(_), Value::Text(name)) => Ok(library::member("string", name).unwrap_or_default()),
        (Value::Text(_), _) => Ok(Value::Nil),
        _ => Err(Fault::attempt("index", table)),
    }
}

#[inline]
fn number(value: &Value, budget: &mut Budget) -> Result<f64, Fault> {
    budget.number_of(value)?.ok_or_else(|| Fault::attempt("perform arithmetic on", value))
}

fn is_equal(left: &Value, right: &Value) -> Result<bool, Fault> {
    match (left, right) {
        (Value::Receivers(_), Value::Number(_) | Value::Receivers(_))
        | (Value::Number(_), Value::Receivers(_)) => Err(Fault::UnknownCount),
        _ => Ok(left == right),
    }
}

fn is_less(left: &Value, right: &Value, or_equal: bool) -> Result<bool, Fault> {
    let order = match (left, right) {
        (Value::Number(left), Value::Number(right)) => left.partial_cmp(right),
        (Value::Text(left), Value::Text(right)) => Some(left.cmp(right)),
        _ => {
            left.check_known().and(right.check_known())?;
            let (left, right) = (left.type_name(), right.type_name());
            let both =
                if left == right { format!("two {left} values") } else { format!("{left} with {right}") };
            return Err(Fault::Here(format!("attempt to compare {both}")));
        }
    };
    Ok(order.is_some_and(|order| order.is_lt() || or_equal && order.is_eq()))
}
