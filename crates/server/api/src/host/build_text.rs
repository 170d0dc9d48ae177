//! The text that Docker's classic builder prints.
//!
//! Steps run in parallel, but this text does not mark the step to which a line belongs. So it shows the instructions in their
//! order, and holds back the events of later steps until the earlier ones have ended.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_engine_api::{BuildEvent, BuildInstruction, BuildProgress};

/// Max bytes of output that are held back. Beyond that, the output of all steps is mixed.
const MAX_WAITING: usize = 8 << 20;
/// Start and end of text in red, for standard error.
const RED: (&str, &str) = ("\u{1b}[91m", "\u{1b}[0m");
/// Digits of an ID that clients show.
const SHORT: usize = 12;

/// Decodes the output of steps.
#[derive(Default)]
pub(crate) struct Decoder {
    /// First bytes of characters whose rest has not arrived yet, by step and stream.
    partial: BTreeMap<(usize, bool), Vec<u8>>,
}

impl Decoder {
    /// Decodes a piece of output. A character may be split between two pieces.
    pub(crate) fn text(&mut self, step: usize, stderr: bool, data: Vec<u8>) -> String {
        let mut bytes = self.partial.remove(&(step, stderr)).unwrap_or_default();
        bytes.extend(data);
        let rest = match std::str::from_utf8(&bytes) {
            Err(e) if e.error_len().is_none() => bytes.split_off(e.valid_up_to()),
            _ => Vec::new(),
        };
        if !rest.is_empty() {
            self.partial.insert((step, stderr), rest);
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Forgets a step that has ended.
    pub(crate) fn end(&mut self, step: usize) {
        self.partial.retain(|(other, _), _| *other != step);
    }
}

/// Events of a step that have not been printed.
#[derive(Default)]
struct PendingStep {
    is_running: bool,
    /// Set at the end: the result came from the cache.
    ended: Option<bool>,
    output: Vec<(bool, Vec<u8>)>,
}

impl PendingStep {
    /// True if the cache had the result. `None` if that is not known yet.
    fn is_cached(&self) -> Option<bool> {
        if self.is_running { Some(false) } else { self.ended }
    }
}

/// The text of one build.
pub(crate) struct BuildText {
    /// Prints only the ID of the image.
    quiet: bool,
    names: Vec<String>,
    instructions: Vec<BuildInstruction>,
    /// Number of instructions that clients count, without those that base images add.
    total: usize,
    unused_args: Vec<String>,
    /// Index of the instruction that is printed.
    at: usize,
    /// Number of the last printed instruction.
    shown: usize,
    /// Following instructions that a base image has added.
    triggers: usize,
    /// The head of the current instruction has been printed.
    has_head: bool,
    /// All steps since the last `FROM` came from the cache.
    all_cached: bool,
    steps: BTreeMap<usize, PendingStep>,
    waiting_bytes: usize,
    decoder: Decoder,
}

fn stream(text: impl Into<String>) -> Value {
    json!({"stream": text.into()})
}

fn short(id: &str) -> &str {
    let id = id.trim_start_matches("sha256:");
    id.get(..SHORT).unwrap_or(id)
}

fn is_start(instruction: &BuildInstruction) -> bool {
    instruction.text.get(..5).is_some_and(|verb| verb.trim_end().eq_ignore_ascii_case("from"))
}

impl BuildText {
    pub(crate) fn new(quiet: bool, names: Vec<String>) -> Self {
        Self {
            quiet,
            names,
            instructions: Vec::new(),
            total: 0,
            unused_args: Vec::new(),
            at: 0,
            shown: 0,
            triggers: 0,
            has_head: false,
            all_cached: false,
            steps: BTreeMap::new(),
            waiting_bytes: 0,
            decoder: Decoder::default(),
        }
    }

    /// Returns the messages for a warning.
    fn warning(&self, text: &str) -> Vec<Value> {
        if self.quiet { Vec::new() } else { vec![stream(format!("[Warning] {text}\n"))] }
    }

    /// Adds a change of a step or a warning.
    fn progress(&mut self, progress: BuildProgress, out: &mut Vec<Value>) {
        match progress {
            BuildProgress::Started { step, .. } => {
                // Other work, such as loading the context, is not a step of the Dockerfile.
                if self.instructions.iter().any(|instruction| instruction.step == Some(step)) {
                    self.steps.entry(step).or_default();
                }
            }
            BuildProgress::Running { step } => self.change(step, |step| step.is_running = true, out),
            BuildProgress::Ended { step, cached, .. } => self.change(step, |step| step.ended = Some(cached), out),
            BuildProgress::Output { step, stderr, data } => {
                self.waiting_bytes += if self.steps.contains_key(&step) { data.len() } else { 0 };
                self.change(step, |step| step.output.push((stderr, data)), out);
                if self.waiting_bytes > MAX_WAITING {
                    let all: Vec<usize> = self.steps.keys().copied().collect();
                    all.into_iter().for_each(|step| self.print_output(step, out));
                }
            }
            BuildProgress::Transferred { what, current, total, .. } => {
                let (status, id) = what.rsplit_once(' ').unwrap_or((&what, ""));
                out.push(json!({"status": status, "id": id, "progressDetail": {"current": current, "total": total}}));
            }
            BuildProgress::Warning { message, .. } => out.extend(self.warning(&message)),
        }
    }

    /// Adds an event and returns the messages that can be printed now.
    pub(crate) fn add(&mut self, event: BuildEvent) -> Vec<Value> {
        let mut out = Vec::new();
        match event {
            BuildEvent::Failed { message, code, lines } => {
                self.print_rest(&mut out);
                out.push(failure(&self.classic(message, &lines), code));
            }
            BuildEvent::Built { image } if self.quiet => out.push(stream(format!("{image}\n"))),
            _ if self.quiet => {}
            BuildEvent::Planned { instructions, unused_args, .. } => {
                let triggers: usize = instructions.iter().map(|instruction| instruction.triggers).sum();
                self.total = instructions.len().saturating_sub(triggers);
                (self.instructions, self.unused_args) = (instructions, unused_args);
                self.print(&mut out);
            }
            BuildEvent::Progress(progress) => self.progress(progress, &mut out),
            // Clients of this API cannot request them.
            BuildEvent::Files(_) => {}
            BuildEvent::Built { image } => {
                self.print(&mut out);
                out.push(stream(format!(" ---> {}\n", short(&image))));
                if !self.unused_args.is_empty() {
                    let names = self.unused_args.join(" ");
                    out.extend(self.warning(&format!("One or more build-args [{names}] were not consumed")));
                }
                out.push(json!({"aux": {"ID": image}}));
                out.push(stream(format!("Successfully built {}\n", short(&image))));
                out.extend(self.names.iter().map(|name| stream(format!("Successfully tagged {name}\n"))));
            }
        }
        out
    }

    fn change(&mut self, step: usize, change: impl FnOnce(&mut PendingStep), out: &mut Vec<Value>) {
        if let Some(step) = self.steps.get_mut(&step) {
            change(step);
            self.print(out);
        }
    }

    /// Prints the instructions in their order, up to the first step that has not ended.
    fn print(&mut self, out: &mut Vec<Value>) {
        while let Some(instruction) = self.instructions.get(self.at).cloned() {
            let cached = match instruction.step {
                Some(step) => match self.steps.get(&step).and_then(PendingStep::is_cached) {
                    Some(cached) => cached,
                    None => return,
                },
                None => match self.is_known() {
                    Some(cached) => cached,
                    None => return,
                },
            };
            self.print_head(&instruction, out);
            if let Some(step) = instruction.step {
                self.print_output(step, out);
                if self.steps.get(&step).is_some_and(|step| step.ended.is_none()) {
                    return;
                }
                self.decoder.end(step);
            }
            self.print_end(&instruction, cached, out);
            (self.at, self.has_head) = (self.at + 1, false);
        }
    }

    /// Returns whether an instruction without a step has been part of an earlier build. That is so if the next step was, or else all steps
    /// before. `None` if that is not known yet.
    fn is_known(&self) -> Option<bool> {
        let later = self.instructions.iter().skip(self.at).take_while(|later| !is_start(later) || later.step.is_none());
        match later.filter_map(|later| later.step).next() {
            Some(next) => self.steps.get(&next).and_then(PendingStep::is_cached),
            None => Some(self.all_cached),
        }
    }

    fn print_head(&mut self, instruction: &BuildInstruction, out: &mut Vec<Value>) {
        if std::mem::replace(&mut self.has_head, true) {
            return;
        }
        if self.triggers > 0 {
            self.triggers -= 1;
            return;
        }
        self.shown += 1;
        out.push(stream(format!("Step {}/{} : {}", self.shown, self.total, instruction.text)));
        out.push(stream("\n"));
    }

    fn print_end(&mut self, instruction: &BuildInstruction, cached: bool, out: &mut Vec<Value>) {
        if is_start(instruction) {
            // The step of a base image always counts as cached, so it says nothing about the following instructions.
            self.all_cached = instruction.is_repeated;
            if !instruction.image.is_empty() {
                out.push(stream(format!(" ---> {}\n", short(&instruction.image))));
            }
            self.triggers = instruction.triggers;
            if self.triggers > 0 {
                let plural = if self.triggers == 1 { "" } else { "s" };
                out.push(stream(format!("# Executing {} build trigger{plural}\n", self.triggers)));
            }
            return;
        }
        if instruction.step.is_some() {
            self.all_cached = cached;
        }
        if cached {
            out.push(stream(" ---> Using cache\n"));
        }
    }

    /// Prints the output of a step that was held back.
    fn print_output(&mut self, step: usize, out: &mut Vec<Value>) {
        let waiting = self.steps.get_mut(&step).map(|step| std::mem::take(&mut step.output)).unwrap_or_default();
        for (stderr, data) in waiting {
            self.waiting_bytes -= data.len();
            let text = self.decoder.text(step, stderr, data);
            if !text.is_empty() {
                out.push(stream(if stderr { format!("{}{text}{}", RED.0, RED.1) } else { text }));
            }
        }
    }

    /// Prints the steps that have run when the build fails, in their order.
    fn print_rest(&mut self, out: &mut Vec<Value>) {
        for at in self.at..self.instructions.len() {
            let instruction = self.instructions[at].clone();
            let is_running = |step: usize| self.steps.get(&step).is_some_and(|step| step.is_running);
            if let Some(step) = instruction.step.filter(|step| is_running(*step)) {
                // Count the instruction as if all earlier ones had been printed.
                if at > self.at {
                    self.has_head = false;
                    self.shown = self.number(at) - 1;
                    self.triggers = 0;
                }
                self.print_head(&instruction, out);
                self.print_output(step, out);
            }
        }
    }

    /// Returns the number of an instruction for clients.
    fn number(&self, at: usize) -> usize {
        let (mut number, mut triggers) = (0, 0);
        for instruction in &self.instructions[..=at] {
            if triggers > 0 {
                triggers -= 1;
            } else {
                number += 1;
            }
            triggers += instruction.triggers;
        }
        number.max(1)
    }

    /// Returns an error in the words of the classic builder.
    fn classic(&self, message: String, lines: &[(u32, u32)]) -> String {
        let Some(path) = message.strip_suffix("\": not found").and_then(|rest| rest.strip_prefix('"')) else { return message };
        let failed = self.instructions.iter().find(|instruction| lines.contains(&instruction.lines));
        let verb = failed.and_then(|failed| failed.text.split_whitespace().next()).unwrap_or_default().to_ascii_uppercase();
        if !matches!(verb.as_str(), "ADD" | "COPY") {
            return message;
        }
        let path = path.trim_start_matches('/');
        format!("{verb} failed: file not found in build context or excluded by .dockerignore: stat {path}: file does not exist")
    }
}

/// Returns the last message of a failed build, with the texts of the classic builder.
fn failure(message: &str, code: Option<i32>) -> Value {
    let command =
        message.strip_prefix("process \"").and_then(|rest| rest.split_once("\" did not complete successfully: exit code: "));
    let text = match command {
        // The command is quoted like a string of a programming language.
        Some((command, code)) => {
            let command = serde_json::from_str(&format!("\"{command}\"")).unwrap_or_else(|_| command.to_owned());
            format!("The command '{command}' returned a non-zero code: {code}")
        }
        None => crate::error::for_client(message),
    };
    let mut detail = json!({"message": text});
    if let Some(code) = code {
        detail["code"] = json!(code);
    }
    json!({"errorDetail": detail, "error": text})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started(step: usize) -> BuildEvent {
        BuildEvent::Progress(BuildProgress::Started { step, key: String::new(), name: String::new(), inputs: Vec::new() })
    }

    fn running(step: usize) -> BuildEvent {
        BuildEvent::Progress(BuildProgress::Running { step })
    }

    fn ended(step: usize, cached: bool) -> BuildEvent {
        BuildEvent::Progress(BuildProgress::Ended { step, cached, error: String::new() })
    }

    fn output(step: usize, stderr: bool, data: &[u8]) -> BuildEvent {
        BuildEvent::Progress(BuildProgress::Output { step, stderr, data: data.to_vec() })
    }

    fn instruction(text: &str, step: Option<usize>) -> BuildInstruction {
        BuildInstruction { text: text.to_owned(), step, ..BuildInstruction::default() }
    }

    fn planned(instructions: Vec<BuildInstruction>) -> BuildEvent {
        BuildEvent::Planned { steps: 0, instructions, unused_args: Vec::new() }
    }

    fn text(instructions: &[(&str, Option<usize>)]) -> BuildText {
        let mut text = BuildText::new(false, vec!["web:1".to_owned()]);
        text.add(planned(instructions.iter().map(|(text, step)| instruction(text, *step)).collect()));
        text
    }

    fn printed(text: &mut BuildText, events: impl IntoIterator<Item = BuildEvent>) -> String {
        let all = events.into_iter().flat_map(|event| text.add(event)).collect::<Vec<_>>();
        all.iter().filter_map(|message| message["stream"].as_str()).collect()
    }

    #[test]
    fn all_instructions_are_printed_in_their_order() {
        let mut text =
            text(&[("FROM a", Some(6)), ("RUN one", Some(7)), ("ENV A=b", None), ("RUN two", Some(8)), ("CMD x", None)]);
        let early = [started(6), ended(6, true), started(7), started(8), running(8), output(8, true, b"oops"), running(7)];
        assert_eq!(printed(&mut text, early), "Step 1/5 : FROM a\nStep 2/5 : RUN one\n");
        let late = printed(&mut text, [output(7, false, b"first\n"), ended(7, false)]);
        assert_eq!(late, "first\nStep 3/5 : ENV A=b\nStep 4/5 : RUN two\n\u{1b}[91moops\u{1b}[0m");
        let last = printed(&mut text, [ended(8, false), BuildEvent::Built { image: "sha256:0123456789abcdef".to_owned() }]);
        let end = " ---> 0123456789ab\nSuccessfully built 0123456789ab\nSuccessfully tagged web:1\n";
        assert_eq!(last, format!("Step 5/5 : CMD x\n{end}"));
    }

    #[test]
    fn cached_results_are_marked_for_all_instructions() {
        let mut text = text(&[("FROM a", Some(1)), ("ENV A=b", None), ("RUN x", Some(2)), ("CMD x", None)]);
        let shown = printed(&mut text, [started(1), ended(1, true), started(2), ended(2, true)]);
        let cached = " ---> Using cache\n";
        assert_eq!(
            shown,
            format!("Step 1/4 : FROM a\nStep 2/4 : ENV A=b\n{cached}Step 3/4 : RUN x\n{cached}Step 4/4 : CMD x\n{cached}")
        );
    }

    #[test]
    fn instructions_of_base_images_are_not_counted() {
        let mut text = BuildText::new(false, Vec::new());
        let from = BuildInstruction { image: "sha256:ab".to_owned(), triggers: 1, ..instruction("FROM a", Some(1)) };
        text.add(planned(vec![from, instruction("RUN trigger", Some(2)), instruction("RUN own", Some(3))]));
        let events = [
            started(1),
            ended(1, true),
            started(2),
            running(2),
            output(2, false, b"x\n"),
            ended(2, false),
            started(3),
            running(3),
        ];
        let expected = "Step 1/2 : FROM a\n ---> ab\n# Executing 1 build trigger\nx\nStep 2/2 : RUN own\n";
        assert_eq!(printed(&mut text, events), expected);
    }

    #[test]
    fn failure_shows_the_output_that_still_waits() {
        let mut text = text(&[("FROM a", None), ("RUN sleep", Some(1)), ("RUN false", Some(2))]);
        let events = [started(1), running(1), started(2), running(2), output(2, false, b"why")];
        assert!(!printed(&mut text, events).contains("why"));
        let message = "process \"/bin/sh -c echo \\\"x\\\"\" did not complete successfully: exit code: 7".to_owned();
        let last = text.add(BuildEvent::Failed { message, code: Some(7), lines: Vec::new() });
        let shown: String = last.iter().filter_map(|message| message["stream"].as_str()).collect();
        assert_eq!(shown, "Step 3/3 : RUN false\nwhy");
        let error = last.last().expect("an error");
        assert_eq!(error["error"], "The command '/bin/sh -c echo \"x\"' returned a non-zero code: 7");
        assert_eq!(error["errorDetail"]["code"], 7);
        assert_eq!(failure("copy a: File exists (os error 17)", None)["error"], "copy a: file exists");
    }

    #[test]
    fn missing_files_have_the_words_of_the_classic_builder() {
        let mut text = BuildText::new(false, Vec::new());
        text.add(planned(vec![BuildInstruction { lines: (2, 2), ..instruction("copy nope /", Some(1)) }]));
        let failed = BuildEvent::Failed { message: "\"/nope\": not found".to_owned(), code: None, lines: vec![(2, 2)] };
        let expected =
            "COPY failed: file not found in build context or excluded by .dockerignore: stat nope: file does not exist";
        assert_eq!(text.add(failed)[0]["error"], expected);
    }

    #[test]
    fn unused_arguments_are_a_warning() {
        let mut text = BuildText::new(false, Vec::new());
        let unused_args = vec!["a".to_owned(), "b".to_owned()];
        text.add(BuildEvent::Planned { steps: 0, instructions: Vec::new(), unused_args });
        let last = printed(&mut text, [BuildEvent::Built { image: "sha256:ab".to_owned() }]);
        assert!(last.contains("[Warning] One or more build-args [a b] were not consumed\n"), "{last}");
    }

    #[test]
    fn characters_survive_being_split() {
        let mut text = text(&[("RUN x", Some(1))]);
        let (first, second) = "é".as_bytes().split_at(1);
        let events = [started(1), running(1), output(1, false, first), output(1, false, second), output(1, false, b"\xff.")];
        assert_eq!(printed(&mut text, events), "Step 1/1 : RUN x\né\u{fffd}.");
    }

    #[test]
    fn quiet_build_prints_only_the_image() {
        let mut text = BuildText::new(true, Vec::new());
        let events = [started(1), output(1, false, b"x"), BuildEvent::Built { image: "sha256:ab".to_owned() }];
        assert_eq!(printed(&mut text, events), "sha256:ab\n");
    }
}
