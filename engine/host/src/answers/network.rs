//! Which addresses a host can reach.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use runbook_model::facts::{Connect, RouteFacts};

use super::ProbeAnswers;
use crate::frame::Frame;
use crate::probe::CONNECT_LIMIT_S;

impl ProbeAnswers<'_> {
    pub(super) fn read_connect(&mut self, frame: &Frame) {
        let Some(end) = frame
            .number(0)
            .and_then(|at| self.request.endpoints.get(at))
        else {
            return;
        };
        let text = frame.text();
        let result = parse_connect(frame.number(1), &text);
        self.facts.endpoints.insert(end.to_string(), result);
    }

    pub(super) fn read_route(&mut self, frame: &Frame) {
        if let Some(end) = frame.number(0).and_then(|at| self.request.routes.get(at)) {
            self.facts
                .routes
                .insert(end.to_string(), parse_route(&frame.text()));
        }
    }

    pub(super) fn add_untried_endpoints(&mut self, why: &str) {
        for end in &self.request.endpoints {
            let not_tried = || Connect::NotTried {
                why: why.to_owned(),
            };
            let entry = self.facts.endpoints.entry(end.to_string());
            entry.or_insert_with(not_tried);
        }
    }
}

fn parse_route(text: &str) -> RouteFacts {
    let words: Vec<_> = text.split_whitespace().collect();
    let after = |label: &'static str| {
        words
            .windows(2)
            .filter(move |pair| pair[0] == label)
            .map(|pair| pair[1])
    };
    // Any other error comes from this host or from a router, so its time says nothing.
    let has_arrived = text
        .lines()
        .skip(1)
        .all(|line| line.starts_with("took ") || line.ends_with("Connection refused"));
    let times = after("took").filter_map(|seconds| seconds.replace(['.', ','], "").parse().ok());
    RouteFacts {
        address: after("resolved").find_map(|word| word.parse().ok()),
        source: after("src").find_map(|word| word.parse().ok()),
        round_trip_ms: times.min().filter(|_| has_arrived),
    }
}

/// Interprets the exit status of a connection attempt, and bash's message, as `dial: connect: No
/// route to host`.
fn parse_connect(status: Option<usize>, message: &str) -> Connect {
    let first = message.lines().next().unwrap_or_default();
    let words = first.rsplit(": ").next().unwrap_or(first);
    match status {
        Some(0) => Connect::Accepted,
        Some(3) => Connect::Refused,
        Some(4) => Connect::Rejected,
        Some(5) => Connect::Unresolved,
        // It timed out during a retry.
        Some(124) if message.contains("icmp") => Connect::Rejected,
        Some(124) => Connect::Silent {
            limit_s: CONNECT_LIMIT_S,
        },
        // A bash without network support treats the address as a file name.
        Some(1) if first.contains("/dev/tcp/") => Connect::NotTried {
            why: "its `bash` can't open connections".to_owned(),
        },
        Some(1) if !words.is_empty() => Connect::Failed {
            why: crate::text::escape_line(words.as_bytes()),
        },
        _ => Connect::NotTried {
            why: format!(
                "the check failed: {}",
                crate::text::escape_line(first.as_bytes())
            ),
        },
    }
}

/// Reads one address per line: IPv4 with dots, IPv6 as 32 hexadecimal digits.
pub(super) fn parse_addresses(text: &str) -> Vec<IpAddr> {
    let parse = |line: &str| {
        let v6 = || u128::from_str_radix(line, 16).ok().map(Ipv6Addr::from);
        line.parse().ok().or_else(|| v6().map(IpAddr::V6))
    };
    let addresses: BTreeSet<_> = text.lines().filter_map(parse).collect();
    addresses.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_of_the_other_host_is_timed() {
        let route = |error| {
            parse_route(&format!(
                "resolved 10.0.0.2 10.0.0.2 dev eth0 src 10.0.0.1 uid 0\ndial: connect: {error}\ntook 0.131\ntook 0.120"
            ))
        };
        let expected = RouteFacts {
            address: "10.0.0.2".parse().ok(),
            source: "10.0.0.1".parse().ok(),
            round_trip_ms: Some(120),
        };
        assert_eq!(route("Connection refused"), expected);
        assert_eq!(route("No route to host").round_trip_ms, None);
    }
}
