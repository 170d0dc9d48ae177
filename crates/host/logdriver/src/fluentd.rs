//! Log driver `fluentd`: messages `[tag, time, record]` in MessagePack, as in message mode of the forward protocol.

use rmpv::Value;

use super::{ContainerFacts, LogLine};

/// Format of the messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fluentd {
    /// True for times with nanoseconds (EventTime).
    pub(super) precise: bool,
}

impl Fluentd {
    pub(super) fn encode(&self, about: &ContainerFacts, line: &LogLine) -> Vec<u8> {
        let at = line.time.parse::<jiff::Timestamp>().unwrap_or_default();
        let seconds = at.as_second();
        let time = if self.precise {
            let high = u32::try_from(seconds).unwrap_or(0).to_be_bytes();
            let low = u32::try_from(at.subsec_nanosecond()).unwrap_or(0).to_be_bytes();
            Value::Ext(0, [high, low].concat())
        } else {
            Value::from(seconds)
        };
        let source = if line.stderr { "stderr" } else { "stdout" };
        let mut record = vec![
            ("container_id".to_owned(), about.id.clone()),
            ("container_name".to_owned(), format!("/{}", about.name)),
            ("source".to_owned(), source.to_owned()),
            ("log".to_owned(), line.text.clone()),
        ];
        record.extend(about.extra.iter().map(|(k, v)| (k.clone(), v.clone())));
        if let Some(part) = &line.part {
            let fields = [
                ("partial_message", "true".to_owned()),
                ("partial_id", part.id.clone()),
                ("partial_ordinal", part.ordinal.to_string()),
                ("partial_last", part.last.to_string()),
            ];
            record.extend(fields.map(|(key, value)| (key.to_owned(), value)));
        }
        let record = record.into_iter().map(|(k, v)| (Value::from(k), Value::from(v))).collect();
        let all = Value::Array(vec![Value::from(about.tag.as_str()), time, Value::Map(record)]);
        let mut out = Vec::new();
        // Writing to memory cannot fail.
        let _ = rmpv::encode::write_value(&mut out, &all);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RecordPart;

    #[test]
    fn message_is_valid_messagepack() {
        let about = ContainerFacts { id: "ab".into(), name: "web".into(), tag: "t".into(), ..ContainerFacts::default() };
        let line = LogLine {
            stderr: false,
            time: "2026-01-01T00:00:00.5Z".into(),
            text: "hi".into(),
            part: Some(RecordPart::second()),
        };
        let read = |precise: bool| {
            let bytes = Fluentd { precise }.encode(&about, &line);
            rmpv::decode::read_value(&mut &bytes[..]).expect("MessagePack")
        };
        let message = read(false);
        assert_eq!((message[0].as_str(), message[1].as_i64()), (Some("t"), Some(1_767_225_600)));
        assert_eq!((message[2]["log"].as_str(), message[2]["partial_message"].as_str()), (Some("hi"), Some("true")));
        assert_eq!(message[2]["container_name"].as_str(), Some("/web"));
        assert_eq!(message[2]["partial_id"].as_str(), Some("f".repeat(64).as_str()));
        assert_eq!((message[2]["partial_ordinal"].as_str(), message[2]["partial_last"].as_str()), (Some("2"), Some("true")));
        let Value::Ext(0, time) = &read(true)[1] else { panic!("an EventTime") };
        assert_eq!(time[4..], 500_000_000u32.to_be_bytes());
    }
}
