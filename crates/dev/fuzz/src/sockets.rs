//! The fuzz target for what containers send: DNS.

/// Max size of a response over UDP for clients that announce none.
const PLAIN_UDP: usize = 512;

pub(crate) fn dns(bytes: &[u8]) {
    skep_outbound::fuzz_dns_answer(bytes);
    for (response, is_udp) in skep_engine::dns::fuzz::responses(bytes) {
        // Clients ignore an empty one.
        if response.is_empty() {
            continue;
        }
        assert!(response[..2] == bytes[..2] && response[2] & 0x80 != 0, "not a response to this query: {response:?}");
        // A larger size is announced in an additional record.
        let has_additional = bytes.get(10..12).is_some_and(|count| count != [0, 0]);
        assert!(!is_udp || has_additional || response.len() <= PLAIN_UDP, "{} bytes over UDP", response.len());
    }
}
