//! How to reach a host: reads and checks Ansible's connection variables.

use runbook_model::host::{Become, Connection, HostName, Passwords, Transport};
use runbook_model::secret::SecretText;

use crate::inventory::{Inventory, MEMBER_GROUP, unknown_host};
use crate::kubectl;
use crate::problem::{Errors, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::words::split;
use crate::text::printable;
use crate::value::{Layer, Secrecy};
use crate::var_reader::{VarReader, invalid_word};

/// The names of one setting. The first that is set counts, as in Ansible.
type Names = &'static [&'static str];

const TRANSPORT: Names = &["ansible_connection", "connection"];
/// The values of `ansible_connection` that make the address the name of a container.
const ENGINES: [&str; 5] = [
    "docker",
    "podman",
    "community.docker.docker",
    "community.docker.docker_api",
    "containers.podman.podman",
];
/// These may choose another engine or container than the one that would be used.
const ENGINE_OPTIONS: Names = &[
    "ansible_docker_extra_args",
    "ansible_docker_docker_host",
    "ansible_docker_host",
    "ansible_podman_extra_args",
    "ansible_podman_host",
];
const ADDRESS: Names = &["ansible_ssh_host", "ansible_host", "host"];
const PORT: Names = &["ansible_ssh_port", "ansible_port", "port"];
const USER: Names = &["ansible_ssh_user", "ansible_user", "user"];
const KEY_FILE: Names =
    &["ansible_ssh_private_key_file", "ansible_private_key_file", "private_key_file"];
const KEY: Names = &["ansible_ssh_private_key", "ansible_private_key"];
const PASSPHRASE: Names = &["ansible_ssh_private_key_passphrase", "ansible_private_key_passphrase"];
const PASSWORD: Names = &["ansible_ssh_password", "ansible_ssh_pass", "ansible_password"];
const SSH_PROGRAM: Names = &["ansible_ssh_executable"];
const SSH_ARGS: Names = &["ansible_ssh_args"];
const COMMON_ARGS: Names = &["ansible_ssh_common_args", "ssh_common_args"];
const EXTRA_ARGS: Names = &["ansible_ssh_extra_args"];
const PKCS11: Names = &["ansible_ssh_pkcs11_provider"];
const KEY_CHECKING: Names = &["ansible_ssh_host_key_checking", "ansible_host_key_checking"];
const TIMEOUT: Names = &["ansible_ssh_timeout", "ansible_timeout"];
const BECOME: Names = &["ansible_become", "become"];
const BECOME_METHOD: Names = &["ansible_become_method", "become_method"];
const BECOME_USER: Names = &["ansible_sudo_user", "ansible_become_user", "become_user"];
const BECOME_PROGRAM: Names = &["ansible_sudo_exe", "ansible_become_exe"];
const BECOME_FLAGS: Names = &["ansible_sudo_flags", "ansible_become_flags"];
const BECOME_PASSWORD: Names =
    &["ansible_sudo_pass", "ansible_become_pass", "ansible_become_password"];

#[rustfmt::skip]
const ALL: [Names; 21] = [
    TRANSPORT, ADDRESS, PORT, USER, KEY_FILE, KEY, PASSPHRASE, PASSWORD, SSH_PROGRAM, SSH_ARGS,
    COMMON_ARGS, EXTRA_ARGS, PKCS11, KEY_CHECKING, TIMEOUT, BECOME, BECOME_METHOD, BECOME_USER,
    BECOME_PROGRAM, BECOME_FLAGS, BECOME_PASSWORD,
];

/// Plain names that count only if they are set for the host itself: in a group, they usually
/// describe a service.
const HOST_ONLY: [&str; 3] = ["host", "port", "user"];

/// Ansible's names of all connection variables.
pub(crate) fn variables() -> impl Iterator<Item = &'static str> {
    let all = ALL.into_iter().flatten().copied();
    all.filter(|name| name.starts_with("ansible_")).chain(kubectl::variables())
}

/// Whether a connection variable holds a password or a key.
pub(crate) fn is_credential(name: &str) -> bool {
    [PASSWORD, PASSPHRASE, BECOME_PASSWORD, KEY, kubectl::LOGIN]
        .iter()
        .any(|names| names.contains(&name))
}

/// All names of the setting that has this one.
pub(crate) fn aliases(name: &str) -> impl Iterator<Item = &'static str> {
    let names = ALL.into_iter().find(|names| names.contains(&name));
    names.into_iter().flatten().copied().filter(|name| !HOST_ONLY.contains(name))
}

/// Connection options from the command line. They override the inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// `-c`.
    pub transport: Option<Transport>,
    /// `-u`.
    pub user: Option<String>,
    /// `--private-key`.
    pub private_key_file: Option<String>,
    /// `--ssh-common-args`.
    pub ssh_common_args: Option<Vec<String>>,
    /// `--ssh-extra-args`.
    pub ssh_extra_args: Option<Vec<String>>,
    /// `-T`, seconds.
    pub connect_timeout_s: Option<u32>,
    /// `-b`.
    pub r#become: bool,
    /// `--become-user`.
    pub become_user: Option<String>,
}

impl Overrides {
    /// Splits options for ssh into words. None if a quote isn't closed.
    pub fn split(text: &str) -> Option<Vec<String>> {
        let words = split(text, false).ok()?.words;
        Some(words.into_iter().map(|word| word.text).collect())
    }
}

/// Characters allowed in a host address: names, IPv4, IPv6 with a zone.
fn is_address_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '%' | '+')
}

/// Characters allowed in a user name; domain accounts contain `@` and `\`.
fn is_user_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | '@' | '+' | '$' | '\\')
}

impl Inventory {
    /// How to reach a host. The error lists every invalid connection variable.
    pub fn connection(&self, host: &HostName, overrides: &Overrides) -> Result<Connection, Errors> {
        let (connection, mut problems) =
            self.read_connection(host, overrides).ok_or_else(|| unknown_host(host))?;
        problems.retain(|problem| !problem.kind.is_warning());
        Errors::unless_empty(problems, connection)
    }

    /// The kind of a host's connection. [`Self::connection`] reports an invalid one.
    pub fn transport(&self, host: &HostName, overrides: &Overrides) -> Transport {
        let mut reader = ConnectionReader { vars: VarReader::new(self, host), secrets: Vec::new() };
        overrides.transport.or_else(|| reader.transport(TRANSPORT)).unwrap_or_default()
    }

    /// The connection as far as it can be read, with errors and warnings.
    pub(crate) fn read_connection(
        &self,
        host: &HostName,
        overrides: &Overrides,
    ) -> Option<(Connection, Vec<Problem>)> {
        let mut reader = ConnectionReader { vars: VarReader::new(self, host), secrets: Vec::new() };
        self.trace_secrets([host]);
        reader.vars.problems = self.file_problems(host).1;
        let connection = reader.read(overrides)?;
        Some((connection, reader.vars.problems))
    }

    /// A password that can't be read is no error: the host may not ask for it.
    pub fn passwords(&self, host: &HostName) -> Passwords {
        let mut vars = VarReader::new(self, host);
        let mut read = |names| Some(SecretText::new(vars.any_text(names)?.text));
        Passwords {
            login: read(PASSWORD),
            passphrase: read(PASSPHRASE),
            sudo: read(BECOME_PASSWORD),
            missing: vars
                .problems
                .first()
                .map(Problem::with_help)
                .or_else(|| self.closed_vault(host)),
        }
    }

    /// Warnings about passwords in plain text.
    pub fn connection_warnings(&self, host: &HostName) -> Vec<Problem> {
        let names = [PASSWORD, PASSPHRASE, BECOME_PASSWORD].concat();
        let plain = names.iter().filter_map(|name| {
            let var = self.var(host, name)?;
            let is_plain = var.unevaluated.is_none()
                && var.secrecy == Secrecy::Public
                && var.origin.layer != Layer::Extra
                && var.value.as_str().is_some_and(|text| !text.is_empty());
            let name = (*name).to_owned();
            is_plain.then(|| {
                Problem::new(ProblemKind::PlainPassword { name }, var.origin.location.clone())
            })
        });
        plain.collect()
    }
}

struct ConnectionReader<'a> {
    vars: VarReader<'a>,
    secrets: Vec<SecretText>,
}

impl ConnectionReader<'_> {
    fn read(&mut self, overrides: &Overrides) -> Option<Connection> {
        let transport = self.unless("-c", TRANSPORT, &overrides.transport, Self::transport);
        let transport = transport.unwrap_or_default();
        let address = self.address(transport)?;
        if transport == Transport::Kubectl {
            return Some(self.of_pod(address, overrides));
        }
        let port = self.vars.port(&self.names(PORT));
        let user = self.unless("-u", USER, &overrides.user, Self::user_name);
        let private_key_file =
            self.unless("--private-key", KEY_FILE, &overrides.private_key_file, Self::text);
        let ssh_args = self.ssh_args(overrides);
        let timeout = self.timeout();
        if let Some((_, var)) = VarReader::new(self.vars.inventory, self.vars.host).find(KEY) {
            let reason = "a key in a variable isn't supported; add it to your agent with `ssh-add`"
                .to_owned();
            self.vars.report(ProblemKind::Ignored { reason }, &var.origin.location);
        }
        Some(Connection {
            transport,
            address,
            is_container: overrides.transport.is_none() && self.names_container(),
            port,
            user,
            private_key_file,
            ssh_args,
            connect_timeout_s: overrides.connect_timeout_s.or(timeout),
            r#become: self.r#become(overrides),
            ssh_program: self
                .text(SSH_PROGRAM)
                .filter(|program| program != "ssh")
                .map(|program| self.vars.inventory.context.process.expand_home(&program)),
            kubectl: None,
            secrets: std::mem::take(&mut self.secrets),
        })
    }

    /// No program runs in a pod, so the settings of ssh and sudo don't apply.
    fn of_pod(&mut self, address: String, overrides: &Overrides) -> Connection {
        Connection {
            transport: Transport::Kubectl,
            address,
            connect_timeout_s: overrides.connect_timeout_s.or(self.timeout()),
            kubectl: Some(kubectl::read(&mut self.vars)),
            ..Connection::default()
        }
    }

    fn timeout(&mut self) -> Option<u32> {
        u32::try_from(self.vars.number(TIMEOUT, 1, 86_400)?).ok()
    }

    /// The names that count for this host.
    fn names(&self, names: Names) -> Vec<&'static str> {
        let counts = |name: &&str| {
            let var = || self.vars.inventory.var(self.vars.host, name);
            !HOST_ONLY.contains(name)
                || var()
                    .is_some_and(|var| matches!(var.origin.layer, Layer::Host | Layer::HostFile))
        };
        names.iter().copied().filter(counts).collect()
    }

    /// The value of a flag, or else of the variable. Says so if they differ, because Ansible would
    /// choose the variable.
    fn unless<T: Clone + PartialEq>(
        &mut self,
        flag: &'static str,
        names: Names,
        given: &Option<T>,
        read: fn(&mut Self, Names) -> Option<T>,
    ) -> Option<T> {
        if given.is_none() {
            return read(self, names);
        }
        // The variable isn't needed, so its errors don't count.
        let before = (self.vars.problems.len(), self.secrets.len());
        let found = self.vars.find(&self.names(names));
        let value = read(self, names);
        self.vars.problems.truncate(before.0);
        self.secrets.truncate(before.1);
        if let Some((name, var)) =
            found.filter(|(_, var)| value != *given && var.origin.layer != Layer::Config)
        {
            let name = name.to_owned();
            self.vars.report(ProblemKind::Overridden { name, flag }, &var.origin.location);
        }
        given.clone()
    }

    fn is_secret(&mut self, names: Names) -> bool {
        let found = self.vars.find(&self.names(names));
        found.is_some_and(|(_, var)| var.secrecy >= Secrecy::Password)
    }

    /// Remembers the texts that have to be hidden.
    fn keep_secret<'t>(&mut self, names: Names, texts: impl IntoIterator<Item = &'t String>) {
        if self.is_secret(names) {
            let is_flag =
                |text: &&String| text.len() <= 2 && text.starts_with('-') || text.is_empty();
            let texts = texts.into_iter().filter(|text| !is_flag(text));
            self.secrets.extend(texts.cloned().map(SecretText::new));
        }
    }

    fn text(&mut self, names: Names) -> Option<String> {
        let text = self.vars.text(names).map(|found| found.text);
        self.keep_secret(names, &text);
        text
    }

    fn words(&mut self, names: Names) -> Option<Vec<String>> {
        let words = self.vars.words(names);
        self.keep_secret(names, &words);
        Some(words)
    }

    fn user_name(&mut self, names: Names) -> Option<String> {
        let user = self.vars.word(&self.names(names), "as a user name", is_user_char);
        self.keep_secret(names, &user);
        user
    }

    /// Only members may: steps run on the container's host, which no one expects of another host.
    fn names_container(&self) -> bool {
        let inventory = self.vars.inventory;
        let host = self.vars.host;
        let found = VarReader::new(inventory, host).text(TRANSPORT);
        found.is_some_and(|found| ENGINES.contains(&found.text.as_str()))
            && inventory.hosts_of(MEMBER_GROUP).is_some_and(|members| members.contains(host))
    }

    fn transport(&mut self, names: Names) -> Option<Transport> {
        if self.names_container() {
            if let Some((name, var)) = self.vars.find(ENGINE_OPTIONS) {
                let kind = ProblemKind::Unsafe {
                    name: name.to_owned(),
                    purpose: "for a member's container",
                    reason: "only the control node's own engine is asked for the container in `ansible_host`; for another machine, use SSH and `etcd_container`",
                };
                self.vars.report(kind, &var.origin.location);
            }
            return Some(Transport::Local);
        }
        let transports = [
            ("ssh", Transport::Ssh),
            ("local", Transport::Local),
            ("kubectl", Transport::Kubectl),
            ("kubernetes.core.kubectl", Transport::Kubectl),
            ("smart", Transport::Ssh),
            ("ansible.builtin.ssh", Transport::Ssh),
            ("ansible.builtin.local", Transport::Local),
            ("paramiko", Transport::Ssh),
            ("paramiko_ssh", Transport::Ssh),
        ];
        self.vars.choice(names, &transports)
    }

    /// None if the host isn't in the inventory.
    fn address(&mut self, transport: Transport) -> Option<String> {
        let mut names = self.names(ADDRESS);
        let purpose = "as an address";
        if transport == Transport::Kubectl {
            names.insert(0, kubectl::POD);
        }
        let host = self.vars.host;
        let known_problems = self.vars.problems.len();
        let location = self.vars.inventory.location_of(host)?;
        if let Some((name, var)) =
            self.vars.find(&names).filter(|(_, var)| var.secrecy == Secrecy::Vault)
        {
            let name = name.to_owned();
            self.vars.report(ProblemKind::Revealed { name }, &var.origin.location);
        }
        if let Some(address) = self.vars.word(&names, purpose, is_address_char) {
            return Some(address);
        }
        if self.vars.problems.len() > known_problems {
            return Some("unknown".to_owned());
        }
        if let Some(reason) =
            invalid_word(host.as_str(), is_address_char).filter(|_| transport != Transport::Local)
        {
            let name = printable(host.as_str());
            self.vars.report(ProblemKind::Unsafe { name, purpose, reason }, location);
            return Some("unknown".to_owned());
        }
        Some(host.to_string())
    }

    /// In Ansible's order: for each option, ssh uses the first value.
    fn ssh_args(&mut self, overrides: &Overrides) -> Vec<String> {
        let mut all = self.words(SSH_ARGS).unwrap_or_default();
        if let Some(provider) = self.text(PKCS11) {
            all.extend(["-o".to_owned(), format!("PKCS11Provider={provider}")]);
        }
        if self.vars.boolean(KEY_CHECKING) == Some(false) {
            all.extend(["-o", "StrictHostKeyChecking=no"].map(str::to_owned));
        }
        let common =
            self.unless("--ssh-common-args", COMMON_ARGS, &overrides.ssh_common_args, Self::words);
        let extra =
            self.unless("--ssh-extra-args", EXTRA_ARGS, &overrides.ssh_extra_args, Self::words);
        all.extend([common, extra].into_iter().flatten().flatten());
        all
    }

    fn r#become(&mut self, overrides: &Overrides) -> Option<Become> {
        let is_on = |reader: &mut Self, names| reader.vars.boolean(names);
        if !self.unless("-b", BECOME, &overrides.r#become.then_some(true), is_on)? {
            return None;
        }
        // sudo is the only method. This reports others.
        self.vars.choice(BECOME_METHOD, &[("sudo", ()), ("ansible.builtin.sudo", ())]);
        let user =
            self.unless("--become-user", BECOME_USER, &overrides.become_user, Self::user_name);
        let program = self.vars.words(BECOME_PROGRAM);
        Some(Become {
            user: user.unwrap_or_else(|| "root".into()),
            flags: self.vars.words(BECOME_FLAGS),
            program: if program == ["sudo"] { Vec::new() } else { program },
        })
    }
}
