//! What a member's host has to try for an inspection.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::redaction::is_public;
use runbook_etcd::{CONFIG_FILE, FlagClass, Settings};

use super::{Answer, Subject};
use crate::endpoint_url::EndpointUrl;
use crate::facts::{Connect, Endpoint, Launcher};
use crate::guard::{listed_member, peers};
use crate::host::HostName;
use crate::installation::{Installation, Runtime, is_literal};
use crate::peer_tls::PEER_FILES;
use crate::view::View;

/// Its parent changes at each reload of systemd, which may bring changes of units that etcd requires.
const RUNTIME_UNITS: &str = "/run/systemd/system";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestRequest {
    /// The member's process. None if it is down: only its next start is tested then.
    pub pid: Option<u32>,
    /// Whether it is in a container, where only the mounted part of a host's path concerns it.
    pub is_confined: bool,
    /// Whom the next start runs as. None if that is the user of the process.
    pub next_user: Option<String>,
    pub unit: String,
    pub endpoints: Vec<Endpoint>,
    pub certificates: Vec<String>,
    pub tests: Vec<HostTest>,
    /// Whether tests are repeated even if they have passed with the same inputs.
    pub ignores_cache: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestAnswers {
    pub endpoints: BTreeMap<String, Connect>,
    pub certificates: BTreeMap<String, String>,
    pub tests: BTreeMap<Subject, Answer>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostTest {
    pub subject: Subject,
    pub test: Test,
    /// The files that its result depends on. Empty if the test is never skipped.
    pub inputs: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Test {
    /// As the user of the process.
    Files(MemberFiles),
    /// As the user of the next start.
    StartFiles(MemberFiles),
    /// As that user: the directories above the data, the highest first.
    Parents(Vec<String>),
    Unit,
    Program {
        path: String,
        flags: Vec<String>,
    },
    Keys {
        /// Certificates, each with its key. A CA has an empty path for its key.
        pairs: Vec<[String; 2]>,
        /// The etcd that has to load them. None for the one that runs.
        program: Option<String>,
        /// The files that may set `GODEBUG`, which changes what etcd accepts.
        definition: Vec<String>,
    },
    Handshake {
        peer: HostName,
        /// A process keeps the CA that it has loaded, so a result only holds for that process.
        peer_pid: Option<u32>,
        endpoint: Endpoint,
        pair: [String; 2],
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberFiles {
    pub data_dir: Option<String>,
    pub wal_dir: Option<String>,
    pub readable: Vec<String>,
}

pub(super) struct DialedPeer<'a> {
    pub host: &'a HostName,
    pub url: EndpointUrl,
    pid: Option<u32>,
}

impl MemberFiles {
    fn with_data(data_dir: Option<&str>, settings: &Settings) -> Self {
        Self {
            data_dir: absolute(data_dir),
            wal_dir: absolute(settings.get("wal-dir")),
            readable: Vec::new(),
        }
    }
}

fn absolute(path: Option<&str>) -> Option<String> {
    path.filter(|path| path.starts_with('/') && is_literal(path)).map(str::to_owned)
}

/// etcd ignores the files of a side that has no `https` URL.
fn tls_file(settings: &Settings, flag: &str) -> Option<String> {
    let urls = if flag.starts_with("peer-") { "listen-peer-urls" } else { "listen-client-urls" };
    absolute(settings.get(flag)).filter(|_| settings.list(urls).any(|url| url.starts_with("https")))
}

fn key_pair(settings: &Settings, prefix: &str) -> Option<[String; 2]> {
    let file = |kind| tls_file(settings, &format!("{prefix}{kind}-file"));
    Some([file("cert")?, file("key")?])
}

fn key_pairs(settings: &Settings) -> Vec<[String; 2]> {
    ["", "peer-", "peer-client-"].iter().filter_map(|prefix| key_pair(settings, prefix)).collect()
}

/// The key pairs, and then the CAs, each with an empty path for its key.
fn tls_files(settings: &Settings) -> Vec<[String; 2]> {
    let mut pairs = key_pairs(settings);
    let authorities = ["trusted-ca-file", "peer-trusted-ca-file"].iter();
    pairs.extend(authorities.filter_map(|flag| Some([tls_file(settings, flag)?, String::new()])));
    pairs.dedup();
    pairs
}

impl<'a> Installation<'a> {
    /// A pod or a container starts with the settings that it runs with.
    pub(super) fn inspected_settings(&self) -> Cow<'a, Settings> {
        let next = self.start_settings();
        let is_unknown = next.is_empty() && self.unit_program().is_none();
        match self.running_settings() {
            Some(running) if is_unknown || self.is_confined() => Cow::Borrowed(running),
            Some(_) | None => next,
        }
    }

    fn is_confined(&self) -> bool {
        !matches!(self.runtime, Runtime::Unit | Runtime::Process)
    }

    pub(super) fn is_started_by_unit(&self) -> bool {
        let unit = Launcher::Unit(self.spec.unit.clone());
        self.runtime == Runtime::Unit && self.process.is_none_or(|etcd| etcd.launcher == unit)
    }

    /// The certificate for clients, if it is another file after the next start. Every new connection
    /// tests the current one.
    pub(super) fn next_server_certificate(&self) -> Option<String> {
        let current = self.running_settings()?.get("cert-file");
        tls_file(&self.inspected_settings(), "cert-file")
            .filter(|next| Some(next.as_str()) != current)
    }

    /// The files that say how the next start goes.
    fn definition(&self) -> Vec<String> {
        match self.next_start() {
            _ if self.is_confined() => Vec::new(),
            Some(next) => [&next.launch_files[..], &next.files].concat(),
            None => vec![self.spec.config.clone()],
        }
    }

    fn serving_tests(&self) -> Vec<HostTest> {
        let Some((process, settings)) = self.process.zip(self.running_settings()) else {
            return Vec::new();
        };
        let credentials =
            MemberFiles { readable: key_pairs(settings).concat(), ..MemberFiles::default() };
        [
            (Subject::Data, MemberFiles::with_data(process.data_dir.as_deref(), settings)),
            (Subject::Credentials, credentials),
        ]
        .into_iter()
        .filter(|(_, files)| *files != MemberFiles::default())
        .map(|(subject, files)| HostTest {
            subject,
            inputs: files.readable.clone(),
            test: Test::Files(files),
        })
        .collect()
    }

    fn start_tests(&self, peers: &[DialedPeer<'_>]) -> Vec<HostTest> {
        let next = self.inspected_settings();
        let definition = self.definition();
        let mut tests = Vec::new();
        let mut add = |subject, test, files: &[String]| {
            tests.push(HostTest { subject, test, inputs: [files, &definition].concat() });
        };
        let pairs = tls_files(&next);
        let mut readable = pairs.concat();
        readable.retain(|path| !path.is_empty());
        let program = self.unit_program().filter(|_| self.is_started_by_unit());
        if !pairs.is_empty() {
            let program = program.map(str::to_owned);
            let inputs = [&readable, program.as_slice()].concat();
            let definition = definition.clone();
            add(Subject::Keys, Test::Keys { pairs, program, definition }, &inputs);
        }
        if let Some(path) = program {
            let flags = testable_flags(&next);
            add(
                Subject::Program,
                Test::Program { path: path.to_owned(), flags },
                &[path.to_owned()],
            );
        }
        if let Some(pair) = key_pair(&next, "peer-client-").or_else(|| key_pair(&next, "peer-")) {
            for peer in peers.iter().filter(|peer| peer.url.scheme.as_deref() == Some("https")) {
                let test = Test::Handshake {
                    peer: peer.host.clone(),
                    peer_pid: peer.pid,
                    endpoint: (&peer.url).into(),
                    pair: pair.clone(),
                };
                add(Subject::HandshakeWith(peer.host.clone()), test, &pair);
            }
        }
        if !self.is_confined() {
            readable.extend(absolute(next.get(CONFIG_FILE)));
            tests.push(HostTest {
                subject: Subject::StartFiles,
                test: Test::StartFiles(MemberFiles {
                    readable,
                    ..MemberFiles::with_data(self.process.and(next.get("data-dir")), &next)
                }),
                // It depends on the host's accounts, and on every file in the data directory.
                inputs: Vec::new(),
            });
        }
        tests.extend(self.service().filter(|_| self.is_started_by_unit()).map(|service| {
            HostTest {
                subject: Subject::Unit,
                test: Test::Unit,
                inputs: [
                    &service.sources[..],
                    &service.unloaded_files,
                    &[RUNTIME_UNITS.to_owned()],
                ]
                .concat(),
            }
        }));
        tests
    }
}

/// etcd parses its flags before it prints its version. A configuration file has other types. An
/// unknown flag's value may be a secret, so it is replaced with one that every type takes.
fn testable_flags(settings: &Settings) -> Vec<String> {
    let all = settings
        .iter()
        .filter(|(flag, _)| *flag != "version" && settings.get(CONFIG_FILE).is_none());
    all.filter_map(|(flag, setting)| {
        let value = setting.value.as_str();
        if FlagClass::of(flag) == FlagClass::Unknown {
            return Some(format!("--{flag}=0"));
        }
        (!value.is_empty() && is_literal(value) && is_public(flag, value))
            .then(|| format!("--{flag}={value}"))
    })
    .collect()
}

impl From<&EndpointUrl> for Endpoint {
    fn from(url: &EndpointUrl) -> Self {
        Self { address: url.host.clone(), port: url.port }
    }
}

/// The URL at which the others dial a running member.
pub fn dialed_url(view: &View, host: &HostName) -> Option<EndpointUrl> {
    let settings = view.installation_on_host(host)?.running_settings()?;
    let listed = listed_member(host, view).and_then(|member| member.peer_urls.first());
    EndpointUrl::parse(
        listed.map(String::as_str).or(settings.list("initial-advertise-peer-urls").next())?,
    )
}

/// The running members among `hosts` that this host can dial as its member does. After a move, the
/// old address may be someone else's.
pub(super) fn dialed_peers<'a>(
    view: &'a View,
    host: &HostName,
    hosts: &'a [HostName],
) -> Vec<DialedPeer<'a>> {
    let is_cluster_of_its_own = |peer| {
        let status = view.cluster.status(peer);
        status.is_some_and(|status| view.cluster.has_twin(status))
    };
    let own = view.specs.get(host).into_iter();
    own.flat_map(|spec| peers(spec, hosts, &view.specs))
        .filter(|(peer, _)| !is_cluster_of_its_own(peer))
        .filter(|(peer, _)| view.specs[*peer].former_addresses.is_empty())
        .filter_map(|(peer, _)| {
            Some(DialedPeer {
                host: peer,
                url: dialed_url(view, peer)?,
                pid: view.installation_on_host(peer)?.process.map(|process| process.pid),
            })
        })
        .collect()
}

/// The tests of a member that is down. None unless a unit starts it as a known user.
pub fn start_test_request(view: &View, host: &HostName) -> Option<TestRequest> {
    let installation = Installation { process: None, ..view.installation_on_host(host)? };
    let next = installation
        .next_start()
        .filter(|_| installation.runtime == Runtime::Unit && !installation.has_dynamic_user())?;
    Some(TestRequest {
        next_user: Some(next.user.clone()),
        unit: installation.spec.unit.clone(),
        tests: installation.start_tests(&[]),
        ..TestRequest::default()
    })
}

/// The tests of a member that has never run on its host. Only a member that `is_configured` has the
/// files that it will start with. Another tool's unit may still create those right before the start.
pub fn first_start_request(
    view: &View,
    host: &HostName,
    is_configured: bool,
) -> Option<TestRequest> {
    let mut request = start_test_request(view, host)?;
    let spec = view.specs.get(host)?;
    if !spec.settings_files.is_empty() {
        // A run only changes single settings in another tool's files, so the flags stay.
        request.tests.retain(|test| test.subject == Subject::Program);
    } else if !is_configured {
        request.tests.clear();
    }
    let parents = |dir: &String| -> Vec<String> {
        dir.match_indices('/').skip(1).map(|(at, _)| dir[..at].to_owned()).collect()
    };
    request.tests.push(HostTest {
        subject: Subject::Data,
        test: Test::Parents(spec.data_dirs().iter().flat_map(parents).collect()),
        inputs: Vec::new(),
    });
    Some(request)
}

/// The tests of one member in an inspection of `hosts`. None if its process wasn't seen.
pub fn test_request(view: &View, host: &HostName, hosts: &[HostName]) -> Option<TestRequest> {
    let installation = view.installation_on_host(host)?;
    let peers = dialed_peers(view, host, hosts);
    let next = installation.inspected_settings();
    let of_peers = PEER_FILES.iter().filter_map(|flag| tls_file(&next, flag));
    let mut certificates: BTreeSet<_> =
        of_peers.chain(installation.next_server_certificate()).collect();
    certificates.retain(|path| !installation.facts.certificates.contains_key(path));
    let has_named_user = installation.is_started_by_unit() && !installation.has_dynamic_user();
    Some(TestRequest {
        pid: Some(installation.process?.pid),
        ignores_cache: false,
        unit: installation.spec.unit.clone(),
        is_confined: installation.is_confined(),
        next_user: installation
            .next_start()
            .filter(|_| has_named_user)
            .map(|next| next.user.clone()),
        endpoints: peers.iter().map(|peer| (&peer.url).into()).collect(),
        certificates: certificates.into_iter().collect(),
        tests: [installation.serving_tests(), installation.start_tests(&peers)].concat(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(flags: &str) -> Settings {
        Settings::from_flags(flags.split(' '), "test")
    }

    #[test]
    fn only_a_side_with_tls_needs_its_files() {
        let both = settings(
            "--cert-file=/c --key-file=/k --peer-cert-file=/pc --peer-key-file=/pk --listen-peer-urls=https://a:1",
        );
        assert_eq!(key_pairs(&both), [["/pc", "/pk"]]);
    }

    #[test]
    fn no_secret_and_no_variable_becomes_a_flag() {
        let flags =
            "--name=a --data-dir=$DATA --discovery-password=x --discovery=https://u:p@h --own=x";
        assert_eq!(testable_flags(&settings(flags)), ["--name=a", "--own=0"]);
        assert!(testable_flags(&settings("--name=a --config-file=/f")).is_empty());
    }
}
