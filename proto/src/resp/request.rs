//! The incremental decoder of requests: arrays of bulk strings, and inline commands.
//!
//! Input can be split anywhere. The decoder stores its progress in the request at the front of the input, so
//! that it reads each byte once. It never copies an argument and never recurses. It allocates memory only for
//! arguments that have arrived, not for declared lengths.

use super::{
    Encoder, Protocol,
    header::{SHORT_DIGITS_MAX, line_at, short_number},
    inline::split_words,
    parse_integer,
};
use crate::limits::{ARGUMENTS_MAX, LINE_BYTES_MAX, SKIPPED_BYTES_MAX};

/// The table of arguments keeps this capacity between requests. A larger one is freed after use.
const SPANS_KEPT: usize = 32;

/// Below this position, an argument with a short length always fits into a span.
const SHORT_CURSOR_MAX: usize = u32::MAX as usize - 10_usize.pow(SHORT_DIGITS_MAX as u32) - 64;

/// The start of an argument, relative to the start of its request, and its length.
type Span = (u32, u32);

/// A request: a command's name and its arguments, as slices of the input.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    source: &'a [u8],
    spans: &'a [Span],
    /// `source` is the whole request in RESP.
    is_encoded: bool,
}

impl<'a> Request<'a> {
    /// Number of arguments, including the command's name.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether it is an empty line or an empty array, which Redis ignores.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The argument at `index`; 0 is the command's name.
    ///
    /// # Panics
    /// When `index` is not below [`len`](Self::len).
    #[inline]
    pub fn arg(&self, index: usize) -> &'a [u8] {
        let (start, len) = self.spans[index];
        &self.source[start as usize..start as usize + len as usize]
    }

    /// The argument at `index`, if there is one.
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        (index < self.len()).then(|| self.arg(index))
    }

    /// Whether the argument at `index` is `word`, in any case.
    #[inline]
    pub fn is(&self, index: usize, word: &str) -> bool {
        self.get(index).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// The arguments from `start` on.
    pub fn args(&self, start: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone + use<'a> {
        let source = self.source;
        let spans = self.spans.get(start..).unwrap_or_default();
        spans.iter().map(move |&(at, len)| &source[at as usize..at as usize + len as usize])
    }

    /// Appends the request in RESP. If it has arrived in this form, these are the client's bytes.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        if self.is_encoded {
            return bytes.extend_from_slice(self.source);
        }
        let mut encoder = Encoder::new(bytes, Protocol::Resp2);
        encoder.array(self.len());
        self.args(0).for_each(|arg| encoder.bulk(arg));
    }

    /// Splits the request into requests of the same command, with at most `len` arguments each.
    pub fn pieces(&self, len: usize) -> impl Iterator<Item = OwnedRequest> + use<'a> {
        let request = *self;
        (1..self.len())
            .step_by(len)
            .map(move |start| OwnedRequest::new(request.args(0).take(1).chain(request.args(start).take(len))))
    }
}

/// A request that owns its bytes, for instance one that is queued for EXEC.
#[derive(Clone, Debug)]
pub struct OwnedRequest {
    source: Box<[u8]>,
    spans: Box<[Span]>,
}

impl OwnedRequest {
    /// The request itself.
    pub fn as_request(&self) -> Request<'_> {
        Request { source: &self.source, spans: &self.spans, is_encoded: false }
    }

    /// The request's size in memory, including the allocator's overhead for two small blocks: a PING has 4 bytes, and
    /// needs 60 with jemalloc and 96 with glibc.
    pub fn bytes(&self) -> usize {
        let allocated = |len: usize| len.next_multiple_of(16);
        size_of::<Self>() + allocated(self.source.len()) + allocated(size_of_val(&*self.spans))
    }

    /// A request with these arguments, the first of which is the command.
    pub fn from_args(args: &[impl AsRef<[u8]>]) -> Self {
        Self::new(args.iter().map(AsRef::as_ref))
    }

    fn new<'a>(args: impl Iterator<Item = &'a [u8]> + Clone) -> Self {
        let mut source = Vec::with_capacity(args.clone().map(<[u8]>::len).sum());
        let spans = args.map(|arg| {
            let start = source.len() as u32;
            source.extend_from_slice(arg);
            (start, arg.len() as u32)
        });
        Self { spans: spans.collect(), source: source.into() }
    }
}

impl From<Request<'_>> for OwnedRequest {
    fn from(request: Request<'_>) -> Self {
        Self::new(request.args(0))
    }
}

/// Input after which the rest of the connection cannot be decoded. The texts are Redis's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The number after `*` is invalid or too large.
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The number after `$` is invalid, negative, or above [`SKIPPED_BYTES_MAX`].
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument does not begin with `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0))]
    ExpectedBulk(u8),
    /// A quote in an inline command is not closed.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// An inline command is longer than [`LINE_BYTES_MAX`].
    #[error("Protocol error: too big inline request")]
    InlineTooBig,
    /// No line end within [`LINE_BYTES_MAX`] after `*`.
    #[error("Protocol error: too big mbulk count string")]
    MultibulkCountTooBig,
    /// No line end within [`LINE_BYTES_MAX`] after `$`.
    #[error("Protocol error: too big bulk count string")]
    BulkCountTooBig,
}

/// Decodes requests from the front of a growing input.
#[derive(Debug)]
pub struct RequestDecoder {
    argument_bytes_max: usize,
    spans: Vec<Span>,
    /// The unquoted words of an inline command. Its spans refer to this buffer.
    inline_words: Vec<u8>,
    /// Decoded bytes of the current request.
    cursor: usize,
    /// Arguments of the current array that have not arrived.
    missing: usize,
    /// Length of the current argument, if its header is complete.
    bulk: Option<usize>,
    /// The last call returned a request: the next one starts with a new one.
    finished: bool,
    skipping: Skipping,
}

/// The progress of skipping a request with an argument above the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Skipping {
    /// Nothing is skipped.
    No,
    /// An argument of this length is next.
    Found(usize),
    /// The header of an argument is next.
    Header,
    /// This many bytes of an argument, including its line end, are left.
    Within(usize),
}

impl RequestDecoder {
    /// A decoder that accepts arguments of up to `argument_bytes_max` bytes.
    pub fn new(argument_bytes_max: usize) -> Self {
        Self {
            argument_bytes_max,
            spans: Vec::new(),
            inline_words: Vec::new(),
            cursor: 0,
            missing: 0,
            bulk: None,
            finished: false,
            skipping: Skipping::No,
        }
    }

    /// Reads the request at the front of `input`.
    ///
    /// Returns the request and its length in bytes, or `None` if it is incomplete. The next call needs the
    /// input after that length or, after `None`, the same input with more bytes.
    ///
    /// Also returns `None` if an argument is above the limit. [`is_skipping`](Self::is_skipping) is then
    /// true, and the caller must skip the request with [`skip`](Self::skip).
    pub fn decode<'a>(&'a mut self, input: &'a [u8]) -> Result<Option<(Request<'a>, usize)>, ProtocolError> {
        if self.finished {
            self.reset();
        }
        if self.missing == 0 {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {
                    if !self.read_array_header(input)? {
                        return Ok(None);
                    }
                }
                Some(_) => return self.decode_inline(input),
            }
        }
        while self.missing > 0 {
            if self.is_skipping() || !self.read_argument(input)? {
                return Ok(None);
            }
        }
        self.finished = true;
        Ok(Some((
            Request { source: &input[..self.cursor], spans: &self.spans, is_encoded: true },
            self.cursor,
        )))
    }

    /// Whether the request at the front has an argument above the limit and must be skipped.
    pub fn is_skipping(&self) -> bool {
        self.skipping != Skipping::No
    }

    /// The arguments before the one above the limit, and its length. Only before the first call of
    /// [`skip`](Self::skip).
    pub fn oversized<'a>(&'a self, input: &'a [u8]) -> Option<(Request<'a>, usize)> {
        let Skipping::Found(len) = self.skipping else { return None };
        Some((Request { source: input, spans: &self.spans, is_encoded: false }, len))
    }

    /// Skips a request with an argument above the limit. Returns the number of processed bytes of `input`.
    /// The next call of this method or [`decode`](Self::decode) needs the input after them.
    pub fn skip(&mut self, input: &[u8]) -> Result<usize, ProtocolError> {
        let mut at = std::mem::take(&mut self.cursor);
        while self.missing > 0 {
            if let Skipping::Within(left) = self.skipping {
                let passed = left.min(input.len() - at);
                at += passed;
                self.skipping = Skipping::Within(left - passed);
                if passed < left {
                    return Ok(at);
                }
                self.missing -= 1;
                if self.missing == 0 {
                    break;
                }
            }
            let Some(line) = line_at(input, at, ProtocolError::BulkCountTooBig)? else {
                // The next header is incomplete, and nothing of the previous argument is left.
                self.skipping = Skipping::Header;
                return Ok(at);
            };
            let [b'$', digits @ ..] = line else { return Err(ProtocolError::ExpectedBulk(input[at])) };
            self.skipping = Skipping::Within(declared(digits)? + 2);
            at += line.len() + 2;
        }
        self.skipping = Skipping::No;
        self.finished = true;
        Ok(at)
    }

    /// Where the incomplete argument will end in its request, if it is longer than all that precedes it.
    pub fn end_of_long_argument(&self) -> Option<usize> {
        self.bulk.filter(|len| *len > self.cursor).map(|len| self.cursor + len + 2)
    }

    /// The first argument of the incomplete request with which `input` begins, if it has arrived.
    pub fn command_name<'a>(&self, input: &'a [u8]) -> Option<&'a [u8]> {
        let (start, len) = self.spans.first().filter(|_| self.missing > 0)?;
        input.get(*start as usize..)?.get(..*len as usize)
    }

    /// Memory of an unfinished request besides the input. First frees what an earlier request has left.
    pub fn bytes(&mut self) -> usize {
        if self.finished {
            self.reset();
        }
        if self.spans.is_empty() { 0 } else { self.spans.capacity() * size_of::<Span>() }
    }

    fn reset(&mut self) {
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT);
        self.inline_words = Vec::new();
        self.cursor = 0;
        self.bulk = None;
        self.finished = false;
    }

    /// Reads `*<count>\r\n`. Returns false if it is incomplete.
    fn read_array_header(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        if let Some((count, digits)) = short_number(&input[1..]) {
            self.cursor = 1 + digits + 2;
            self.missing = count;
        } else {
            let Some(line) = line_at(input, 1, ProtocolError::MultibulkCountTooBig)? else {
                return Ok(false);
            };
            let count = parse_integer(line).ok_or(ProtocolError::InvalidMultibulkLength)?;
            self.cursor = 1 + line.len() + 2;
            // Ignores zero and negative counts, as Redis does.
            self.missing = usize::try_from(count).unwrap_or(0);
        }
        if self.missing > ARGUMENTS_MAX {
            return Err(ProtocolError::InvalidMultibulkLength);
        }
        Ok(true)
    }

    /// Reads `$<length>\r\n<bytes>\r\n`. Returns false if it is incomplete.
    fn read_argument(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        let len = match self.bulk {
            Some(len) => len,
            None => match self.read_bulk_header(input)? {
                Some(len) => len,
                None => return Ok(false),
            },
        };
        let end = self.cursor + len;
        // Redis does not check the two bytes after the argument.
        if input.len() < end + 2 {
            return Ok(false);
        }
        self.spans.push((self.cursor as u32, len as u32));
        self.cursor = end + 2;
        self.bulk = None;
        self.missing -= 1;
        Ok(true)
    }

    fn read_bulk_header(&mut self, input: &[u8]) -> Result<Option<usize>, ProtocolError> {
        if let Some([b'$', rest @ ..]) = input.get(self.cursor..)
            && let Some((len, digits)) = short_number(rest)
            && len <= self.argument_bytes_max
            && self.cursor < SHORT_CURSOR_MAX
        {
            self.cursor += 1 + digits + 2;
            self.bulk = Some(len);
            return Ok(Some(len));
        }
        let Some(line) = line_at(input, self.cursor, ProtocolError::BulkCountTooBig)? else {
            return Ok(None);
        };
        let [b'$', digits @ ..] = line else {
            // For an empty line, the error shows its carriage return.
            return Err(ProtocolError::ExpectedBulk(input[self.cursor]));
        };
        let len = declared(digits)?;
        if len > self.argument_bytes_max {
            self.skipping = Skipping::Found(len);
            return Ok(None);
        }
        // Spans have 32 bits. A longer request is far above every limit on a connection's input.
        if self.cursor + line.len() + 2 + len > u32::MAX as usize {
            return Err(ProtocolError::InvalidBulkLength);
        }
        self.cursor += line.len() + 2;
        self.bulk = Some(len);
        Ok(Some(len))
    }

    fn decode_inline<'a>(
        &'a mut self,
        input: &'a [u8],
    ) -> Result<Option<(Request<'a>, usize)>, ProtocolError> {
        let Some(end) = memchr::memchr(b'\n', input) else {
            return if input.len() > LINE_BYTES_MAX { Err(ProtocolError::InlineTooBig) } else { Ok(None) };
        };
        if end > LINE_BYTES_MAX {
            return Err(ProtocolError::InlineTooBig);
        }
        let line = input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]);
        for word in split_words(line).ok_or(ProtocolError::UnbalancedQuotes)? {
            self.spans.push((self.inline_words.len() as u32, word.len() as u32));
            self.inline_words.extend_from_slice(&word);
        }
        self.finished = true;
        Ok(Some((Request { source: &self.inline_words, spans: &self.spans, is_encoded: false }, end + 1)))
    }
}

/// The length that an argument's header declares.
fn declared(digits: &[u8]) -> Result<usize, ProtocolError> {
    parse_integer(digits)
        .and_then(|len| usize::try_from(len).ok())
        .filter(|len| *len <= SKIPPED_BYTES_MAX)
        .ok_or(ProtocolError::InvalidBulkLength)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_request_is_encoded_only_if_it_has_not_arrived_in_resp() {
        let encoded = |input: &str| {
            let (mut decoder, mut bytes) = (RequestDecoder::new(100), Vec::new());
            decoder.decode(input.as_bytes()).unwrap().unwrap().0.encode(&mut bytes);
            String::from_utf8(bytes).unwrap()
        };
        assert_eq!(encoded("*1\r\n$1\r\na..*1"), "*1\r\n$1\r\na..");
        assert_eq!(encoded("a 'b c'\r\n"), "*2\r\n$1\r\na\r\n$3\r\nb c\r\n");
    }

    /// Feeds `input` in pieces cut at `cuts` and returns the requests, and the error that ended them.
    fn decode_in_pieces(input: &[u8], cuts: &[usize]) -> (Vec<Vec<Vec<u8>>>, Option<ProtocolError>) {
        let mut decoder = RequestDecoder::new(1024);
        let (mut requests, mut start, mut ends) = (Vec::new(), 0, cuts.to_vec());
        ends.push(input.len());
        ends.sort_unstable();
        for end in ends {
            loop {
                match decoder.decode(&input[start..end]) {
                    Ok(Some((request, used))) => {
                        requests.push(request.args(0).map(<[u8]>::to_vec).collect());
                        start += used;
                    }
                    Ok(None) => {
                        if !decoder.is_skipping() {
                            break;
                        }
                        if let Some((request, len)) = decoder.oversized(&input[start..end]) {
                            let mut told: Vec<Vec<u8>> = request.args(0).map(<[u8]>::to_vec).collect();
                            told.push(format!("{len} bytes").into_bytes());
                            requests.push(told);
                        }
                        match decoder.skip(&input[start..end]) {
                            Ok(0) => break,
                            Ok(used) => start += used,
                            Err(error) => return (requests, Some(error)),
                        }
                    }
                    Err(error) => return (requests, Some(error)),
                }
            }
        }
        (requests, None)
    }

    fn encode(request: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", request.len()).into_bytes();
        for arg in request {
            bytes.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
            bytes.extend_from_slice(arg);
            bytes.extend_from_slice(b"\r\n");
        }
        bytes
    }

    proptest! {
        #[test]
        fn requests_can_be_split_anywhere(
            requests in prop::collection::vec(
                prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 1..6), 0..8),
            cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..12),
        ) {
            let input: Vec<u8> = requests.iter().flat_map(|request| encode(request)).collect();
            let cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(input.len() + 1)).collect();
            prop_assert_eq!(decode_in_pieces(&input, &cuts), (requests, None));
        }

        #[test]
        fn any_input_is_decoded_the_same_whole_or_in_single_bytes(
            input in prop::collection::vec(
                prop_oneof![Just(b'*'), Just(b'$'), Just(b'\r'), Just(b'\n'), Just(b'1'), Just(b'"'), any::<u8>()],
                0..200),
        ) {
            let singles: Vec<usize> = (0..input.len()).collect();
            prop_assert_eq!(decode_in_pieces(&input, &[]), decode_in_pieces(&input, &singles));
        }
    }

    #[test]
    fn a_declared_length_allocates_nothing() {
        let mut decoder = RequestDecoder::new(usize::MAX >> 8);
        assert!(decoder.decode(b"*1048576\r\n$500000000\r\nx").expect("only incomplete").is_none());
        assert!(decoder.spans.capacity() < 8);
    }

    #[test]
    fn a_complete_request_leaves_no_memory_allocated() {
        let mut decoder = RequestDecoder::new(1024);
        let input = [&b"*100000\r\n"[..], &b"$1\r\nx\r\n".repeat(100_000)].concat();
        assert!(decoder.decode(&input[..input.len() - 1]).expect("only incomplete").is_none());
        assert!(decoder.bytes() >= 99_999 * size_of::<Span>());
        assert!(decoder.decode(&input).expect("a request").is_some());
        assert_eq!(decoder.bytes(), 0);
        assert!(decoder.spans.capacity() <= SPANS_KEPT);
    }

    #[test]
    fn an_incomplete_request_shows_its_command() {
        let (mut decoder, input) = (RequestDecoder::new(1024), b"*2\r\n$4\r\nECHO\r\n$1\r\nx\r\n");
        let names = [10, 18, input.len()].map(|len| {
            decoder.decode(&input[..len]).expect("valid");
            decoder.command_name(&input[..len])
        });
        assert_eq!(names, [None, Some(&b"ECHO"[..]), None]);
    }

    #[test]
    fn a_request_is_split_into_arguments() {
        let mut decoder = RequestDecoder::new(1024);
        let (request, _) = decoder.decode(b"SUBSCRIBE a b c\r\n").expect("valid").expect("complete");
        let pieces: Vec<OwnedRequest> = request.pieces(2).collect();
        let args = |at: usize| pieces[at].as_request().args(0).collect::<Vec<_>>();
        assert_eq!((pieces.len(), args(0)), (2, vec![&b"SUBSCRIBE"[..], b"a", b"b"]));
        assert_eq!(args(1), [&b"SUBSCRIBE"[..], b"c"]);
    }

    #[test]
    fn invalid_framing_has_the_errors_of_redis() {
        use ProtocolError as E;
        for (input, error) in [
            (&b"*abc\r\n"[..], E::InvalidMultibulkLength),
            (b"*+1\r\n", E::InvalidMultibulkLength),
            (b"*01\r\n", E::InvalidMultibulkLength),
            (b"*2147483648\r\n", E::InvalidMultibulkLength),
            (b"*1\r\nPING\r\n", E::ExpectedBulk(b'P')),
            (b"*1\r\n$abc\r\n", E::InvalidBulkLength),
            (b"*1\r\n$-1\r\n", E::InvalidBulkLength),
            (b"*1\r\n$536870913\r\n", E::InvalidBulkLength),
            (b"PING \"a\"b\r\n", E::UnbalancedQuotes),
        ] {
            assert_eq!(decode_in_pieces(input, &[]).1, Some(error), "{}", input.escape_ascii());
        }
        let long = vec![b'1'; LINE_BYTES_MAX + 2];
        let array = [b"*", &long[..]].concat();
        let bulk = [b"*1\r\n$", &long[..]].concat();
        assert_eq!(decode_in_pieces(&array, &[]).1, Some(E::MultibulkCountTooBig));
        assert_eq!(decode_in_pieces(&bulk, &[]).1, Some(E::BulkCountTooBig));
        assert_eq!(decode_in_pieces(&long, &[]).1, Some(E::InlineTooBig));
    }

    #[test]
    fn an_oversized_argument_is_skipped() {
        let words = |words: &[&str]| words.iter().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>();
        let long = "x".repeat(5000);
        let sent =
            [words(&["publish", "a", &long]), words(&["ping"]), words(&["set", &long, "b", &long, ""])];
        let input: Vec<u8> =
            sent.iter().chain([&words(&["echo", "b"])]).flat_map(|one| encode(one)).collect();
        let expected = [
            words(&["publish", "a", "5000 bytes"]),
            words(&["ping"]),
            words(&["set", "5000 bytes"]),
            words(&["echo", "b"]),
        ];
        for step in [1, 7, 1000, input.len()] {
            let cuts: Vec<usize> = (0..input.len()).step_by(step).collect();
            assert_eq!(decode_in_pieces(&input, &cuts), (expected.to_vec(), None), "in pieces of {step}");
        }
    }

    #[test]
    fn empty_requests_are_passed_on_as_empty() {
        let (requests, error) = decode_in_pieces(b"*0\r\n*-1\r\n\r\n  \r\nPING\n", &[]);
        assert_eq!((requests.len(), error), (5, None));
        assert_eq!(requests[4], vec![b"PING".to_vec()]);
    }
}
