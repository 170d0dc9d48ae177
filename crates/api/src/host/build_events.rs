//! The events of a build as JSON, for Skep's own client. Unlike the text of Docker's classic builder, they contain the step to
//! which output belongs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use skep_engine_api::{BuildEvent, BuildProgress};

use super::build_text::Decoder;

/// Converts the events of one build.
#[derive(Default)]
pub(crate) struct BuildEvents(Decoder);

impl BuildEvents {
    /// Converts an event. Returns `None` for events that the client does not need.
    pub(crate) fn add(&mut self, event: BuildEvent) -> Option<Value> {
        Some(match event {
            BuildEvent::Progress(progress) => return self.progress(progress),
            BuildEvent::Planned { steps, .. } => json!({"event": "planned", "steps": steps}),
            BuildEvent::Files(data) => json!({"event": "files", "data": STANDARD.encode(data)}),
            BuildEvent::Built { image } => json!({"event": "built", "image": image}),
            BuildEvent::Failed { message, code, lines } => {
                json!({"event": "failed", "message": message, "code": code, "lines": lines})
            }
        })
    }

    fn progress(&mut self, progress: BuildProgress) -> Option<Value> {
        Some(match progress {
            BuildProgress::Running { .. } => return None,
            BuildProgress::Started { step, name, .. } => json!({"event": "started", "step": step, "name": name}),
            BuildProgress::Transferred { step, what, current, total } => {
                json!({"event": "transferred", "step": step, "what": what, "current": current, "total": total})
            }
            BuildProgress::Output { step, stderr, data } => {
                let text = self.0.text(step, stderr, data);
                json!({"event": "output", "step": step, "stderr": stderr, "text": text})
            }
            BuildProgress::Ended { step, cached, error } => {
                self.0.end(step);
                json!({"event": "ended", "step": step, "cached": cached, "error": error})
            }
            BuildProgress::Warning { message, lines, .. } => json!({"event": "warning", "message": message, "lines": lines}),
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
