//! Message formats of the log drivers. Pure.

use super::fluentd::Fluentd;
use super::gelf::Gelf;
use super::splunk::Splunk;
use super::syslog::Syslog;
use super::{ContainerFacts, LogLine, aws, journald};

/// A message format.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Format {
    /// RFC 3164 or RFC 5424.
    Syslog(Syslog),
    /// journald's native protocol.
    Journald,
    /// GELF (Graylog).
    Gelf(Gelf),
    /// fluentd's forward protocol.
    Fluentd(Fluentd),
    /// Events for Splunk's HTTP event collector.
    Splunk(Splunk),
    /// Events for CloudWatch Logs.
    Aws,
}

impl Format {
    /// Encodes a record as messages. `id` is a random number for the record.
    pub(super) fn encode(&self, about: &ContainerFacts, line: &LogLine, id: [u8; 8]) -> Vec<Vec<u8>> {
        // As in Docker, these drivers leave out empty lines: servers report them as errors.
        if line.text.is_empty() && matches!(self, Self::Syslog(_) | Self::Gelf(_)) {
            return Vec::new();
        }
        match self {
            Self::Syslog(s) => vec![s.encode(about, line, std::process::id())],
            Self::Journald => vec![journald::encode(about, line)],
            Self::Gelf(g) => g.encode(about, line, id),
            Self::Fluentd(f) => vec![f.encode(about, line)],
            Self::Splunk(s) => s.encode(about, line).into_iter().collect(),
            Self::Aws => aws::encode(line).into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gelf::GelfCompression;

    #[test]
    fn empty_lines_are_not_sent_to_gelf_and_syslog() {
        let line = |text: &str| LogLine { stderr: false, time: String::new(), text: text.to_owned(), part: None };
        let syslog = Syslog::read(None, None, false).expect("defaults");
        for format in [Format::Gelf(Gelf { compression: GelfCompression::None }), Format::Syslog(syslog)] {
            let count = |text: &str| format.encode(&ContainerFacts::default(), &line(text), [0; 8]).len();
            assert_eq!((count(""), count(" ")), (0, 1), "{format:?}");
        }
        assert_eq!(Format::Journald.encode(&ContainerFacts::default(), &line(""), [0; 8]).len(), 1);
    }
}
