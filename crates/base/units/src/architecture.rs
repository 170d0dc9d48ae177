//! Names of processor architectures.

/// Returns the name that images use for an architecture. Linux calls `amd64` `x86_64`, and `arm64` `aarch64`.
#[must_use]
pub fn architecture(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "armv6l" | "armv7l" => "arm",
        "i386" | "i686" => "386",
        other => other,
    }
}
