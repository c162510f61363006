//! The passwords for logging in and for sudo. Flags come first, then the inventory, then Ansible's
//! settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use runbook_inventory::{Inventory, StdFiles};
use runbook_model::host::{Connection, HostName, Passwords, Transport};
use runbook_model::secret::SecretText;
use secrecy::ExposeSecret as _;

use crate::args::ConnectionArgs;
use crate::environment::Environment;
use crate::failure::Failure;
use crate::operator::{ask_secret, try_ask_secret};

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
fn sources(args: &ConnectionArgs) -> (Sources<'_>, Sources<'_>) {
    let login = Sources {
        prompt: "SSH password: ",
        is_asked_for: args.ask_pass,
        help: "use `--connection-password-file FILE` instead of -k",
        file: args.connection_password_file.as_deref(),
        ask_setting: "ask_pass",
        file_setting: "connection_password_file",
    };
    let sudo = Sources {
        prompt: "sudo password: ",
        is_asked_for: args.ask_become_pass,
        help: "use `--become-password-file FILE` instead of -K",
        file: args.become_password_file.as_deref(),
        ask_setting: "become_ask_pass",
        file_setting: "become_password_file",
    };
    (login, sudo)
}

/// Gets the passwords that the command line names. They are remembered for all clusters.
pub fn ask_in_advance(args: &ConnectionArgs, environment: &Environment) -> Result<(), Failure> {
    let (login, sudo) = sources(args);
    login.given(environment)?;
    sudo.given(environment).map(drop)
}

pub fn passwords(
    connections: &BTreeMap<HostName, Connection>,
    inventory: &Inventory,
    args: &ConnectionArgs,
    environment: &Environment,
) -> Result<BTreeMap<HostName, Passwords>, Failure> {
    let (login, sudo) = sources(args);
    let given = (login.given(environment)?, sudo.given(environment)?);
    let of_host = |(host, connection): (&HostName, &Connection)| {
        let mut own = inventory.passwords(host);
        own.login = given.0.clone().or(own.login);
        own.sudo = given.1.clone().or(own.sudo);
        if own.login.is_none() && connection.transport == Transport::Ssh {
            own.login = login.configured(inventory, &mut own.missing);
        }
        if own.sudo.is_none() && connection.r#become.is_some() {
            own.sudo = sudo.configured(inventory, &mut own.missing);
        }
        (host.clone(), own)
    };
    Ok(connections.iter().map(of_host).collect())
}

impl Sources<'_> {
    fn given(&self, environment: &Environment) -> Result<Option<SecretText>, Failure> {
        if self.is_asked_for {
            let answer = ask_secret(self.prompt, self.help, environment)?;
            return Ok(Some(SecretText::new(answer.expose_secret().to_owned())));
        }
        let password = self.file.map(read_once).transpose();
        password.map_err(|why| Failure::input(why, None))
    }

    /// The host may not ask for it, so a problem only goes into `missing`.
    fn configured(
        &self,
        inventory: &Inventory,
        missing: &mut Option<String>,
    ) -> Option<SecretText> {
        let context = inventory.context();
        if context.config.is_on(self.ask_setting) {
            return try_ask_secret(self.prompt).filter(|answer| !answer.expose().is_empty());
        }
        let file = context.config.path(self.file_setting, &context.process)?;
        read_once(&file).map_err(|why| *missing = Some(why)).ok()
    }
}

/// The file may be a pipe, or a program that asks for something.
fn read_once(file: &Path) -> Result<SecretText, String> {
    static KNOWN: Mutex<BTreeMap<PathBuf, Result<SecretText, String>>> =
        Mutex::new(BTreeMap::new());
    let read = || match StdFiles::default().read_password(file, &[]) {
        Ok(bytes) => Ok(SecretText::new(
            String::from_utf8_lossy(&bytes).into_owned(),
        )),
        Err(error) => Err(format!(
            "there is no password in `{}`: {error}",
            file.display()
        )),
    };
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.entry(file.to_owned()).or_insert_with(read).clone()
}
