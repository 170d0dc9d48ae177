//! Entry points for the fuzzer into code that is private to this crate.

use futures_util::FutureExt;

/// Reads the frames of a container's output as the client does. Returns their number, or `None` if the stream is
/// incomplete.
#[must_use]
pub fn frames(mut bytes: &[u8]) -> Option<usize> {
    let mut count = 0;
    let read = crate::commands::container::output::frames(&mut bytes, |_, _| {
        count += 1;
        Ok(())
    });
    // Reads from memory never wait.
    read.now_or_never()?.ok().map(|()| count)
}
