//! Messages of the services that clients offer on their sessions.

use std::collections::BTreeMap;

use prost::Message;

/// A message of a file transfer, in both directions.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Packet {
    /// Kind, one of the constants `Packet::…`.
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    /// A file of the listing. Missing at its end.
    #[prost(message, optional, tag = "2")]
    pub(crate) stat: Option<FileStat>,
    /// Position of a file in the listing, starting with 0.
    #[prost(uint32, tag = "3")]
    pub(crate) id: u32,
    /// Contents of the file; empty at its end.
    #[prost(bytes = "vec", tag = "4")]
    pub(crate) data: Vec<u8>,
}

/// A file in a listing.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FileStat {
    /// Relative path.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) path: Vec<u8>,
    /// File type and permissions, in Go's notation.
    #[prost(uint32, tag = "2")]
    pub(crate) mode: u32,
    /// User ID.
    #[prost(uint32, tag = "3")]
    pub(crate) uid: u32,
    /// Group ID.
    #[prost(uint32, tag = "4")]
    pub(crate) gid: u32,
    /// Size in bytes.
    #[prost(int64, tag = "5")]
    pub(crate) size: i64,
    /// Time of the last change, in nanoseconds since 1970.
    #[prost(int64, tag = "6")]
    pub(crate) modified: i64,
    /// Target of a symbolic link, or an earlier name of the same file.
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) link: Vec<u8>,
    /// Major number of a device.
    #[prost(int64, tag = "8")]
    pub(crate) device_major: i64,
    /// Minor number of a device.
    #[prost(int64, tag = "9")]
    pub(crate) device_minor: i64,
    /// Extended attributes.
    #[prost(btree_map = "string, bytes", tag = "10")]
    pub(crate) xattrs: BTreeMap<String, Vec<u8>>,
}

/// Asks for a secret.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct GetSecretRequest {
    /// Name.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
}

/// A secret.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct GetSecretResponse {
    /// Value.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) data: Vec<u8>,
}

/// Checks whether the client offers an SSH agent.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CheckAgentRequest {
    /// Name of the agent.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
}

/// Requests the credentials for a registry.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CredentialsRequest {
    /// Host name of the registry.
    #[prost(string, tag = "1")]
    pub(crate) host: String,
}

/// Credentials for a registry.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct CredentialsResponse {
    /// User name. Empty if the secret is an identity token.
    #[prost(string, tag = "1")]
    pub(crate) username: String,
    /// Password or identity token.
    #[prost(string, tag = "2")]
    pub(crate) secret: String,
}

impl Packet {
    /// A file of the listing, or its end.
    pub(crate) const STAT: i32 = 0;
    /// Requests the contents of a file.
    pub(crate) const REQUEST: i32 = 1;
    /// Contents of a file.
    pub(crate) const DATA: i32 = 2;
    /// The receiver has everything; the sender confirms it with the same message.
    pub(crate) const END: i32 = 3;
    /// The transfer failed.
    pub(crate) const ERROR: i32 = 4;
}
