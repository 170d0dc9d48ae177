//! The events of a build as JSON, for Skep's own client. Unlike the text of Docker's classic builder, they contain the step to
//! which output belongs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use skep_engine_api::{BuildEvent, BuildProgress};
use skep_own_api::build::BuildLine;

use super::build_text::Decoder;

/// Converts the events of one build.
#[derive(Default)]
pub(crate) struct BuildEvents(Decoder);

impl BuildEvents {
    /// Converts an event. Returns `None` for events that the client does not need.
    pub(crate) fn add(&mut self, event: BuildEvent) -> Option<Value> {
        let line = match event {
            BuildEvent::Progress(progress) => self.progress(progress)?,
            BuildEvent::Planned { steps, .. } => BuildLine::Planned { steps },
            BuildEvent::Files(data) => BuildLine::Files { data: STANDARD.encode(data) },
            BuildEvent::Built { image } => BuildLine::Built { image },
            BuildEvent::Failed { message, code, lines } => BuildLine::Failed { message, code, lines },
        };
        Some(json!(line))
    }

    fn progress(&mut self, progress: BuildProgress) -> Option<BuildLine> {
        Some(match progress {
            BuildProgress::Running { .. } => return None,
            BuildProgress::Started { step, name, .. } => BuildLine::Started { step: step as u64, name },
            BuildProgress::Transferred { step, what, current, total } => {
                BuildLine::Transferred { step: step as u64, what, current, total }
            }
            BuildProgress::Output { step, stderr, data } => {
                let text = self.0.text(step, stderr, data);
                BuildLine::Output { step: step as u64, stderr, text }
            }
            BuildProgress::Ended { step, cached, error } => {
                self.0.end(step);
                BuildLine::Ended { step: step as u64, cached, error }
            }
            BuildProgress::Warning { message, lines, .. } => BuildLine::Warning { message, lines },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_name_their_step() {
        let mut events = BuildEvents::default();
        let output = |data: &[u8]| BuildProgress::Output { step: 3, stderr: true, data: data.to_vec() };
        let mut output = |data: &[u8]| events.add(BuildEvent::Progress(output(data))).expect("shown");
        assert_eq!(output(b"a\xc3"), json!({"event": "output", "step": 3, "stderr": true, "text": "a"}));
        assert_eq!(output(b"\xa9")["text"], "\u{e9}");
        let failed = BuildEvent::Failed { message: "no".to_owned(), code: Some(2), lines: vec![(4, 5)] };
        assert_eq!(events.add(failed), Some(json!({"event": "failed", "message": "no", "code": 2, "lines": [[4, 5]]})));
        assert_eq!(events.add(BuildEvent::Progress(BuildProgress::Running { step: 3 })), None);
    }
}
