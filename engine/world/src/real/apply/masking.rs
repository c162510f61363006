//! Keeps every secret that this process knows out of what programs print. A program may print one
//! that it wasn't given, for instance from a file that an earlier step wrote. The password in a URL is
//! recognized by its form.

use std::sync::PoisonError;

use runbook_host::text::escape_line;
use runbook_model::action::Outcome;
use runbook_model::program_values::ProgramReport;
use runbook_model::secret::{KnownSecrets, SecretText};
use runbook_run::world::Progress;
use runbook_text::url;
use secrecy::ExposeSecret as _;

use crate::real::world::RealWorld;

/// The lines of all secrets, as they are and as output shows them.
pub(crate) struct Mask(pub(crate) KnownSecrets);

impl RealWorld {
    /// Adds secrets to the passwords of hosts and members, which are always masked.
    pub fn hide(&self, secrets: Vec<SecretText>) {
        self.state.hidden.lock().unwrap_or_else(PoisonError::into_inner).extend(secrets);
    }

    /// A value is never masked, because programs use it. If it contains a secret, it is one itself.
    pub(crate) fn mask_report(&self, mut report: ProgramReport) -> ProgramReport {
        if let Some(value) = &report.value {
            let text = value.expose();
            report.is_secret |= self.mask().0.are_in(text) || url::has_password(text);
            if report.is_secret {
                self.hide(vec![value.clone()]);
            }
        }
        self.mask().apply(&mut report.output);
        report
    }

    pub(crate) fn mask(&self) -> Mask {
        let hidden = self.state.hidden.lock().unwrap_or_else(PoisonError::into_inner);
        let passwords = self
            .state
            .settings
            .passwords
            .values()
            .flat_map(|host| [&host.login, &host.passphrase, &host.sudo]);
        let of_vaults =
            self.state.settings.connections.values().flat_map(|connection| &connection.secrets);
        let user = self.specs.values().find_map(|spec| self.members.user(spec).ok()?);
        let secrets =
            hidden.iter().chain(passwords.flatten()).chain(of_vaults).map(SecretText::expose);
        let secrets = secrets.chain(user.iter().map(|user| user.password.expose_secret()));
        let lines = secrets.flat_map(str::lines).filter(|line| !line.trim().is_empty());
        let lines = lines.flat_map(|line| [line.to_owned(), escape_line(line.as_bytes())]);
        Mask(KnownSecrets::new(lines.collect()))
    }
}

impl Mask {
    fn apply(&self, text: &mut String) {
        *text = url::mask_passwords(&self.0.mask(std::mem::take(text)));
    }

    pub(crate) fn progress(&self, mut progress: Progress) -> Progress {
        if let Progress::Line(line) = &mut progress {
            self.apply(line);
        }
        progress
    }

    pub(crate) fn outcomes(&self, mut outcomes: Vec<Outcome>) -> Vec<Outcome> {
        for outcome in &mut outcomes {
            if let Outcome::Failed { output, .. } = outcome {
                self.apply(output);
            }
        }
        outcomes
    }
}
