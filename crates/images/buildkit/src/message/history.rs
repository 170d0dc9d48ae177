//! Messages about earlier builds, and those of containerd's service through which clients export their logs.

use std::collections::BTreeMap;

use prost::Message;

use super::{RpcStatus, Timestamp};

/// Selects builds (`Control/ListenBuildHistory`). Clients apply their filters to the answer.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HistoryRequest {
    /// Only running builds.
    #[prost(bool, tag = "1")]
    pub(crate) active_only: bool,
    /// ID of a build; empty for all.
    #[prost(string, tag = "2")]
    pub(crate) build: String,
}

/// A build in the answer.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HistoryEvent {
    /// 0 for a running build, 1 for one that has ended.
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    /// The build.
    #[prost(message, optional, tag = "2")]
    pub(crate) record: Option<HistoryRecord>,
}

/// The facts about a build.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HistoryRecord {
    /// ID.
    #[prost(string, tag = "1")]
    pub(crate) build: String,
    /// Options of the build.
    #[prost(btree_map = "string, string", tag = "3")]
    pub(crate) options: BTreeMap<String, String>,
    /// Why it failed.
    #[prost(message, optional, tag = "5")]
    pub(crate) error: Option<RpcStatus>,
    /// Start.
    #[prost(message, optional, tag = "6")]
    pub(crate) started: Option<Timestamp>,
    /// End.
    #[prost(message, optional, tag = "7")]
    pub(crate) completed: Option<Timestamp>,
    /// Its progress as a file.
    #[prost(message, optional, tag = "8")]
    pub(crate) logs: Option<BlobDescriptor>,
    /// Facts about the result.
    #[prost(btree_map = "string, string", tag = "9")]
    pub(crate) response: BTreeMap<String, String>,
    /// Number of steps from the cache.
    #[prost(uint32, tag = "15")]
    pub(crate) cached_steps: u32,
    /// Number of steps that have started.
    #[prost(uint32, tag = "16")]
    pub(crate) total_steps: u32,
    /// Number of steps that have ended.
    #[prost(uint32, tag = "17")]
    pub(crate) completed_steps: u32,
    /// Number of warnings.
    #[prost(uint32, tag = "19")]
    pub(crate) warnings: u32,
}

/// Changes the record of a build (`Control/UpdateBuildHistory`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct UpdateHistoryRequest {
    /// ID of the build.
    #[prost(string, tag = "1")]
    pub(crate) build: String,
    /// Keeps it forever.
    #[prost(bool, tag = "2")]
    pub(crate) pinned: bool,
    /// Removes it.
    #[prost(bool, tag = "3")]
    pub(crate) delete: bool,
}

/// Refers to a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobDescriptor {
    /// Format.
    #[prost(string, tag = "1")]
    pub(crate) media_type: String,
    /// Digest.
    #[prost(string, tag = "2")]
    pub(crate) digest: String,
    /// Size in bytes.
    #[prost(uint64, tag = "3")]
    pub(crate) size: u64,
}

/// Requests a file (`Content/Read`), or its size (`Content/Info`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobRequest {
    /// Digest.
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    /// First byte to read.
    #[prost(uint64, tag = "2")]
    pub(crate) offset: u64,
    /// Max bytes to read; 0 for all.
    #[prost(uint64, tag = "3")]
    pub(crate) size: u64,
}

/// Answer of `Content/Info`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobInfoResponse {
    /// The file.
    #[prost(message, optional, tag = "1")]
    pub(crate) info: Option<BlobInfo>,
}

/// The facts about a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobInfo {
    /// Digest.
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    /// Size in bytes.
    #[prost(uint64, tag = "2")]
    pub(crate) size: u64,
}

/// A part of a file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlobChunk {
    /// Position of the first byte.
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    /// The bytes.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) data: Vec<u8>,
}
