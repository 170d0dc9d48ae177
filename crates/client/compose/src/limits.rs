//! Limits for compose files. Each limit is far above the needs of real files, and low enough to protect the machine
//! that loads them.

/// Maximum size of a file in bytes. It applies to compose files, `.env`, `env_file` and `label_file`. Files with
/// hundreds of services are below 200 KiB.
pub const FILE_BYTES: usize = 1 << 20;
/// Maximum size of a secret in bytes, as in Docker's API.
pub const SECRET_BYTES: usize = 511_999;
/// Maximum size of a config in bytes, as in Docker's API.
pub const CONFIG_BYTES: usize = 1_023_999;
/// Maximum nesting of lists and mappings. The format needs about ten levels. The limit also bounds the stack usage of
/// recursive functions.
pub const DEPTH: usize = 48;
/// Maximum number of nodes in all files, after expanding aliases, `extends` and `include`. It stops alias bombs.
pub const NODES: usize = 400_000;
/// Maximum size of all text in those nodes in bytes, after variable substitution.
pub const TEXT_BYTES: usize = 32 << 20;
/// Maximum number of files per load, including those from `include` and `extends`.
pub const FILES: usize = 200;
/// Maximum length of a chain of `include` or `extends`.
pub const CHAIN: usize = 24;
/// Maximum nesting of default values in a variable: `${A:-${B:-…}}`.
pub const DEFAULTS: usize = 16;
/// Maximum number of ports of a service, after expanding ranges.
pub const PORTS: usize = 65_536;
/// Maximum number of ports of a service under `skep up`. More do not fit into the log entry of a deploy.
pub const DEPLOYED_PORTS: usize = 4000;
/// Maximum number of services under `skep up`, including the steps of `pre_start`, as in the API.
pub const DEPLOYED_SERVICES: usize = 1000;
/// Maximum number of errors to report at once.
pub const ERRORS: usize = 20;
/// Maximum number of warnings to keep.
pub const WARNINGS: usize = 200;
