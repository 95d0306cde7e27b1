//! Encoding of replies.

/// The version of RESP that a connection speaks: 2 until it says `HELLO 3`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2, the initial version.
    #[default]
    Resp2,
    /// RESP3, with maps, sets, pushes, verbatim strings and null.
    Resp3,
}

impl Protocol {
    /// The number in HELLO and CLIENT LIST.
    pub fn number(self) -> u8 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// Appends replies to a buffer, in one version of the protocol.
///
/// An aggregate is a header followed by the announced number of elements, which nothing checks.
#[derive(Debug)]
pub struct Encoder<'a> {
    buffer: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> Encoder<'a> {
    /// An encoder that appends to `buffer`.
    pub fn new(buffer: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self { buffer, protocol }
    }

    /// The length of the buffer.
    pub fn written(&self) -> usize {
        self.buffer.len()
    }

    /// Takes back what was appended since [`written`](Self::written) returned this length.
    pub fn truncate(&mut self, len: usize) {
        self.buffer.truncate(len);
    }

    /// RESP3's big number, in either version.
    pub fn big_number(&mut self, value: u64) {
        self.line(b'(', itoa::Buffer::new().format(value).as_bytes());
    }

    /// A status such as `+OK`; `text` must not hold a line end.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// An error, with its code as the first word. Line ends in `text` become spaces, as in Redis.
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        self.buffer.push(b'-');
        let clean = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
        self.buffer.extend(text.as_ref().iter().map(clean));
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// An integer.
    pub fn integer(&mut self, value: impl itoa::Integer) {
        self.line(b':', itoa::Buffer::new().format(value).as_bytes());
    }

    /// The same, but faster for a small number.
    pub fn count(&mut self, value: u64) {
        self.header(b':', value as usize);
    }

    /// A bulk string: any bytes.
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        self.bulk_of_parts(bytes.len(), [bytes]);
    }

    /// A bulk string whose parts have `len` bytes together.
    #[inline]
    pub fn bulk_of_parts<'p>(&mut self, len: usize, parts: impl IntoIterator<Item = &'p [u8]>) {
        self.header(b'$', len);
        // With the line end, which would otherwise double the buffer of a long string, and copy it.
        self.buffer.reserve(len + 2);
        parts.into_iter().for_each(|part| self.buffer.extend_from_slice(part));
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// The header of a bulk string of `len` bytes. The caller sends the bytes and the line end.
    pub fn bulk_header(&mut self, len: usize) {
        self.header(b'$', len);
    }

    /// A number as a bulk string.
    pub fn bulk_integer(&mut self, value: impl itoa::Integer) {
        self.bulk(itoa::Buffer::new().format(value));
    }

    /// A number with a fraction: a double in RESP3, a bulk string in RESP2.
    pub fn double(&mut self, value: f64) {
        let text = value.to_string();
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(b',', text.as_bytes()),
        }
    }

    /// Text: a verbatim string in RESP3, a bulk string in RESP2.
    pub fn verbatim(&mut self, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        if self.protocol == Protocol::Resp2 {
            return self.bulk(text);
        }
        self.header(b'=', text.len() + 4);
        self.buffer.extend_from_slice(b"txt:");
        self.buffer.extend_from_slice(text);
        self.buffer.extend_from_slice(b"\r\n");
    }

    /// No value: `_` in RESP3, the null bulk string in RESP2.
    pub fn null(&mut self) {
        self.buffer.extend_from_slice(match self.protocol {
            Protocol::Resp2 => &b"$-1\r\n"[..],
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// No list of results: `_` in RESP3, the null array in RESP2.
    pub fn null_array(&mut self) {
        self.buffer.extend_from_slice(match self.protocol {
            Protocol::Resp2 => &b"*-1\r\n"[..],
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A value that is already encoded, in a form that both versions of the protocol have.
    #[inline]
    pub fn encoded(&mut self, value: &[u8]) {
        self.buffer.extend_from_slice(value);
    }

    /// An encoder for the same buffer in RESP3. A relay gets pushes as such, also if its client speaks RESP2.
    pub fn in_resp3(&mut self) -> Encoder<'_> {
        Encoder::new(self.buffer, Protocol::Resp3)
    }

    /// The version of the protocol.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The header of an array of `len` elements.
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    /// The header of a map of `pairs` keys and values; a flat array in RESP2.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', pairs * 2),
            Protocol::Resp3 => self.header(b'%', pairs),
        }
    }

    /// The header of a set of `len` elements; an array in RESP2.
    pub fn set(&mut self, len: usize) {
        self.header(if self.protocol == Protocol::Resp2 { b'*' } else { b'~' }, len);
    }

    /// The header of an out-of-band push of `len` elements; an array in RESP2.
    pub fn push(&mut self, len: usize) {
        self.header(if self.protocol == Protocol::Resp2 { b'*' } else { b'>' }, len);
    }

    /// A line with a number. Each PUBLISH needs three, and nearly all are short: a copy of a fixed length takes fewer instructions.
    fn header(&mut self, kind: u8, number: usize) {
        let digit = |place: u16| b'0' + (number as u16 / place % 10) as u8;
        match number {
            0..10 => self.buffer.extend_from_slice(&[kind, digit(1), b'\r', b'\n']),
            10..100 => self.buffer.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
            100..1000 => {
                self.buffer.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']);
            }
            1000..10_000 => {
                self.buffer.extend_from_slice(&[
                    kind,
                    digit(1000),
                    digit(100),
                    digit(10),
                    digit(1),
                    b'\r',
                    b'\n',
                ]);
            }
            _ => self.line(kind, itoa::Buffer::new().format(number).as_bytes()),
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.buffer.push(kind);
        self.buffer.extend_from_slice(text);
        self.buffer.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::{Encoder, Protocol};

    fn encoded(protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) -> String {
        let mut buffer = Vec::new();
        write(&mut Encoder::new(&mut buffer, protocol));
        String::from_utf8(buffer).expect("tests write text")
    }

    #[test]
    fn short_numbers_are_encoded_like_long_ones() {
        for number in (0..11_000).chain([65_536, 65_545]) {
            assert_eq!(encoded(Protocol::Resp2, |reply| reply.count(number)), format!(":{number}\r\n"));
        }
    }

    #[test]
    fn each_resp_version_has_its_own_encoding() {
        use Protocol::{Resp2, Resp3};
        for (protocol, expected) in [
            (Resp2, "*4\r\n*1\r\n*3\r\n$-1\r\n$2\r\nhi\r\n"),
            (Resp3, "%2\r\n~1\r\n>3\r\n_\r\n=6\r\ntxt:hi\r\n"),
        ] {
            let written = encoded(protocol, |encoder| {
                encoder.map(2);
                encoder.set(1);
                encoder.push(3);
                encoder.null();
                encoder.verbatim("hi");
            });
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn errors_stay_on_one_line() {
        assert_eq!(encoded(Protocol::Resp2, |encoder| encoder.error("ERR a\r\nb")), "-ERR a  b\r\n");
    }
}
