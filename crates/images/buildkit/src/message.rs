//! Messages of BuildKit's API. They have only the fields that Skep uses; others are skipped when a message is read.

mod client;
mod graph;
mod history;
mod policy;

use std::collections::BTreeMap;

use prost::Message;

pub(crate) use client::{
    CheckAgentRequest, CredentialsRequest, CredentialsResponse, FileStat, GetSecretRequest, GetSecretResponse, Packet,
};
pub(crate) use graph::{
    CopyAction, Definition, FileAction, FileRange, GraphOperation, Input, ReadDirRequest, ReadDirResponse, ReadFileRequest,
    ReadFileResponse, SourceOperation, StatFileRequest, StatFileResponse,
};
pub(crate) use history::{
    BlobChunk, BlobDescriptor, BlobInfo, BlobInfoResponse, BlobRequest, HistoryEvent, HistoryRecord, HistoryRequest,
    UpdateHistoryRequest,
};
pub(crate) use policy::{CheckPolicyRequest, CheckPolicyResponse, PolicySelector, Reason, SourceMeta, SourcePolicy};
#[cfg(test)]
pub(crate) use {
    graph::FileOperation,
    policy::{PolicyDecision, PolicyRule, PolicyUpdate},
};

/// A message without fields that Skep uses.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Empty {}

/// A point in time.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Timestamp {
    /// Seconds since 1970.
    #[prost(int64, tag = "1")]
    pub(crate) seconds: i64,
    /// Nanoseconds within the second.
    #[prost(int32, tag = "2")]
    pub(crate) nanos: i32,
}

/// A part of a stream of bytes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BytesMessage {
    /// The bytes.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) data: Vec<u8>,
}

/// Version of a builder.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BuilderVersion {
    /// Name of the program.
    #[prost(string, tag = "1")]
    pub(crate) package: String,
    /// Version.
    #[prost(string, tag = "2")]
    pub(crate) version: String,
}

/// A platform, in Go's notation.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlatformMessage {
    /// Architecture.
    #[prost(string, tag = "1")]
    pub(crate) architecture: String,
    /// Operating system.
    #[prost(string, tag = "2")]
    pub(crate) os: String,
    /// Variant of the architecture.
    #[prost(string, tag = "3")]
    pub(crate) variant: String,
}

/// A builder. Skep has exactly one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WorkerRecord {
    /// ID.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// Properties that clients look up by name.
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) labels: BTreeMap<String, String>,
    /// Platforms for which it builds.
    #[prost(message, repeated, tag = "3")]
    pub(crate) platforms: Vec<PlatformMessage>,
    /// Version.
    #[prost(message, optional, tag = "5")]
    pub(crate) version: Option<BuilderVersion>,
}

/// Answer of `Control/Info`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct InfoResponse {
    /// Version of the builder.
    #[prost(message, optional, tag = "1")]
    pub(crate) version: Option<BuilderVersion>,
}

/// Answer of `Control/ListWorkers`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ListWorkersResponse {
    /// All builders.
    #[prost(message, repeated, tag = "1")]
    pub(crate) record: Vec<WorkerRecord>,
}

/// Selects records of the cache to list.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DiskUsageRequest {
    /// Conditions, in containerd's syntax.
    #[prost(string, repeated, tag = "1")]
    pub(crate) filter: Vec<String>,
    /// Lists only records that were not used for this time, in nanoseconds.
    #[prost(int64, tag = "2")]
    pub(crate) age_limit: i64,
}

/// Answer of `Control/DiskUsage`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct DiskUsageResponse {
    /// The records.
    #[prost(message, repeated, tag = "1")]
    pub(crate) record: Vec<UsageRecord>,
}

/// A record of the cache.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct UsageRecord {
    /// ID.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// Steps may still change the files.
    #[prost(bool, tag = "2")]
    pub(crate) mutable: bool,
    /// A running build uses the record.
    #[prost(bool, tag = "3")]
    pub(crate) in_use: bool,
    /// Size in bytes.
    #[prost(int64, tag = "4")]
    pub(crate) size: i64,
    /// Time of its creation.
    #[prost(message, optional, tag = "6")]
    pub(crate) created_at: Option<Timestamp>,
    /// Time of its last use.
    #[prost(message, optional, tag = "7")]
    pub(crate) last_used_at: Option<Timestamp>,
    /// Number of builds that used it.
    #[prost(int64, tag = "8")]
    pub(crate) usage_count: i64,
    /// Step that created it.
    #[prost(string, tag = "9")]
    pub(crate) description: String,
    /// Kind of the record, such as `regular`.
    #[prost(string, tag = "10")]
    pub(crate) record_type: String,
    /// An image has the same files.
    #[prost(bool, tag = "11")]
    pub(crate) shared: bool,
}

/// Selects records of the cache to remove.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PruneRequest {
    /// Conditions, in containerd's syntax.
    #[prost(string, repeated, tag = "1")]
    pub(crate) filter: Vec<String>,
    /// Also removes records that images share.
    #[prost(bool, tag = "2")]
    pub(crate) all: bool,
    /// Keeps records that were used within this time, in nanoseconds.
    #[prost(int64, tag = "3")]
    pub(crate) keep_duration: i64,
    /// Keeps this number of bytes.
    #[prost(int64, tag = "4")]
    pub(crate) reserved_space: i64,
    /// Removes records until the cache is not larger than this number of bytes.
    #[prost(int64, tag = "5")]
    pub(crate) max_used_space: i64,
    /// Removes records until the disk has this number of free bytes.
    #[prost(int64, tag = "6")]
    pub(crate) min_free_space: i64,
}

/// Starts a build (`Control/Solve`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SolveRequest {
    /// ID of the build, which its other calls repeat. BuildKit's name is `Ref`.
    #[prost(string, tag = "1")]
    pub(crate) build: String,
    /// Graph to build instead of a Dockerfile.
    #[prost(message, optional, tag = "2")]
    pub(crate) definition: Option<Definition>,
    /// The exporter for old servers.
    #[prost(string, tag = "3")]
    pub(crate) exporter: String,
    /// Attributes of that exporter.
    #[prost(btree_map = "string, string", tag = "4")]
    pub(crate) exporter_attrs: BTreeMap<String, String>,
    /// ID of the client's session.
    #[prost(string, tag = "5")]
    pub(crate) session: String,
    /// Frontend to run at once. Empty if the client calls `LLBBridge/Solve`.
    #[prost(string, tag = "6")]
    pub(crate) frontend: String,
    /// Options of the build.
    #[prost(btree_map = "string, string", tag = "7")]
    pub(crate) frontend_attrs: BTreeMap<String, String>,
    /// Caches outside of this host.
    #[prost(message, optional, tag = "8")]
    pub(crate) cache: Option<CacheOptions>,
    /// Privileges that the user grants.
    #[prost(string, repeated, tag = "9")]
    pub(crate) entitlements: Vec<String>,
    /// Results of other builds, by name, if the frontend runs at once.
    #[prost(btree_map = "string, message", tag = "10")]
    pub(crate) frontend_inputs: BTreeMap<String, Definition>,
    /// The client only asks a question or reads files, so the history does not list the build.
    #[prost(bool, tag = "11")]
    pub(crate) internal: bool,
    /// Rules about the sources of the build.
    #[prost(message, optional, tag = "12")]
    pub(crate) source_policy: Option<SourcePolicy>,
    /// Uses of the result.
    #[prost(message, repeated, tag = "13")]
    pub(crate) exporters: Vec<ExporterMessage>,
    /// ID of the session that decides about each source. Empty if there is none.
    #[prost(string, tag = "15")]
    pub(crate) policy_session: String,
    /// The client requests a record of the steps' network requests.
    #[prost(bool, tag = "17")]
    pub(crate) proxy_network: bool,
}

/// Caches outside of this host.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CacheOptions {
    /// Caches to write.
    #[prost(message, repeated, tag = "4")]
    pub(crate) exports: Vec<CacheOptionsEntry>,
    /// Caches to read.
    #[prost(message, repeated, tag = "5")]
    pub(crate) imports: Vec<CacheOptionsEntry>,
}

/// A cache outside of this host.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CacheOptionsEntry {
    /// Kind, such as `registry` or `inline`.
    #[prost(string, tag = "1")]
    pub(crate) kind: String,
    /// Attributes, such as `ref`.
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attrs: BTreeMap<String, String>,
}

/// A use of a build's result.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExporterMessage {
    /// Kind, such as `moby`, `local` or `oci`.
    #[prost(string, tag = "1")]
    pub(crate) kind: String,
    /// Attributes.
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) attrs: BTreeMap<String, String>,
}

/// Answer of `Control/Solve`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SolveResponse {
    /// Facts about the result, such as the ID of the image.
    #[prost(btree_map = "string, string", tag = "1")]
    pub(crate) response: BTreeMap<String, String>,
}

/// Requests the progress of a build (`Control/Status`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatusRequest {
    /// ID of the build.
    #[prost(string, tag = "1")]
    pub(crate) build: String,
}

/// Changes in a build.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct StatusResponse {
    /// Steps that started or ended.
    #[prost(message, repeated, tag = "1")]
    pub(crate) vertexes: Vec<Vertex>,
    /// Transfers of steps.
    #[prost(message, repeated, tag = "2")]
    pub(crate) statuses: Vec<VertexStatus>,
    /// Output of steps.
    #[prost(message, repeated, tag = "3")]
    pub(crate) logs: Vec<VertexLog>,
    /// Warnings.
    #[prost(message, repeated, tag = "4")]
    pub(crate) warnings: Vec<VertexWarning>,
}

/// A step. It is sent again after each change.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Vertex {
    /// Digest that identifies the step.
    #[prost(string, tag = "1")]
    pub(crate) digest: String,
    /// Digests of the steps that it uses.
    #[prost(string, repeated, tag = "2")]
    pub(crate) inputs: Vec<String>,
    /// Name.
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    /// The result came from the cache.
    #[prost(bool, tag = "4")]
    pub(crate) cached: bool,
    /// Start.
    #[prost(message, optional, tag = "5")]
    pub(crate) started: Option<Timestamp>,
    /// End.
    #[prost(message, optional, tag = "6")]
    pub(crate) completed: Option<Timestamp>,
    /// Why the step failed.
    #[prost(string, tag = "7")]
    pub(crate) error: String,
}

/// A transfer of a step.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct VertexStatus {
    /// Text for the user.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// Digest of the step.
    #[prost(string, tag = "2")]
    pub(crate) vertex: String,
    /// Bytes completed.
    #[prost(int64, tag = "4")]
    pub(crate) current: i64,
    /// Bytes in total.
    #[prost(int64, tag = "5")]
    pub(crate) total: i64,
    /// Time of this message.
    #[prost(message, optional, tag = "6")]
    pub(crate) timestamp: Option<Timestamp>,
    /// Start.
    #[prost(message, optional, tag = "7")]
    pub(crate) started: Option<Timestamp>,
    /// End.
    #[prost(message, optional, tag = "8")]
    pub(crate) completed: Option<Timestamp>,
}

/// Output of a step.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct VertexLog {
    /// Digest of the step.
    #[prost(string, tag = "1")]
    pub(crate) vertex: String,
    /// Time of the output.
    #[prost(message, optional, tag = "2")]
    pub(crate) timestamp: Option<Timestamp>,
    /// 1 for standard output, 2 for standard error.
    #[prost(int64, tag = "3")]
    pub(crate) stream: i64,
    /// The output.
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) msg: Vec<u8>,
}

/// A warning.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct VertexWarning {
    /// Digest of the step.
    #[prost(string, tag = "1")]
    pub(crate) vertex: String,
    /// Importance; 1 is the highest.
    #[prost(int64, tag = "2")]
    pub(crate) level: i64,
    /// Text.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) short: Vec<u8>,
    /// Address of an explanation.
    #[prost(string, tag = "5")]
    pub(crate) url: String,
    /// File to which the warning refers.
    #[prost(message, optional, tag = "6")]
    pub(crate) info: Option<SourceInfo>,
    /// Lines in that file.
    #[prost(message, repeated, tag = "7")]
    pub(crate) ranges: Vec<LineSpan>,
}

/// A source file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourceInfo {
    /// Name.
    #[prost(string, tag = "1")]
    pub(crate) filename: String,
    /// Contents.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) data: Vec<u8>,
    /// Language.
    #[prost(string, tag = "4")]
    pub(crate) language: String,
}

/// Lines of a source file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LineSpan {
    /// First line.
    #[prost(message, optional, tag = "1")]
    pub(crate) start: Option<Position>,
    /// Last line.
    #[prost(message, optional, tag = "2")]
    pub(crate) end: Option<Position>,
}

/// A place in a source file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Position {
    /// Line, starting with 1.
    #[prost(int32, tag = "1")]
    pub(crate) line: i32,
}

/// An optional part of the API.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ApiCap {
    /// Name.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// It can be used.
    #[prost(bool, tag = "2")]
    pub(crate) enabled: bool,
}

/// Answer of `LLBBridge/Ping`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PongResponse {
    /// Optional parts of `LLBBridge`.
    #[prost(message, repeated, tag = "1")]
    pub(crate) frontend_caps: Vec<ApiCap>,
    /// Optional parts of graphs, exporters and the cache.
    #[prost(message, repeated, tag = "2")]
    pub(crate) graph_caps: Vec<ApiCap>,
    /// All builders.
    #[prost(message, repeated, tag = "3")]
    pub(crate) workers: Vec<WorkerRecord>,
}

/// Requests the plan of a build (`LLBBridge/Solve`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BridgeSolveRequest {
    /// Graph to build instead of a Dockerfile.
    #[prost(message, optional, tag = "1")]
    pub(crate) definition: Option<Definition>,
    /// Kind of the build; `dockerfile.v0` for a Dockerfile.
    #[prost(string, tag = "2")]
    pub(crate) frontend: String,
    /// Options of the build.
    #[prost(btree_map = "string, string", tag = "3")]
    pub(crate) options: BTreeMap<String, String>,
    /// Results of other builds, by name.
    #[prost(btree_map = "string, message", tag = "13")]
    pub(crate) inputs: BTreeMap<String, Definition>,
    /// Further rules about the sources of the build.
    #[prost(message, repeated, tag = "15")]
    pub(crate) source_policies: Vec<SourcePolicy>,
}

/// Answer of `LLBBridge/Solve`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BridgeSolveResponse {
    /// The planned result.
    #[prost(message, optional, tag = "3")]
    pub(crate) result: Option<BridgeResult>,
}

/// A planned result.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BridgeResult {
    /// The files. BuildKit's name is `ref`.
    #[prost(message, optional, tag = "3")]
    pub(crate) reference: Option<BuildReference>,
    /// Instead, the files for several platforms.
    #[prost(message, optional, tag = "4")]
    pub(crate) references: Option<PlatformReferences>,
    /// Facts about the result.
    #[prost(btree_map = "string, bytes", tag = "10")]
    pub(crate) metadata: BTreeMap<String, Vec<u8>>,
}

/// The results for several platforms.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlatformReferences {
    /// By platform.
    #[prost(btree_map = "string, message", tag = "1")]
    pub(crate) all: BTreeMap<String, BuildReference>,
}

/// Refers to the files of a planned build.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BuildReference {
    /// ID.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    /// Graph with which another build can use the files.
    #[prost(message, optional, tag = "2")]
    pub(crate) definition: Option<Definition>,
}

/// Requests to run the steps of a plan (`LLBBridge/Evaluate`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EvaluateRequest {
    /// ID of the result.
    #[prost(string, tag = "1")]
    pub(crate) reference: String,
}

/// Ends the client's part of a build (`LLBBridge/Return`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReturnRequest {
    /// The result to export.
    #[prost(message, optional, tag = "1")]
    pub(crate) result: Option<BridgeResult>,
    /// Why there is none.
    #[prost(message, optional, tag = "2")]
    pub(crate) error: Option<RpcStatus>,
}

/// An error with details.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RpcStatus {
    /// gRPC's code.
    #[prost(int32, tag = "1")]
    pub(crate) code: i32,
    /// Text.
    #[prost(string, tag = "2")]
    pub(crate) message: String,
    /// Further facts.
    #[prost(message, repeated, tag = "3")]
    pub(crate) details: Vec<Any>,
}

/// A message of any type.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Any {
    /// The type.
    #[prost(string, tag = "1")]
    pub(crate) type_url: String,
    /// The encoded message.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) value: Vec<u8>,
}
