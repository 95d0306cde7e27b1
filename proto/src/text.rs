//! Text files as editors and shells save them. Windows PowerShell 5 writes UTF-16, and Notepad can begin UTF-8 with a byte-order mark.

use std::borrow::Cow;

const MARK: &[u8] = "\u{feff}".as_bytes();

/// The text of a file in UTF-8, without a byte-order mark. Other bytes stay as they are: a password can be any bytes.
pub fn decode(file: &[u8]) -> Cow<'_, [u8]> {
    let converted = match file {
        [0xff, 0xfe, text @ ..] | text @ [1..0x80, 0, 1..0x80, 0, ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] | text @ [0, 1..0x80, 0, 1..0x80, ..] => utf16(text, u16::from_be_bytes),
        _ => None,
    };
    converted.map_or(Cow::Borrowed(without_mark(file)), |text| Cow::Owned(text.into_bytes()))
}

fn utf16(text: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, []) = text.as_chunks() else { return None };
    char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(MARK).unwrap_or(text)
}

/// A PEM file for a parser that silently skips each block with anything before `-----BEGIN`. Joined files have a mark before each block.
pub fn pem(file: &[u8]) -> Vec<u8> {
    let text = decode(file);
    let lines = text.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
    let mut clean = Vec::new();
    for line in lines.map(|line| String::from_utf8_lossy(without_mark(line))) {
        let line = line.trim().trim_matches(['"', '\'']);
        // Also where `cat` has joined two files without a line end between them.
        let is_whole =
            line.starts_with("-----") && line.contains("-----BEGIN ") && line.contains("-----END ");
        clean.extend(if is_whole { unfolded(line) } else { format!("{line}\n") }.bytes());
    }
    clean
}

/// PEM from one line, with `\n`, spaces or nothing in place of its line ends, as `.env` files have it.
fn unfolded(line: &str) -> String {
    let own_line = |part: &str| {
        if part.starts_with("BEGIN ") || part.starts_with("END ") {
            format!("-----{part}-----\n")
        } else {
            part.replace("\\n", "").replace("\\r", "").replace([' ', '\\'], "") + "\n"
        }
    };
    line.split("-----").map(own_line).collect()
}

/// Names the first character of an invalid line that looks like a space or like nothing, with the cure. Text from web pages has them.
pub fn invisible(line: &str) -> Option<String> {
    line.chars().zip(1..).find_map(|(letter, column)| {
        let (name, cure) = match letter {
            '\u{a0}' | '\u{202f}' => ("a no-break space", "replace it with a plain space"),
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                ("an invisible character", "delete it")
            }
            _ if letter.is_whitespace() && !letter.is_ascii() => {
                ("a special space", "replace it with a plain one")
            }
            _ => return None,
        };
        Some(format!("column {column} has {name} (U+{:04X}); {cure}", u32::from(letter)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_stay() {
        for bytes in [&b"\xff\xfe\x00\xd8ab"[..], b"\xff\xfeodd", b"gr\xfcn", b"a\0", b""] {
            assert_eq!(decode(bytes), bytes);
        }
    }

    #[test]
    fn joined_pem_files_lose_all_their_marks() {
        assert_eq!(pem("\u{feff}one \n\u{feff}\ttwo".as_bytes()), b"one\ntwo\n");
    }
}
