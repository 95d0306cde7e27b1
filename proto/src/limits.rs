//! The limits on what a client can make a node store, with units and reasons.

/// Longest line that is not a bulk string, in bytes: an inline command, or the digits after `*` or `$`.
///
/// Redis's `PROTO_INLINE_MAX_SIZE`, with Redis's error texts.
pub const LINE_BYTES_MAX: usize = 64 * 1024;

/// Highest number of arguments of a request.
///
/// Redis allowed 1,048,576 before version 7.0, and allows `INT_MAX` now. When node-redis reconnects, it subscribes to all channels with one
/// request, and rooms are channels. Splitting four million names takes a tenth of a second.
pub const ARGUMENTS_MAX: usize = 4 * 1024 * 1024;

/// Default limit for an argument of a request, in bytes. A payload is such an argument.
///
/// With its default limits, Redis delivers as much to a subscriber. Socket.IO servers send long messages although browsers send at most 1 MB
/// (`maxHttpBufferSize`): the reply to `fetchSockets` contains the names of all rooms.
pub const ARGUMENT_BYTES_MAX_DEFAULT: usize = 32 * 1024 * 1024;

/// Highest value of that limit, in bytes.
pub const ARGUMENT_BYTES_MAX_CEILING: usize = 64 * 1024 * 1024;

/// Limit for a change of keys, in bytes: a value of [`ARGUMENT_BYTES_MAX_DEFAULT`] with its key.
pub const CHANGE_BYTES_MAX: usize = ARGUMENT_BYTES_MAX_DEFAULT + 1024 * 1024;

/// Longest argument that a node reads and discards, in bytes. This is Redis's own limit: a client that
/// declares a longer one is disconnected, as with Redis.
pub const SKIPPED_BYTES_MAX: usize = 512 * 1024 * 1024;

/// Longest frame between nodes, in bytes: the largest payload with its channel and other fields. Peers must
/// prove that they know the cluster's secret before a node reads such a frame.
pub const PEER_FRAME_BYTES_MAX: usize = 2 * ARGUMENT_BYTES_MAX_CEILING + 4096;

/// Longest frame before a node has accepted the handshake of a peer, in bytes.
pub const HANDSHAKE_BYTES_MAX: usize = 4096;
