//! A server of k3s, RKE2 or k0s.

use std::net::IpAddr;

use runbook_etcd::{CONFIG_FILE, Format, Settings, SettingsFile};
use runbook_model::host::MemberSpec;
use runbook_model::installation::{Datastore, Distribution, Server};

use super::ProbeAnswers;
use crate::frame::Frame;

/// A flag with one of these words may have a secret as its value.
const SECRET_WORDS: [&str; 6] = ["token", "secret", "password", "access-key", "vpn-auth", "@"];

pub(super) const SCRIPTS: &str = include_str!("distribution.sh");

pub(super) fn calls(calls: &mut String) {
    calls.push_str("distribution\n");
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "distribution" => answers.read_distribution(frame),
        "distribution-config" => answers.read_distribution_config(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_distribution(&mut self, frame: &Frame) {
        // A host that has moved to another distribution may still have the old one's unit.
        if self.facts.server.as_ref().is_some_and(|known| known.has_etcd_data) {
            return;
        }
        if let Some(server) = distribution_of(frame).and_then(|kind| parse(kind, &frame.text())) {
            self.facts.server = Some(server);
        }
    }

    /// Reads etcd's configuration file, or k0s' peer certificate, which is named after the peer address.
    fn read_distribution_config(&mut self, frame: &Frame) {
        let (Some(server), Some(member)) = (&mut self.facts.server, self.member) else {
            return;
        };
        if distribution_of(frame) != Some(server.distribution) {
            return;
        }
        let text = frame.text();
        if server.distribution == Distribution::K0s {
            let name = runbook_pki::inspect(&text).ok().and_then(|found| found.common_name);
            server.peer_address = server.peer_address.or_else(|| name?.parse().ok());
            server.etcd = usual_settings(server, &self.facts.hostname, member.spec);
            return;
        }
        let path = format!("{}/config", server.data_dir());
        match SettingsFile::new(&path, Format::ConfigFile, text).settings() {
            Ok(written) if written.get("data-dir").is_some() => {
                server.etcd = written;
                server.etcd.set(CONFIG_FILE, &path, server.distribution.name());
            }
            // The file is lost with the data.
            _ => server.etcd = usual_settings(server, &member.spec.name, member.spec),
        }
    }
}

fn distribution_of(frame: &Frame) -> Option<Distribution> {
    let [unit] = frame.arguments();
    Distribution::from_unit(unit.word()?)
}

/// None for an agent: RKE2 installs the server's unit there, too.
fn parse(distribution: Distribution, text: &str) -> Option<Server> {
    let all = |name: &'static str| {
        let values =
            text.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='));
        values.filter(|value| !value.is_empty()).map(str::to_owned)
    };
    let one = |name| all(name).next();
    let is_on = |name| one(name).is_some_and(|value| value == "true");
    let has = |path: &str| all("has").any(|found| found == path);
    if distribution == Distribution::Rke2 && has("agent") && !has("server") {
        return None;
    }
    let has_etcd_data = has("server/db/etcd/member") || has("etcd/member");
    let starts_etcd = is_on("cluster-init") || one("server").is_some();
    let datastore = match distribution {
        _ if is_on("disable-etcd") => Datastore::External,
        _ if has_etcd_data => Datastore::Etcd,
        _ if is_on("external") => Datastore::External,
        _ if has("server/db/state.db") || has("db/state.db") => Datastore::Sqlite,
        // The finding then asks for `--become`.
        _ if one("denied").is_some() => Datastore::Etcd,
        Distribution::K3s if !starts_etcd && !has("server/tls") => Datastore::Sqlite,
        Distribution::K0s if !has("pki/etcd/ca.crt") => Datastore::External,
        Distribution::K3s | Distribution::Rke2 | Distribution::K0s => Datastore::Etcd,
    };
    let (command, secret_flags) = split_off_secrets(&one("command")?);
    Some(Server {
        distribution,
        datastore,
        has_etcd_data,
        home: one("home")?,
        config: one("config")?,
        unit_file: one("unit-file").unwrap_or_default(),
        command,
        secret_flags,
        environment_files: all("environment-file").collect(),
        join_url: one("server"),
        api_port: one("https-listen-port").and_then(|port| port.parse().ok()),
        peer_address: one("peerAddress").and_then(|address| address.parse().ok()),
        token_digest: one("token-digest"),
        is_token_configured: is_on("token-is-configured"),
        uses_s3: is_on("etcd-s3"),
        was_just_reset: has("server/db/reset-flag"),
        unreadable: one("denied"),
        etcd: Settings::default(),
    })
}

/// The words of a command line, each flag as `--NAME=VALUE`, and the names of the flags that were left out.
fn split_off_secrets(command: &str) -> (Vec<String>, Vec<String>) {
    let mut words: Vec<String> = Vec::new();
    for word in command.split_whitespace() {
        let is_value = !word.starts_with('-') && !matches!(word, "server" | "controller");
        match words.last_mut() {
            Some(flag) if is_value && flag.starts_with('-') => {
                flag.push(if flag.contains('=') { ' ' } else { '=' });
                flag.push_str(word);
            }
            // k0s takes a join token as its argument.
            Some(last) if is_value && last == "controller" => words.push(format!("--token={word}")),
            _ => words.push(word.to_owned()),
        }
    }
    let is_secret = |word: &mut String| {
        let Some((name, _)) = word.split_once('=') else {
            return false;
        };
        let is_public = name.ends_with("-file") || name.starts_with("--secrets-encryption");
        !is_public && (name == "-t" || SECRET_WORDS.iter().any(|secret| word.contains(secret)))
    };
    let secret = words.extract_if(.., is_secret);
    let names = secret.filter_map(|flag| Some(flag.split_once('=')?.0.to_owned())).collect();
    (words, names)
}

/// What the distribution always gives its etcd.
fn usual_settings(server: &Server, name: &str, spec: &MemberSpec) -> Settings {
    let (tls, client_address, files) = match server.distribution {
        Distribution::K3s | Distribution::Rke2 => (
            "server/tls/etcd",
            "0.0.0.0",
            [("", "server-client", "server-ca"), ("peer-", "peer-server-client", "peer-ca")],
        ),
        Distribution::K0s => {
            ("pki/etcd", "127.0.0.1", [("", "server", "ca"), ("peer-", "peer", "ca")])
        }
    };
    let peer_url = match server.peer_address.or(spec.peer_address().parse().ok()) {
        Some(IpAddr::V6(address)) => format!("https://[{address}]:2380"),
        Some(address) => format!("https://{address}:2380"),
        None => format!("https://{}:2380", spec.peer_address()),
    };
    let mut settings = Settings::default();
    let mut set = |flag: &str, value: &str| settings.set(flag, value, server.distribution.name());
    set("name", name);
    set("data-dir", &server.data_dir());
    set("listen-client-urls", &format!("https://{client_address}:2379"));
    set("listen-peer-urls", &peer_url);
    set("initial-advertise-peer-urls", &peer_url);
    let dir = format!("{}/{tls}", server.home);
    for (side, own, ca) in files {
        set(&format!("{side}cert-file"), &format!("{dir}/{own}.crt"));
        set(&format!("{side}key-file"), &format!("{dir}/{own}.key"));
        set(&format!("{side}trusted-ca-file"), &format!("{dir}/{ca}.crt"));
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_and_options_decide_the_datastore() {
        use Datastore::{Etcd, External, Sqlite};
        use Distribution::{K0s, K3s, Rke2};
        for (distribution, lines, expected) in [
            (K3s, "has=server/db/etcd/member\nhas=server/db/state.db", Some(Etcd)),
            (K3s, "has=server/tls", Some(Etcd)),
            (K3s, "server=https://first:6443", Some(Etcd)),
            (K3s, "has=server/tls\nhas=server/db/state.db", Some(Sqlite)),
            (K3s, "has=server/tls\nexternal=true", Some(External)),
            (Rke2, "has=agent\nhas=server\ndisable-etcd=true", Some(External)),
            (Rke2, "has=agent", None),
            (K0s, "has=pki/etcd/ca.crt", Some(Etcd)),
            (K0s, "has=db/state.db", Some(Sqlite)),
        ] {
            let server = parse(distribution, &format!("command=x\nhome=/h\nconfig=/c\n{lines}"));
            assert_eq!(server.map(|server| server.datastore), expected, "{lines}");
        }
    }

    #[test]
    fn secrets_on_the_command_line_never_become_facts() {
        let (words, left_out) = split_off_secrets(
            "/bin/k3s server --token hush --secrets-encryption -d /srv --etcd-s3-secret-key=hush --token-file /t -t hush",
        );
        assert_eq!(words.join(" "), "/bin/k3s server --secrets-encryption -d=/srv --token-file=/t");
        assert_eq!(left_out, ["--token", "--etcd-s3-secret-key", "-t"]);
    }
}
