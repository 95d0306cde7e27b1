//! Replays the transcripts in `transcripts/` with Carillon, and with redis-server, from which they were
//! recorded.

use std::{fs, path::Path};

use carillon_cluster_tests::{Server, transcript};

/// The beginning of a transcript that does not apply to redis-server.
const NOT_OF_REDIS: &str = "# Carillon only";

#[test]
fn transcripts_match_byte_for_byte() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("transcripts");
    let mut played = 0;
    for entry in fs::read_dir(folder).expect("the folder of transcripts") {
        let path = entry.expect("an entry").path();
        let text = fs::read_to_string(&path).expect("a transcript");
        // Each transcript has its own servers, without other clients.
        let complain = |who: &str, complaint: String| panic!("{who}, {}, {complaint}", path.display());
        if !text.starts_with(NOT_OF_REDIS) {
            transcript::play(&text, Server::redis().addr)
                .unwrap_or_else(|complaint| complain("redis-server", complaint));
        }
        for shards in ["1", "3"] {
            transcript::play(&text, Server::carillon(&["--shards", shards]).addr)
                .unwrap_or_else(|complaint| complain("carillon", complaint));
        }
        played += 1;
    }
    assert!(played > 5, "only {played} transcripts found");
}
