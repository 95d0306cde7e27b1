//! EVAL, with the interpreter that the rules of the cluster require.

use carillon_proto::resp::{Encoder, Request};

use super::{Done, old_script, script};
use crate::{Keyspace, Rules};

/// Runs a script as a whole.
pub(super) fn eval(keys: &mut Keyspace, request: Request<'_>, reply: &mut Encoder<'_>) -> Done {
    let selected = keys.database();
    let done = if keys.rules < Rules::Third {
        old_script::run(keys, request, reply)
    } else {
        script::run(keys, request, reply)
    };
    // SELECT in a script has no effect on its client.
    keys.select(selected);
    done
}
