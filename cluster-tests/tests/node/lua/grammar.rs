//! Writes random scripts from `grammar.txt`.

use std::collections::HashMap;

/// Below this depth, a name gets its first alternative.
const DEPTH_MAX: usize = 9;

pub(super) struct Grammar(HashMap<&'static str, Vec<&'static str>>);

impl Grammar {
    pub(super) fn new() -> Self {
        let mut names = HashMap::<_, Vec<_>>::new();
        for line in
            include_str!("grammar.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let (name, alternatives) = line.split_once(':').expect("a line starts with a name");
            names.entry(name).or_default().extend(alternatives.split('¦').map(str::trim));
        }
        Self(names)
    }

    pub(super) fn script(&self, random: &mut fastrand::Rng) -> String {
        let mut script = String::new();
        self.expand("script", 0, random, &mut script);
        script.replace('⏎', "\n").replace('␍', "\r")
    }

    fn expand(&self, name: &str, depth: usize, random: &mut fastrand::Rng, script: &mut String) {
        let alternatives = &self.0[name];
        let chosen = alternatives[if depth > DEPTH_MAX { 0 } else { random.usize(..alternatives.len()) }];
        for (at, part) in chosen.split(['‹', '›']).enumerate() {
            if at % 2 == 0 { script.push_str(part) } else { self.expand(part, depth + 1, random, script) }
        }
    }
}
