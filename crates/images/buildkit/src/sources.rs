//! Reads graphs that only provide files. Clients send them to read single files, such as a remote Dockerfile, and as contexts.

use std::collections::BTreeMap;

use prost::Message;
use skep_build::{ContextSelection, CopyPiece, GitAddress, PieceOrigin};
use skep_dockerfile::{BaseReference, Pattern, Platform};
use skep_host_api::reach::FileSelection;
use tonic::Status;

use crate::failure::{rejected, unsupported};
use crate::graph::digest;
use crate::message::{CopyAction, Definition, FileAction, GraphOperation, SourceOperation};

/// Max number of operations that are read for one graph. An operation counts each time it is used.
const MAX_OPERATIONS: usize = 100;

/// The files of a graph.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct GraphFiles {
    pub(crate) origin: PieceOrigin,
    /// Sessions for single directories of the client, by the name of the directory.
    pub(crate) sessions: BTreeMap<String, String>,
}

/// Reads a graph.
pub(crate) fn read(definition: &Definition) -> Result<GraphFiles, Status> {
    let decode = |bytes: &Vec<u8>| {
        let operation = GraphOperation::decode(bytes.as_slice());
        operation.map(|operation| (digest(bytes), operation)).map_err(|e| rejected(format!("invalid LLB graph: {e}")))
    };
    let last = definition.operations.last().ok_or_else(|| rejected("the LLB graph is empty"))?;
    let (_, last) = decode(last)?;
    let operations = definition.operations.iter().map(decode).collect::<Result<_, _>>()?;
    let mut reader = GraphReader { operations, sessions: BTreeMap::new(), count: 0 };
    let origin = reader.input(&last, 0)?;
    Ok(GraphFiles { origin, sessions: reader.sessions })
}

struct GraphReader {
    operations: BTreeMap<String, GraphOperation>,
    sessions: BTreeMap<String, String>,
    count: usize,
}

impl GraphReader {
    /// Returns the files of an input.
    fn input(&mut self, operation: &GraphOperation, at: usize) -> Result<PieceOrigin, Status> {
        self.count += 1;
        if self.count > MAX_OPERATIONS {
            return Err(rejected(format!("the LLB graph has more than {MAX_OPERATIONS} operations")));
        }
        let invalid = || rejected("invalid LLB graph: an input is missing");
        let input = operation.inputs.get(at).ok_or_else(invalid)?;
        let found = self.operations.get(&input.digest).ok_or_else(invalid)?.clone();
        let kinds = [
            (found.exec.is_some(), "runs a program"),
            (found.build.is_some(), "builds another graph"),
            (found.merge.is_some(), "merges files"),
            (found.diff.is_some(), "compares files"),
        ];
        if let Some((_, what)) = kinds.iter().find(|(is_kind, _)| *is_kind) {
            return Err(unsupported(format_args!("an LLB graph that {what}")));
        }
        match (&found.source, &found.file) {
            (Some(source), _) => self.source(&found, source),
            (None, Some(file)) => {
                let actions = &file.actions;
                let last = actions.iter().rposition(|action| action.output == input.index).ok_or_else(invalid)?;
                self.result(&found, actions, last)
            }
            (None, None) => Err(invalid()),
        }
    }

    /// Returns the files after an action.
    fn result(&mut self, operation: &GraphOperation, actions: &[FileAction], at: usize) -> Result<PieceOrigin, Status> {
        let action = &actions[at];
        let Some(copy) = &action.copy else {
            return Err(unsupported("an LLB graph that changes files otherwise than by a copy"));
        };
        let base = self.side(operation, actions, at, action.input)?;
        let piece = piece(copy, self.side(operation, actions, at, action.second)?)?;
        Ok(match base {
            PieceOrigin::Copies(base, mut pieces) => {
                pieces.push(piece);
                PieceOrigin::Copies(base, pieces)
            }
            base => PieceOrigin::Copies(Box::new(base), vec![piece]),
        })
    }

    /// Returns the files to which an action refers: an input of the operation, or the result of an earlier action.
    fn side(
        &mut self,
        operation: &GraphOperation,
        actions: &[FileAction],
        at: usize,
        index: i64,
    ) -> Result<PieceOrigin, Status> {
        let Ok(index) = usize::try_from(index) else { return Ok(PieceOrigin::Empty) };
        match index.checked_sub(operation.inputs.len()) {
            None => self.input(operation, index),
            // An action can only refer to earlier ones, so this recursion ends.
            Some(earlier) if earlier < at => self.result(operation, actions, earlier),
            Some(_) => Err(rejected("invalid LLB graph: an action refers to a later one")),
        }
    }

    fn source(&mut self, operation: &GraphOperation, source: &SourceOperation) -> Result<PieceOrigin, Status> {
        let identifier = source.identifier.as_str();
        let unknown = |key: &str| unsupported(format_args!("the option {key} of the source {identifier}"));
        if let Some(name) = identifier.strip_prefix("local://") {
            let mut selected = ContextSelection::default();
            for (key, value) in &source.attrs {
                match key.as_str() {
                    "local.session" => _ = self.sessions.insert(name.to_owned(), value.clone()),
                    "local.includepattern" => selected.included = list(key, value)?,
                    "local.excludepatterns" => selected.excluded = list(key, value)?,
                    "local.followpaths" => selected.followed = list(key, value)?,
                    // These options concern the reuse of earlier transfers.
                    "local.unique" | "local.sharedkeyhint" | "local.differ" => {}
                    _ => return Err(unknown(key)),
                }
            }
            return Ok(PieceOrigin::Client { name: name.to_owned(), selected });
        }
        if let Some(id) = identifier.strip_prefix("git://") {
            return repository(id, source);
        }
        if let Some(reference) = identifier.strip_prefix("docker-image://") {
            let known = ["image.resolvemode", "image.recordtype"];
            if let Some(key) = source.attrs.keys().find(|key| !known.contains(&key.as_str())) {
                return Err(unknown(key));
            }
            let platform = operation.platform.clone().unwrap_or_default();
            let platform = Platform { os: platform.os, architecture: platform.architecture, variant: platform.variant };
            return Ok(PieceOrigin::Image(BaseReference { reference: reference.to_owned(), platform }));
        }
        if identifier.starts_with("http://") || identifier.starts_with("https://") {
            let (mut name, mut checksum) = (String::new(), String::new());
            for (key, value) in &source.attrs {
                match key.as_str() {
                    "http.filename" if !matches!(value.as_str(), "." | "..") && !value.contains(['/', '\0']) => {
                        name.clone_from(value);
                    }
                    "http.filename" => return Err(rejected(format!("invalid name of a download: {value:?}"))),
                    "http.checksum" => checksum.clone_from(value),
                    _ => return Err(unknown(key)),
                }
            }
            return Ok(PieceOrigin::File { url: identifier.to_owned(), name, checksum });
        }
        Err(unsupported(format_args!("the source {identifier} in an LLB graph")))
    }
}

/// Reads a Git source. The identifier has no separate scheme, because it also names the repository in caches.
fn repository(id: &str, source: &SourceOperation) -> Result<PieceOrigin, Status> {
    let (place, fragment) = id.split_once('#').unwrap_or((id, ""));
    let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
    let mut address = GitAddress {
        url: format!("https://{place}"),
        reference: reference.to_owned(),
        directory: directory.to_owned(),
        ..GitAddress::default()
    };
    for (key, value) in &source.attrs {
        let is_set = value == "true";
        match key.as_str() {
            "git.fullurl" => address.url.clone_from(value),
            "git.keepgitdir" => address.keep_git = is_set,
            "git.checksum" => address.checksum.clone_from(value),
            "git.skipsubmodules" => address.submodules = !is_set,
            "git.mtime" => address.commit_times = value == "commit",
            "git.fetchbycommit" => address.by_commit = is_set,
            "git.knownsshhosts" => address.known_hosts.clone_from(value),
            "git.mountsshsock" => address.agent.clone_from(value),
            // The secrets that are always used.
            "git.authtokensecret" if value == "GIT_AUTH_TOKEN" => {}
            "git.authheadersecret" if value == "GIT_AUTH_HEADER" => {}
            _ => return Err(unsupported(format_args!("the option {key} of the source git://{id}"))),
        }
    }
    if address.url.starts_with('-') || address.reference.starts_with('-') {
        return Err(rejected(format!("invalid address of a Git repository: {id}")));
    }
    Ok(PieceOrigin::Repository(address))
}

fn piece(copy: &CopyAction, from: PieceOrigin) -> Result<CopyPiece, Status> {
    if !matches!(copy.mode, -1 | 0) {
        return Err(unsupported("an LLB graph that sets permissions"));
    }
    if !copy.included.is_empty() {
        return Err(unsupported("an LLB graph that selects files by patterns"));
    }
    let path = copy.from.trim_start_matches('/');
    let selection = if copy.has_wildcards {
        FileSelection { pattern: path.to_owned(), ..FileSelection::default() }
    } else {
        FileSelection { pattern: Pattern::literal(path), ..FileSelection::default() }
    };
    let selection = FileSelection { excluded: copy.excluded.clone(), unpack: copy.unpack, ..selection };
    let target = if copy.to.starts_with('/') { copy.to.clone() } else { format!("/{}", copy.to) };
    Ok(CopyPiece { from, selection, target, whole: !copy.contents })
}

/// Reads a list of patterns, which is JSON.
fn list(key: &str, value: &str) -> Result<Vec<String>, Status> {
    serde_json::from_str(value).map_err(|e| rejected(format!("invalid option {key}: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{FileOperation, Input};

    fn source(identifier: &str, attrs: &[(&str, &str)]) -> GraphOperation {
        let attrs = attrs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        GraphOperation {
            source: Some(SourceOperation { identifier: identifier.to_owned(), attrs }),
            ..GraphOperation::default()
        }
    }

    /// Returns a graph in which each operation uses the one before it, as clients encode them.
    fn graph(operations: Vec<GraphOperation>) -> Definition {
        let mut out = Definition::default();
        for mut operation in operations.into_iter().chain([GraphOperation::default()]) {
            if let Some(before) = out.operations.last() {
                operation.inputs = vec![Input { digest: digest(before), index: 0 }];
            }
            out.operations.push(operation.encode_to_vec());
        }
        out
    }

    fn unpack() -> GraphOperation {
        let copy =
            CopyAction { from: "/context".to_owned(), to: "/".to_owned(), mode: -1, unpack: true, ..CopyAction::default() };
        let actions = vec![FileAction { input: -1, second: 0, output: 0, copy: Some(copy) }];
        GraphOperation { file: Some(FileOperation { actions }), ..GraphOperation::default() }
    }

    #[test]
    fn graphs_of_clients_become_origins() {
        let remote = source("https://a.org/x.tar", &[("http.filename", "context")]);
        let file =
            PieceOrigin::File { url: "https://a.org/x.tar".to_owned(), name: "context".to_owned(), checksum: String::new() };
        assert_eq!(read(&graph(vec![remote.clone()])).unwrap().origin, file);
        let PieceOrigin::Copies(base, pieces) = read(&graph(vec![remote, unpack()])).unwrap().origin else { panic!("no copy") };
        assert_eq!((*base, &pieces[0].from, pieces[0].selection.unpack), (PieceOrigin::Empty, &file, true));
        let attrs =
            [("git.fullurl", "git@a.org:b.git"), ("git.authtokensecret", "GIT_AUTH_TOKEN"), ("git.mountsshsock", "default")];
        let PieceOrigin::Repository(address) = read(&graph(vec![source("git://a.org/b.git#v1:docs", &attrs)])).unwrap().origin
        else {
            panic!("no repository")
        };
        assert_eq!([address.url, address.reference, address.directory], ["git@a.org:b.git", "v1", "docs"]);
        let local = source("local://context", &[("local.session", "s"), ("local.followpaths", "[\"a\"]")]);
        let files = read(&graph(vec![local])).unwrap();
        assert_eq!(files.sessions["context"], "s");
        assert!(matches!(files.origin, PieceOrigin::Client { selected, .. } if selected.followed == ["a"]));
    }

    #[test]
    fn other_graphs_are_rejected_by_name() {
        let error = |operations| read(&graph(operations)).unwrap_err().message().to_owned();
        let exec = GraphOperation { exec: Some(crate::message::Empty {}), ..GraphOperation::default() };
        assert!(error(vec![exec]).contains("runs a program"));
        assert!(error(vec![source("https://a.org/x", &[("http.header.accept", "x")])]).contains("http.header.accept"));
        assert!(error(vec![source("https://a.org/x", &[("http.filename", "../x")])]).contains("invalid name"));
        assert!(error(vec![source("oci-layout://x", &[])]).contains("oci-layout://x"));
        assert!(read(&Definition::default()).unwrap_err().message().contains("empty"));
    }

    #[test]
    fn graphs_are_limited() {
        // Each operation uses the one before it twice, which doubles the number of files.
        let mut operations = vec![source("https://a.org/x", &[])];
        for _ in 0..40 {
            let mut operation = unpack();
            operation.file.as_mut().unwrap().actions[0].input = 0;
            operations.push(operation);
        }
        assert!(read(&graph(operations)).unwrap_err().message().contains("more than 100"));
    }
}
