//! The demo image of the tests.

use std::path::{Path, PathBuf};

use skep_image::ImageBuilder;
use skep_testkit::images::{archive, with_program};

use crate::testbed::binary;

/// Returns the program `demo` that was built with this test. Packing, loading and copying an unoptimised `skep` instead would take
/// half of a test's processor time. A test that was copied to another machine has only `skep`.
fn server() -> PathBuf {
    let own = std::env::current_exe().unwrap_or_else(|e| panic!("find this test's own binary: {e}"));
    // Tests are in target/PROFILE/build/PACKAGE/HASH/out, programs in target/PROFILE.
    own.ancestors().skip(1).take(5).map(|dir| dir.join("demo")).find(|path| path.is_file()).unwrap_or_else(binary)
}

/// Returns the demo image with a shell and a health check that requests its page. After SIGTERM, the server continues
/// for one second, like servers that complete their open requests.
///
/// # Panics
/// If the server or busybox cannot be read.
#[must_use]
pub fn checked(tag: &str, version: &str) -> Vec<u8> {
    let program = server();
    let busybox = skep_testkit::images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    let image = with_program(busybox, &program);
    let path = program.to_string_lossy();
    let image = image.entrypoint(&[&path, "whoami"]).cmd(&["--port", "8000", "--slow-shutdown", "1s"]).env("VERSION", version);
    let check = "wget -q -O /dev/null http://127.0.0.1:8000/health";
    archive(&image.expose("8000/tcp").healthcheck(check, 200_000_000, 10), tag)
}

/// Returns the demo image with the given tag.
///
/// # Panics
/// If the server cannot be read.
#[must_use]
pub fn demo(tag: &str, version: &str) -> Vec<u8> {
    demo_of(&server(), tag, version)
}

/// Returns the demo image with a program that has the command `whoami`, at the same path as on this machine.
///
/// # Panics
/// If the program cannot be read.
#[must_use]
pub fn demo_of(program: &Path, tag: &str, version: &str) -> Vec<u8> {
    let image = with_program(ImageBuilder::new().dir("/tmp", 0o1777).dir("/etc", 0o755), program);
    let path = program.to_string_lossy();
    let image = image.entrypoint(&[&path, "whoami"]).cmd(&["--port", "8000"]).env("VERSION", version).expose("8000/tcp");
    archive(&image, tag)
}
