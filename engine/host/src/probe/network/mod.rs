//! A host's addresses, cards and ports, and which endpoints it can reach.

mod ports;

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use runbook_model::facts::{Connect, Endpoint, LinkFacts, ProbeRequest, RouteFacts};

pub(super) use self::ports::parse_proc_net;
use self::ports::parse_ss;
use super::ProbeAnswers;
use crate::frame::Frame;
use crate::names::check_name;
use crate::quote::{NulByte, word, words};

pub(super) const SCRIPTS: &str = include_str!("network.sh");

/// Time for one connection attempt in seconds, which allows for one lost packet. All attempts run
/// at the same time.
const CONNECT_LIMIT_S: u32 = 2;

pub(super) fn card_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    for (at, address) in request.links.iter().enumerate() {
        if check_name("address", address).is_ok() {
            calls.push_str(&format!("card {at} {}\n", word(address)?));
        }
    }
    Ok(())
}

pub(super) fn port_calls(calls: &mut String, request: &ProbeRequest) {
    if !request.ports.is_empty() {
        calls.push_str("listeners\n");
    }
}

pub(super) fn endpoint_calls(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    calls.push_str(&compile_endpoints("connects", &request.endpoints)?);
    let client_ports = request.all_endpoints().enumerate();
    let client_ports = client_ports.skip(request.endpoints.len());
    calls.push_str(&compile_indexed("connects", client_ports)?);
    calls.push_str(&compile_endpoints("routes", &request.routes)?);
    Ok(())
}

/// Skips invalid addresses. Each endpoint is identified by its index in the request.
pub(crate) fn compile_endpoints(function: &str, endpoints: &[Endpoint]) -> Result<String, NulByte> {
    compile_indexed(function, endpoints.iter().enumerate())
}

fn compile_indexed<'a>(
    function: &str,
    endpoints: impl Iterator<Item = (usize, &'a Endpoint)>,
) -> Result<String, NulByte> {
    let mut all = Vec::new();
    for (at, end) in endpoints {
        if let Ok(address) = check_name("address", &end.address) {
            all.extend([at.to_string(), address.to_owned(), end.port.to_string()]);
        }
    }
    if all.is_empty() {
        return Ok(String::new());
    }
    Ok(format!("{function} {CONNECT_LIMIT_S} {}\n", words(all)?))
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "card" => answers.read_card(frame),
        "addresses" => answers.facts.addresses = parse_addresses(&frame.text()),
        "ss" => answers.read_ports(parse_ss(&frame.text())),
        "proc-net" => answers.read_ports(parse_proc_net(&frame.text())),
        "connect" => answers.read_connect(frame),
        "connects-none" => answers.add_untried_endpoints("the host has no `bash` or no `timeout`"),
        "route" => answers.read_route(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_card(&mut self, frame: &Frame) {
        let Some(requested) = frame.subject(&self.request.links) else {
            return;
        };
        let text = frame.text();
        let mut words = text.split_whitespace();
        let interface = words.next().unwrap_or_default().to_owned();
        // The kernel reports -1 for a card that is down.
        let mbit = words.next().and_then(|speed| speed.parse().ok());
        let link = LinkFacts { interface, mbit };
        self.facts.links.insert(requested.clone(), link);
    }

    fn read_connect(&mut self, frame: &Frame) {
        let asked: Vec<_> = self.request.all_endpoints().collect();
        let Some(end) = frame.subject(&asked) else {
            return;
        };
        let [_, status] = frame.arguments();
        let result = parse_connect(status.number(), &frame.text());
        self.facts.endpoints.insert(end.to_string(), result);
    }

    fn read_route(&mut self, frame: &Frame) {
        if let Some(end) = frame.subject(&self.request.routes) {
            self.facts.routes.insert(end.to_string(), parse_route(&frame.text()));
        }
    }

    pub(super) fn add_untried_endpoints(&mut self, why: &str) {
        for end in self.request.all_endpoints() {
            let not_tried = || Connect::NotTried { why: why.to_owned() };
            let entry = self.facts.endpoints.entry(end.to_string());
            entry.or_insert_with(not_tried);
        }
    }
}

fn parse_route(text: &str) -> RouteFacts {
    let words: Vec<_> = text.split_whitespace().collect();
    let after = |label: &'static str| {
        words.windows(2).filter(move |pair| pair[0] == label).map(|pair| pair[1])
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
        Some(124) => Connect::Silent { limit_s: CONNECT_LIMIT_S },
        // A bash without network support treats the address as a file name.
        Some(1) if first.contains("/dev/tcp/") => {
            Connect::NotTried { why: "its `bash` can't open connections".to_owned() }
        }
        Some(1) if !words.is_empty() => {
            Connect::Failed { why: crate::text::escape_line(words.as_bytes()) }
        }
        _ => Connect::NotTried {
            why: format!("the check failed: {}", crate::text::escape_line(first.as_bytes())),
        },
    }
}

/// Reads one address per line: IPv4 with dots, IPv6 as 32 hexadecimal digits.
fn parse_addresses(text: &str) -> Vec<IpAddr> {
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
