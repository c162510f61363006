//! The passwords for logging in, for sudo and for etcd. Flags come first, then the inventory, then
//! Ansible's settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use runbook_inventory::{Inventory, StdFiles};
use runbook_model::host::{Connection, HostName, MemberSpec, Passwords, Transport};
use runbook_model::secret::SecretText;
use runbook_report::text::escape;
use runbook_world::etcd::EtcdUser;

use crate::context::threads::lock;
use crate::context::{Context, Failure};
use crate::inputs::request::ConnectionOptions;

/// Where one kind of password may come from, besides the inventory.
struct Sources<'a> {
    prompt: &'static str,
    is_asked_for: bool,
    /// For those who ask for a prompt, but have no terminal.
    help: &'static str,
    file: Option<&'a Path>,
    ask_setting: &'static str,
    file_setting: &'static str,
}

/// Those of the password for logging in, and of the one for sudo.
fn sources(options: &ConnectionOptions) -> (Sources<'_>, Sources<'_>) {
    let login = Sources {
        prompt: "SSH password: ",
        is_asked_for: options.ask_pass,
        help: "use `--connection-password-file FILE` instead of -k",
        file: options.connection_password_file.as_deref(),
        ask_setting: "ask_pass",
        file_setting: "connection_password_file",
    };
    let sudo = Sources {
        prompt: "sudo password: ",
        is_asked_for: options.ask_become_pass,
        help: "use `--become-password-file FILE` instead of -K",
        file: options.become_password_file.as_deref(),
        ask_setting: "become_ask_pass",
        file_setting: "become_password_file",
    };
    (login, sudo)
}

/// Gets the passwords that the command line names. They are remembered for all clusters.
pub fn ask_in_advance(options: &ConnectionOptions, context: &Context) -> Result<(), Failure> {
    let (login, sudo) = sources(options);
    login.given(context)?;
    sudo.given(context).map(drop)
}

pub fn passwords(
    connections: &BTreeMap<HostName, Connection>,
    inventory: &Inventory,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<BTreeMap<HostName, Passwords>, Failure> {
    let (login, sudo) = sources(options);
    let given = (login.given(context)?, sudo.given(context)?);
    let of_host = |(host, connection): (&HostName, &Connection)| {
        let mut own = inventory.passwords(host);
        own.login = given.0.clone().or(own.login);
        own.sudo = given.1.clone().or(own.sudo);
        if own.login.is_none() && connection.transport == Transport::Ssh {
            own.login = login.configured(inventory, &mut own.missing, context);
        }
        if own.sudo.is_none() && connection.r#become.is_some() {
            own.sudo = sudo.configured(inventory, &mut own.missing, context);
        }
        (host.clone(), own)
    };
    Ok(connections.iter().map(of_host).collect())
}

impl Sources<'_> {
    fn given(&self, context: &Context) -> Result<Option<SecretText>, Failure> {
        if self.is_asked_for {
            return context.common_password(self.prompt, self.help).map(Some);
        }
        let password = self.file.map(|file| read_once(file, context)).transpose();
        password.map_err(|why| Failure::input(why, None))
    }

    /// The host may not ask for it, so a problem only goes into `missing`.
    fn configured(
        &self,
        inventory: &Inventory,
        missing: &mut Option<String>,
        context: &Context,
    ) -> Option<SecretText> {
        let ansible = inventory.context();
        if ansible.config.is_on(self.ask_setting) {
            return context
                .secrets()?
                .ask(self.prompt)
                .filter(|answer| !answer.expose().is_empty());
        }
        let file = ansible.config.path(self.file_setting, &ansible.process)?;
        read_once(&file, context).map_err(|why| *missing = Some(why)).ok()
    }
}

#[derive(Default)]
struct PasswordFiles(Mutex<BTreeMap<PathBuf, Result<SecretText, String>>>);

/// The file may be a pipe, or a program that asks for something.
fn read_once(file: &Path, context: &Context) -> Result<SecretText, String> {
    let read = || match StdFiles::default().read_login_password(file) {
        Ok(password) => Ok(SecretText::new(password)),
        Err(error) => Err(format!("there is no password in `{}`: {error}", file.display())),
    };
    lock(&context.shared::<PasswordFiles>().0).entry(file.to_owned()).or_insert_with(read).clone()
}

/// The etcd user to log in as: the one in ETCDCTL_USER, or the inventory's. None if the inventory
/// has no user, or a file with the password.
pub fn etcd_user(
    members: &BTreeMap<HostName, MemberSpec>,
    may_ask: bool,
    context: &Context,
) -> Result<Option<EtcdUser>, Failure> {
    let of_inventory = members
        .values()
        .find_map(|spec| Some((spec.username.as_ref()?, spec.password_file.is_some())));
    let of_environment = context.environment.etcd_user.as_ref().map(|name| (name, false));
    let Some((name, has_file)) = of_environment.or(of_inventory) else {
        return Ok(None);
    };
    let password = match &context.environment.etcd_password {
        Some(password) => password.clone(),
        None if has_file || !may_ask => return Ok(None),
        None => context
            .cluster_password(
                &format!("password of the etcd user {}", escape(name)),
                "set `etcd_password_file` in the inventory, or ETCDCTL_PASSWORD",
            )?
            .expose()
            .into(),
    };
    Ok(Some(EtcdUser { name: name.clone(), password }))
}
