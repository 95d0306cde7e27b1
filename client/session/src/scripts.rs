//! The scripts that a client has used. ioredis sends each text once for each socket, and then relies on its digest.

use ahash::HashMap;

/// Half of what a node stores, so that one client's move leaves room for the scripts of others.
const SCRIPTS_MAX: usize = 250;
const BYTES_MAX: usize = 512 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Scripts {
    /// Each text, with the value of `uses` at its last use.
    texts: HashMap<Vec<u8>, u64>,
    uses: u64,
    bytes: usize,
}

impl Scripts {
    /// Above the limits, a script replaces those whose texts the client has not sent for the longest time.
    pub(crate) fn note(&mut self, text: &[u8]) {
        self.uses += 1;
        if let Some(used) = self.texts.get_mut(text) {
            *used = self.uses;
        } else if text.len() <= BYTES_MAX {
            self.texts.insert(text.to_vec(), self.uses);
            self.bytes += text.len();
        }
        while self.texts.len() > SCRIPTS_MAX || self.bytes > BYTES_MAX {
            let oldest = self.texts.values().min().copied();
            self.bytes -= self
                .texts
                .extract_if(|_, used| Some(*used) == oldest)
                .map(|(text, _)| text.len())
                .sum::<usize>();
        }
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &[u8]> {
        self.texts.keys().map(Vec::as_slice)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_scripts_do_not_replace_one_in_use() {
        let mut scripts = Scripts::default();
        for number in 0..2 * SCRIPTS_MAX {
            scripts.note(b"return");
            scripts.note(format!("return {number}").as_bytes());
        }
        assert!(scripts.texts().count() == SCRIPTS_MAX && scripts.texts().any(|text| text == b"return"));
        assert_eq!(scripts.bytes(), scripts.texts().map(<[u8]>::len).sum());
    }
}
