//! Messages of graphs (LLB), and of calls that read the files of a graph.

use std::collections::BTreeMap;

use prost::Message;

use super::{Empty, FileStat, PlatformMessage};

/// A graph of operations.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Definition {
    /// The encoded operations ([`GraphOperation`]). The last one is the result.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) operations: Vec<Vec<u8>>,
    /// An entry for the digest of each operation.
    #[prost(btree_map = "string, message", tag = "2")]
    pub(crate) metadata: BTreeMap<String, Empty>,
}

/// An operation of a graph.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct GraphOperation {
    /// Operations whose results it uses.
    #[prost(message, repeated, tag = "1")]
    pub(crate) inputs: Vec<Input>,
    /// Runs a program.
    #[prost(message, optional, tag = "2")]
    pub(crate) exec: Option<Empty>,
    /// Provides files.
    #[prost(message, optional, tag = "3")]
    pub(crate) source: Option<SourceOperation>,
    /// Changes files.
    #[prost(message, optional, tag = "4")]
    pub(crate) file: Option<FileOperation>,
    /// Builds another graph.
    #[prost(message, optional, tag = "5")]
    pub(crate) build: Option<Empty>,
    /// Combines the files of several operations.
    #[prost(message, optional, tag = "6")]
    pub(crate) merge: Option<Empty>,
    /// Provides the changes between two operations.
    #[prost(message, optional, tag = "7")]
    pub(crate) diff: Option<Empty>,
    /// Platform, for images.
    #[prost(message, optional, tag = "10")]
    pub(crate) platform: Option<PlatformMessage>,
}

/// Refers to the result of an operation.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Input {
    /// Digest of the operation.
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    /// Index of the result.
    #[prost(int64, tag = "2")]
    pub(crate) index: i64,
}

/// Provides files.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourceOperation {
    /// Address of the files.
    #[prost(string, tag = "1")]
    pub(crate) identifier: String,
    /// Options.
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attrs: BTreeMap<String, String>,
}

/// Changes files.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FileOperation {
    /// The changes, in order.
    #[prost(message, repeated, tag = "2")]
    pub(crate) actions: Vec<FileAction>,
}

/// A change of files. An index beyond the inputs of the operation refers to an earlier action; -1 means no files.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FileAction {
    /// Index of the files to change.
    #[prost(int64, tag = "1")]
    pub(crate) input: i64,
    /// Index of the files to copy.
    #[prost(int64, tag = "2")]
    pub(crate) second: i64,
    /// Index under which other operations find the result; -1 if they do not need it.
    #[prost(int64, tag = "3")]
    pub(crate) output: i64,
    /// Copies files. Other changes are not supported.
    #[prost(message, optional, tag = "4")]
    pub(crate) copy: Option<CopyAction>,
}

/// Copies files.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyAction {
    /// Path of the files.
    #[prost(string, tag = "1")]
    pub(crate) from: String,
    /// Target.
    #[prost(string, tag = "2")]
    pub(crate) to: String,
    /// New permissions; -1 keeps them.
    #[prost(int32, tag = "4")]
    pub(crate) mode: i32,
    /// Copies the contents of a directory instead of the directory.
    #[prost(bool, tag = "6")]
    pub(crate) contents: bool,
    /// Unpacks an archive.
    #[prost(bool, tag = "7")]
    pub(crate) unpack: bool,
    /// The path may contain wildcards.
    #[prost(bool, tag = "9")]
    pub(crate) has_wildcards: bool,
    /// Copies only files that match a pattern.
    #[prost(string, repeated, tag = "12")]
    pub(crate) included: Vec<String>,
    /// Excludes files that match a pattern.
    #[prost(string, repeated, tag = "13")]
    pub(crate) excluded: Vec<String>,
}

/// Requests the contents of a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadFileRequest {
    /// ID of the result that has the file.
    #[prost(string, tag = "1")]
    pub(crate) reference: String,
    /// Path.
    #[prost(string, tag = "2")]
    pub(crate) path: String,
    /// The requested part; all if missing.
    #[prost(message, optional, tag = "3")]
    pub(crate) range: Option<FileRange>,
}

/// A part of a file.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct FileRange {
    /// First byte.
    #[prost(int64, tag = "1")]
    pub(crate) offset: i64,
    /// Number of bytes; 0 means the rest.
    #[prost(int64, tag = "2")]
    pub(crate) length: i64,
}

/// The contents of a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadFileResponse {
    /// The contents.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) data: Vec<u8>,
}

/// Requests the entries of a directory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadDirRequest {
    /// ID of the result that has the directory.
    #[prost(string, tag = "1")]
    pub(crate) reference: String,
    /// Path.
    #[prost(string, tag = "2")]
    pub(crate) path: String,
    /// Pattern of the requested names; empty means all.
    #[prost(string, tag = "3")]
    pub(crate) pattern: String,
}

/// The entries of a directory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReadDirResponse {
    /// The entries, by name.
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<FileStat>,
}

/// Asks for facts about a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatFileRequest {
    /// ID of the result that has the file.
    #[prost(string, tag = "1")]
    pub(crate) reference: String,
    /// Path.
    #[prost(string, tag = "2")]
    pub(crate) path: String,
}

/// Facts about a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatFileResponse {
    /// The facts.
    #[prost(message, optional, tag = "1")]
    pub(crate) stat: Option<FileStat>,
}
