//! The servers whose replies are compared with Carillon's, and the known differences of the newer ones.

use std::{
    fs,
    path::{Path, PathBuf},
};

use carillon_cluster_tests::{Server, conda_forge};

/// As `escape_ascii` writes them.
pub(crate) fn escape_quotes(text: &str) -> String {
    text.replace("\\'", "'").replace('\'', "\\'")
}

#[derive(Default)]
pub(crate) struct Reference {
    pub(crate) name: &'static str,
    /// Whether it is newer than the Redis 7.2 that Carillon follows.
    pub(crate) is_newer: bool,
    binary: PathBuf,
    omitted: Vec<String>,
    /// Our text and theirs.
    rewordings: Vec<(String, String)>,
}

impl Reference {
    /// Debian's Redis 7.0, and Redis 8.8 and Valkey 9.1 from conda-forge.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        [Some(Self::debian("Debian's redis")), Self::newer("redis"), Self::newer("valkey")]
            .into_iter()
            .flatten()
    }

    fn debian(name: &'static str) -> Self {
        Self { name, binary: "redis-server".into(), ..Self::default() }
    }

    fn newer(name: &'static str) -> Option<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let binary = conda_forge(name)?.join(format!("{name}-server"));
        let mut reference = Self { name, is_newer: true, binary, ..Self::default() };
        let list = fs::read_to_string(folder.join("newer-servers.txt")).expect("the list of differences");
        for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.replace('⏎', "\n").split(" | ").collect::<Vec<_>>()[..] {
                [server, ..] if server != name && server != "both" => {}
                [_, "omit", request] => reference.omitted.push(request.into()),
                [_, "reword", ours, theirs] => {
                    reference.rewordings.push((escape_quotes(ours), escape_quotes(theirs)));
                }
                _ => panic!("newer-servers.txt has an unknown rule: {line}"),
            }
        }
        Some(reference)
    }

    pub(crate) fn start(&self) -> Server {
        // On a busy machine, any command can get into the SLOWLOG.
        Server::like_redis(&self.binary, &["--slowlog-log-slower-than", "-1"])
    }

    /// Whether it answers this request, or this sequence of requests, in another way.
    pub(crate) fn omits(&self, request: &str) -> bool {
        self.omitted.iter().any(|pattern| match pattern.split_once('…') {
            Some((start, end)) => request.starts_with(start) && request.ends_with(end),
            None => request == pattern,
        })
    }

    /// Our escaped replies in its words.
    pub(crate) fn reword(&self, replies: &str) -> String {
        self.rewordings.iter().fold(replies.to_owned(), |text, (ours, theirs)| text.replace(ours, theirs))
    }
}

/// A reference beside a node. It collects all differences: a new version of a server has many at once.
pub(crate) struct Comparison {
    pub(crate) reference: Reference,
    pub(crate) theirs: Server,
    pub(crate) ours: Server,
    differences: Vec<String>,
}

impl Comparison {
    /// Runs `compare` with each reference and once more through a sidecar, and fails if it has found a difference.
    pub(crate) fn with_each(compare: impl Fn(&mut Self)) {
        let mut differences = Vec::new();
        let direct = Reference::all().map(|reference| (reference, false));
        for (reference, has_sidecar) in
            direct.chain([(Reference::debian("Debian's redis, against a sidecar"), true)])
        {
            let (theirs, node) = (reference.start(), Server::carillon(&[]));
            let ours = if has_sidecar { Server::sidecar(&[node.addr], &[]) } else { node };
            let mut comparison = Self { reference, theirs, ours, differences };
            compare(&mut comparison);
            differences = comparison.differences;
        }
        assert!(
            differences.is_empty(),
            "repair these, or list them in newer-servers.txt:\n{}",
            differences.join("\n")
        );
    }

    /// Asks both servers, unless `request` is a known difference.
    pub(crate) fn ask(&mut self, request: &str, ask: impl Fn(&Server) -> String) {
        if !self.reference.omits(request) {
            self.expect_same(request, &ask(&self.theirs), &ask(&self.ours));
        }
    }

    pub(crate) fn expect_same(&mut self, request: &str, theirs: &str, ours: &str) {
        let (name, ours) = (self.reference.name, self.reference.reword(ours));
        if theirs != ours {
            self.differences.push(format!("{name}: {request}\n  theirs: {theirs}\n  ours:   {ours}"));
        }
    }
}
