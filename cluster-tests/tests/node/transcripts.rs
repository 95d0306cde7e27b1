//! Replays the transcripts in `transcripts/` with Carillon, with the redis-server from which they were
//! recorded, and with newer servers.

use std::{fs, path::Path};

use carillon_cluster_tests::{Server, transcript};

use crate::reference::{Reference, escape_quotes};

/// The beginning of a transcript that does not apply to redis-server.
const NOT_OF_REDIS: &str = "# Carillon only";

/// The transcript without the known differences. Omitted requests and their replies leave empty lines.
fn adapt(text: &str, reference: &Reference) -> String {
    let mut is_omitted = false;
    let lines = text.lines().map(|line| {
        if let Some(request) = line.find(['<', '>']).and_then(|at| line[at..].strip_prefix('>')) {
            is_omitted = reference.omits(request.trim());
        }
        if is_omitted { "" } else { line }
    });
    reference.reword(&escape_quotes(&lines.collect::<Vec<_>>().join("\n")))
}

#[test]
fn transcripts_match_byte_for_byte() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("transcripts");
    let references: Vec<Reference> = Reference::all().collect();
    let (mut played, mut complaints) = (0, Vec::new());
    for entry in fs::read_dir(folder).expect("the folder of transcripts") {
        let path = entry.expect("an entry").path();
        let text = fs::read_to_string(&path).expect("a transcript");
        // Each transcript has its own servers, without other clients.
        let mut complain =
            |who: &str, complaint: String| complaints.push(format!("{who}, {}, {complaint}", path.display()));
        if !text.starts_with(NOT_OF_REDIS) {
            for reference in &references {
                transcript::play(&adapt(&text, reference), reference.start().addr)
                    .unwrap_or_else(|complaint| complain(reference.name, complaint));
            }
        }
        for shards in ["1", "3"] {
            transcript::play(&text, Server::carillon(&["--shards", shards]).addr)
                .unwrap_or_else(|complaint| complain("carillon", complaint));
            // A numbered message precedes its own reply, as any message does in a cluster and in Redis 7.0.
            if path.ends_with("publish-to-itself.txt") {
                continue;
            }
            let node = Server::carillon(&["--shards", shards]);
            transcript::play(&text, Server::sidecar(&[node.addr], &[]).addr)
                .unwrap_or_else(|complaint| complain("sidecar", complaint));
        }
        played += 1;
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    assert!(played > 5, "only {played} transcripts found");
}
