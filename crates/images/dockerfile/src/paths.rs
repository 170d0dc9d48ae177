//! Paths of contexts that the steps of a build use. Clients send nothing else.

use std::collections::BTreeSet;

use crate::graph::{CopySource, FileSource, Graph, StepMountKind, StepWork};
use crate::path::absolute;
use crate::pattern::Pattern;

impl Graph {
    /// Returns the paths of a context that the steps use, as patterns. `None` means all files.
    #[must_use]
    pub fn paths(&self, context: &str) -> Option<BTreeSet<String>> {
        let is_here = |from: &FileSource| matches!(from, FileSource::Context(name) if name == context);
        let mut paths = BTreeSet::new();
        for step in &self.steps {
            match &step.work {
                StepWork::Copy(copy) => {
                    for source in &copy.sources {
                        if let CopySource::Files { from, pattern } = source
                            && is_here(from)
                        {
                            paths.insert(clean(&if copy.parents { fixed_part(pattern) } else { pattern.clone() }));
                        }
                    }
                }
                StepWork::Run(run) => {
                    for mount in &run.mounts {
                        match &mount.kind {
                            StepMountKind::Bind { from, path, .. } if is_here(from) => _ = paths.insert(exact(path)),
                            StepMountKind::Cache(cache) => {
                                paths.extend(cache.from.iter().filter(|(from, _)| is_here(from)).map(|(_, path)| exact(path)));
                            }
                            _ => {}
                        }
                    }
                }
                _ => {}
            }
        }
        // The root of the context has an empty path.
        if paths.contains("") { None } else { Some(paths) }
    }
}

/// Returns the part of a path in front of its first wildcard.
fn fixed_part(pattern: &str) -> String {
    pattern.split('/').take_while(|part| !Pattern::has_wildcards(part)).collect::<Vec<_>>().join("/")
}

/// Returns a path relative to the root of its context.
fn clean(path: &str) -> String {
    absolute("", path).split_off(1)
}

/// Returns a pattern for the source of a mount, which has no wildcards.
fn exact(path: &str) -> String {
    Pattern::literal(&clean(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::graph::{BuildStep, CopyStep, RunStep, StepMount};

    fn graph(sources: &[(&str, &str, bool)]) -> Graph {
        let step = |(context, pattern, parents): &(&str, &str, bool)| {
            let from = FileSource::Context((*context).to_owned());
            let sources = vec![CopySource::Files { from, pattern: (*pattern).to_owned() }];
            let work = StepWork::Copy(Box::new(CopyStep { sources, parents: *parents, ..CopyStep::default() }));
            BuildStep { inputs: Vec::new(), work, recipe: Vec::new(), name: String::new(), lines: None, fresh: false }
        };
        Graph { steps: sources.iter().map(step).collect(), ..Graph::default() }
    }

    #[test]
    fn only_the_named_paths_are_needed() {
        let graph = graph(&[("", "./src/", false), ("", "a/../b*", false), ("other", "x", false), ("", "lib/**/*.c", true)]);
        assert!(graph.paths("").is_some_and(|paths| paths.iter().eq(["b*", "lib", "src"])));
        assert!(graph.paths("other").is_some_and(|paths| paths.iter().eq(["x"])));
        assert!(graph.paths("unused").is_some_and(|paths| paths.is_empty()));
    }

    #[test]
    fn sources_of_mounts_have_no_wildcards() {
        let bind = |path: &str| StepMount {
            target: "/m".to_owned(),
            kind: StepMountKind::Bind { from: FileSource::Context(String::new()), path: path.to_owned(), writable: false },
        };
        let mut graph = graph(&[("", "*.txt", false)]);
        let run = RunStep { mounts: vec![bind("routes/[id]"), bind("./plain/")], ..RunStep::default() };
        graph.steps[0].work = StepWork::Run(Box::new(run));
        assert!(graph.paths("").is_some_and(|paths| paths.iter().eq(["plain", "routes/\\[id]"])));
    }

    #[test]
    fn everything_is_needed_if_one_step_needs_it() {
        for all in [".", "/", "a/..", "./"] {
            assert_eq!(graph(&[("", "src", false), ("", all, false)]).paths(""), None, "{all}");
        }
        assert_eq!(graph(&[("", "**/*.c", true)]).paths(""), None);
    }
}
