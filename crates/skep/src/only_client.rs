//! The program on macOS and Windows, where it is only the client.

use std::process::ExitCode;

/// Size of the stack in bytes, as on Linux. The limits for nested templates and YAML rely on it, and the main thread of Windows has only 1 MiB.
const STACK: usize = 8 << 20;

pub(crate) fn main(_is_static: bool, args: &[String]) -> ExitCode {
    std::thread::scope(|scope| {
        match std::thread::Builder::new().stack_size(STACK).spawn_scoped(scope, || crate::client(args)) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(e) => {
                eprintln!("skep: start a thread: {e}");
                ExitCode::FAILURE
            }
        }
    })
}
