//! `math`. The functions come from the crate `libm`: those of the system differ between machines in the last bit.

use super::{Arguments, Native, One, many, one};
use crate::{fault::Fault, value::Value};

const RADIANS_IN_A_DEGREE: f64 = std::f64::consts::PI / 180.0;

pub(super) static FUNCTIONS: &[Native] = &[
    one("abs", |args| of_one(args, f64::abs)),
    one("acos", |args| of_one(args, libm::acos)),
    one("asin", |args| of_one(args, libm::asin)),
    one("atan", |args| of_one(args, libm::atan)),
    one("atan2", |args| of_two(args, libm::atan2)),
    one("ceil", |args| of_one(args, f64::ceil)),
    one("cos", |args| of_one(args, libm::cos)),
    one("cosh", |args| of_one(args, libm::cosh)),
    one("deg", |args| of_one(args, |angle| angle / RADIANS_IN_A_DEGREE)),
    one("exp", |args| of_one(args, libm::exp)),
    one("floor", |args| of_one(args, f64::floor)),
    one("fmod", |args| of_two(args, libm::fmod)),
    many("frexp", |args| {
        let (fraction, exponent) = libm::frexp(args.number(0)?);
        Ok(vec![Value::Number(fraction), Value::Number(exponent.into())])
    }),
    one("ldexp", |args| Ok(Value::Number(libm::ldexp(args.number(0)?, args.int(1)? as i32)))),
    one("log", |args| of_one(args, libm::log)),
    one("log10", |args| of_one(args, libm::log10)),
    one("max", |args| extreme(args, f64::gt)),
    one("min", |args| extreme(args, f64::lt)),
    many("modf", |args| {
        let (fraction, whole) = libm::modf(args.number(0)?);
        Ok(vec![Value::Number(whole), Value::Number(fraction)])
    }),
    one("pow", |args| of_two(args, libm::pow)),
    one("rad", |args| of_one(args, |angle| angle * RADIANS_IN_A_DEGREE)),
    one("random", random),
    many("randomseed", |args| {
        args.heap.random = (args.int(0)? as u64) << 16 | 0x330e;
        Ok(Vec::new())
    }),
    one("sin", |args| of_one(args, libm::sin)),
    one("sinh", |args| of_one(args, libm::sinh)),
    one("sqrt", |args| of_one(args, f64::sqrt)),
    one("tan", |args| of_one(args, libm::tan)),
    one("tanh", |args| of_one(args, libm::tanh)),
];

fn of_one(args: &mut Arguments<'_>, apply: fn(f64) -> f64) -> One {
    Ok(Value::Number(apply(args.number(0)?)))
}

fn of_two(args: &mut Arguments<'_>, apply: fn(f64, f64) -> f64) -> One {
    Ok(Value::Number(apply(args.number(0)?, args.number(1)?)))
}

fn extreme(args: &mut Arguments<'_>, beats: fn(&f64, &f64) -> bool) -> One {
    let mut best = args.number(0)?;
    for at in 1..args.values.len() {
        let other = args.number(at)?;
        if beats(&other, &best) {
            best = other;
        }
    }
    Ok(Value::Number(best))
}

/// The first state of `math.random`. Seeds that are close together would otherwise give almost the same first number.
pub(crate) fn scatter(seed: u64) -> u64 {
    (0..3).fold(seed, |state, _| state.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32))
}

/// The generator is POSIX's `lrand48`, so that `math.randomseed` leads to the same numbers as in Redis.
fn random(args: &mut Arguments<'_>) -> One {
    args.heap.random = args.heap.random.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    let fraction = f64::from((args.heap.random >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
    let (lowest, highest) = match args.values.len() {
        0 => return Ok(Value::Number(fraction)),
        1 => (1, args.int(0)?),
        2 => (args.int(0)?, args.int(1)?),
        _ => return Err(Fault::Here("wrong number of arguments".into())),
    };
    if lowest > highest {
        return Err(args.bad(args.values.len() - 1, "interval is empty"));
    }
    Ok(Value::Number((fraction * (highest - lowest + 1) as f64).floor() + lowest as f64))
}
