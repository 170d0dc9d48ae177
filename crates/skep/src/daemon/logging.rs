//! The daemon's log: selects the messages, and formats them as text or JSON.

use std::fmt::{self, Debug};
use std::os::unix::fs::MetadataExt;

use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{Format, Full, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Returns the filter for a log level. Libraries that are more verbose than Skep have their own limits.
fn filter(level: &str) -> EnvFilter {
    // At this level, libraries log every HTTP/2 frame. `trace` shows them.
    let level = if level == "debug" { "info,skep=debug" } else { level };
    // openraft's API logs an error for every call that is in progress while raft stops, as for each `swarm leave`. The
    // callers receive these errors and report those that matter.
    EnvFilter::try_new(format!("{level},openraft=error,openraft::raft=off")).unwrap_or_default()
}

/// Formats an event as one line.
enum LineFormat {
    Text(Format),
    /// Text for the journal, which records the time itself.
    Untimed(Format<Full, ()>),
    /// JSON with the names of dockerd's log.
    Json,
    /// Another format behind the priority of each line, as in sd-daemon(3).
    Journal(Box<Self>),
}

impl LineFormat {
    fn new(is_json: bool, is_journal: bool) -> Self {
        match (is_json, is_journal) {
            (true, false) => Self::Json,
            (false, false) => Self::Text(Format::default()),
            (true, true) => Self::Journal(Box::new(Self::Json)),
            (false, true) => Self::Journal(Box::new(Self::Untimed(Format::default().without_time()))),
        }
    }
}

/// Returns the priority of syslog for a level.
fn priority(level: Level) -> u8 {
    match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    }
}

/// True if standard error leads to the journal. Processes with other streams inherit the variable, too.
fn is_journal() -> bool {
    let (Ok(named), Ok(own)) = (std::env::var("JOURNAL_STREAM"), std::fs::metadata("/proc/self/fd/2")) else { return false };
    named == format!("{}:{}", own.dev(), own.ino())
}

impl<S, N> FormatEvent<S, N> for LineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        match self {
            Self::Text(format) => return format.format_event(context, writer, event),
            Self::Untimed(format) => return format.format_event(context, writer, event),
            Self::Journal(format) => {
                let mut text = String::new();
                format.format_event(context, Writer::new(&mut text), event)?;
                return text.lines().try_for_each(|line| writeln!(writer, "<{}>{line}", priority(*event.metadata().level())));
            }
            Self::Json => {}
        }
        let mut fields = EventFields(Map::new());
        event.record(&mut fields);
        let level = match *event.metadata().level() {
            Level::ERROR => "error",
            Level::WARN => "warning",
            Level::INFO => "info",
            Level::DEBUG => "debug",
            Level::TRACE => "trace",
        };
        fields.0.insert("level".to_owned(), level.into());
        fields.0.insert("time".to_owned(), skep_types::clock::now().rfc3339().into());
        writeln!(writer, "{}", Value::Object(fields.0))
    }
}

/// Collects the fields of an event.
struct EventFields(Map<String, Value>);

impl EventFields {
    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        let name = if field.name() == "message" { "msg" } else { field.name() };
        self.0.insert(name.to_owned(), value.into());
    }
}

impl Visit for EventFields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.add(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }
}

/// The log of this process.
pub(crate) struct Log(Box<dyn Fn(&str) + Send + Sync>);

impl Log {
    /// Starts to write the log to standard error.
    pub(super) fn start(level: &str, is_json: bool) -> Self {
        let lines = LineFormat::new(is_json, is_journal());
        let builder = tracing_subscriber::fmt()
            .with_ansi(false)
            .event_format(lines)
            .with_writer(std::io::stderr)
            .with_env_filter(filter(level))
            .with_filter_reloading();
        let handle = builder.reload_handle();
        builder.init();
        Self(Box::new(move |level| {
            if let Err(e) = handle.reload(filter(level)) {
                tracing::error!(error = %e, level, "the log level cannot be changed");
            }
        }))
    }

    /// Changes the log level.
    pub(super) fn set_level(&self, level: &str) {
        (self.0)(level);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use skep_types::sync::lock;

    use super::*;

    #[derive(Clone, Default)]
    struct Output(Arc<Mutex<Vec<u8>>>);

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            lock(&self.0).write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// Returns the log of some events.
    fn logged(level: &str, lines: LineFormat, events: impl FnOnce()) -> String {
        let output = Output::default();
        let writer = output.clone();
        let builder = tracing_subscriber::fmt().with_ansi(false).event_format(lines).with_env_filter(filter(level));
        tracing::subscriber::with_default(builder.with_writer(move || writer.clone()).finish(), events);
        let bytes = lock(&output.0).clone();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[test]
    fn errors_of_calls_to_stopped_raft_are_not_logged() {
        let text = logged("info", LineFormat::Text(Format::default()), || {
            tracing::error!(target: "openraft::raft::raft_inner", "raft stopped");
            tracing::error!(target: "openraft::core::raft_core", "storage failed");
            tracing::info!(target: "skep_manager::leader", "this manager is now the leader");
        });
        assert!(!text.contains("raft stopped"), "{text}");
        assert!(text.contains("storage failed") && text.contains("is now the leader"), "{text}");
    }

    #[test]
    fn debug_shows_events_of_skep_and_not_of_libraries() {
        let text = logged("debug", LineFormat::Text(Format::default()), || {
            tracing::debug!(target: "h2::codec::framed_read", "received a frame");
            tracing::debug!(target: "skep_agent::session", "session opened");
        });
        assert!(text.contains("session opened") && !text.contains("frame"), "{text}");
    }

    #[test]
    fn journal_lines_have_a_priority_and_no_time() {
        let text = logged("info", LineFormat::new(false, true), || tracing::warn!(target: "skep", "disk is full"));
        assert_eq!(text, "<4> WARN skep: disk is full\n");
    }

    #[test]
    fn json_lines_have_the_names_of_dockerds_log() {
        let text = logged("info", LineFormat::Json, || {
            tracing::warn!(target: "skep", container = "one", code = 3, "it \"failed\"");
        });
        let line: Value = serde_json::from_str(&text).expect("one line of JSON");
        assert_eq!((&line["msg"], &line["level"]), (&"it \"failed\"".into(), &"warning".into()));
        assert_eq!((&line["container"], &line["code"]), (&"one".into(), &3.into()));
        assert!(line["time"].is_string());
    }
}
