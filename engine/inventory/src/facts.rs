//! The common ones of Ansible's facts, for templates. They are only gathered if one needs them.

use serde_json::{Map, Value, json};

/// Prints a line for each fact. `ip route get` only asks the kernel: nothing is sent.
pub const FACTS_PROGRAM: &str = r#"
PATH=$PATH:/usr/sbin:/sbin
echo "nodename $(uname -n)"
echo "fqdn $(hostname -f 2>/dev/null || uname -n)"
echo "architecture $(uname -m)"
echo "kernel $(uname -r)"
(. /etc/os-release && echo "release ${ID-} ${VERSION_ID-} ${ID_LIKE-}") 2>/dev/null
ip -4 route get 8.8.8.8 2>/dev/null | sed -n '1s/^/route4 /p'
ip -6 route get 2404:6800:400a:800::1012 2>/dev/null | sed -n '1s/^/route6 /p'
ip -o address show scope global 2>/dev/null | while read -r _ name family address _; do
  echo "$family $name ${address%/*}"
done | head -n 60
"#;

const NAMES: [&str; 16] = [
    "facts",
    "hostname",
    "nodename",
    "fqdn",
    "domain",
    "architecture",
    "machine",
    "kernel",
    "distribution",
    "distribution_version",
    "distribution_major_version",
    "os_family",
    "default_ipv4",
    "default_ipv6",
    "all_ipv4_addresses",
    "all_ipv6_addresses",
];
/// How the names of network interfaces start. Each interface is a fact.
const INTERFACES: [&str; 12] =
    ["eth", "eno", "enp", "ens", "enx", "enX", "em", "bond", "br", "ib", "vlan", "wg"];
/// `ID` in `/etc/os-release`, and Ansible's names for the distribution and its family.
const DISTRIBUTIONS: [(&str, &str, &str); 12] = [
    ("debian", "Debian", "Debian"),
    ("ubuntu", "Ubuntu", "Debian"),
    ("rhel", "RedHat", "RedHat"),
    ("centos", "CentOS", "RedHat"),
    ("rocky", "Rocky", "RedHat"),
    ("almalinux", "AlmaLinux", "RedHat"),
    ("fedora", "Fedora", "RedHat"),
    ("amzn", "Amazon", "RedHat"),
    ("ol", "OracleLinux", "RedHat"),
    ("sles", "SLES", "Suse"),
    ("opensuse-leap", "openSUSE Leap", "Suse"),
    ("flatcar", "Flatcar", "Flatcar"),
];

/// Whether a host may have this fact. The name is without `ansible_`.
pub(crate) fn is_gathered(name: &str) -> bool {
    NAMES.contains(&name) || INTERFACES.iter().any(|start| name.starts_with(start))
}

/// A host's facts, by their names without `ansible_`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts(pub(crate) Map<String, Value>);

impl Facts {
    /// Reads the output of [`FACTS_PROGRAM`].
    pub fn parse(output: &str) -> Self {
        let mut facts = Self::default();
        for line in output.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["nodename", name] => {
                    facts.set("nodename", name);
                    facts.set("hostname", name.split('.').next());
                }
                ["fqdn", name] => {
                    facts.set("fqdn", name);
                    facts.set("domain", name.split_once('.').map_or("", |(_, rest)| rest));
                }
                ["architecture", name] => {
                    facts.set("architecture", name);
                    facts.set("machine", name);
                }
                ["kernel", version] => facts.set("kernel", version),
                ["release", id, version, ..] => facts.set_release(id, version),
                ["route4", ref words @ ..] => facts.set("default_ipv4", route(words)),
                ["route6", ref words @ ..] => facts.set("default_ipv6", route(words)),
                [family @ ("inet" | "inet6"), interface, address] => {
                    facts.add_address(family == "inet", interface, address);
                }
                _ => {}
            }
        }
        facts
    }

    fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.0.insert(name.to_owned(), value.into());
    }

    fn set_release(&mut self, id: &str, version: &str) {
        self.set("distribution_version", version);
        self.set("distribution_major_version", version.split('.').next());
        if let Some((_, name, family)) = DISTRIBUTIONS.iter().find(|(known, ..)| *known == id) {
            self.set("distribution", *name);
            self.set("os_family", *family);
        }
    }

    fn add_address(&mut self, is_v4: bool, interface: &str, address: &str) {
        let all = if is_v4 { "all_ipv4_addresses" } else { "all_ipv6_addresses" };
        if let Value::Array(all) = self.0.entry(all).or_insert(json!([])) {
            all.push(address.into());
        }
        let own = self.0.entry(interface.replace('-', "_"));
        if let Value::Object(own) = own.or_insert(json!({ "device": interface })) {
            match is_v4 {
                true => own.entry("ipv4").or_insert(json!({ "address": address })),
                false => own.entry("ipv6").or_insert(json!([{ "address": address }])),
            };
        }
    }
}

/// As in `8.8.8.8 via 10.0.0.1 dev eth0 src 10.0.0.11`.
fn route(words: &[&str]) -> Value {
    let fields = [("src", "address"), ("dev", "interface"), ("via", "gateway")];
    let found = fields.iter().filter_map(|(word, name)| {
        let pair = words.windows(2).find(|pair| pair[0] == *word)?;
        Some((*name, pair[1]))
    });
    found.collect()
}
