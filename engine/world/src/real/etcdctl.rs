//! Supplies the credentials for `member.etcdctl`, and explains a command's failure to reach etcd.

use runbook_model::action::{Action, Outcome};
use runbook_model::facts::{HostFacts, ProbeRequest};
use runbook_model::host::HostName;
use runbook_model::program::ProgramEnd;
use runbook_model::program::etcdctl::{Login, advice, endpoint};
use runbook_model::secret::{KnownSecrets, SecretText};
use secrecy::ExposeSecret as _;

use super::world::RealWorld;

impl RealWorld {
    /// None without a password. The members' probes report a password file that can't be read.
    fn etcd_login(&self, host: &HostName) -> Option<Login> {
        let user = self.members.user(self.specs.get(host)?).ok()??;
        Some(Login {
            password: SecretText::new(user.password.expose_secret().to_owned()),
            user: user.name,
        })
    }

    /// Most probes run no command of the runbook, and needn't read the password file.
    pub(super) fn login_for(&self, host: &HostName, request: &ProbeRequest) -> Option<Login> {
        if request.programs.is_empty() {
            return None;
        }
        self.etcd_login(host)
    }

    pub(super) fn add_etcd_login(&self, host: &HostName, actions: &mut [Action]) {
        if let Some(login) = self.etcd_login(host) {
            for action in actions {
                login.add_to(action);
            }
        }
    }

    pub(super) fn advise_on_etcdctl(
        &self,
        host: &HostName,
        actions: &[Action],
        outcomes: &mut [Outcome],
    ) {
        for pair in actions.iter().zip(outcomes) {
            if let (Action::Shell { script, env, .. }, Outcome::Failed { reason, output, .. }) =
                pair
                && !host.is_here()
                && let Some(advice) = advice(script, env, output, self.etcd_login(host).is_some())
            {
                *reason = format!("{reason}; {advice}");
            }
        }
    }
}

/// Adds advice to the errors of a probe's commands. It also keeps the password out of what they have
/// printed, because that goes into plans and journals.
pub(super) fn finish_programs(facts: &mut HostFacts, login: Option<&Login>) {
    for (program, end) in &mut facts.programs {
        let given = login.filter(|_| endpoint(&program.env).is_some());
        let password = given.map(|login| login.password.expose().to_owned());
        let secrets = KnownSecrets::new(password.into_iter().collect());
        match end {
            ProgramEnd::Succeeded { output } => {
                // With a mask in it, the output would be another value.
                if secrets.are_in(&String::from_utf8_lossy(output)) {
                    *end = ProgramEnd::PrintedPassword;
                }
            }
            ProgramEnd::Failed { error, .. } => {
                let advice = advice(&program.script, &program.env, error, login.is_some());
                *error = secrets.mask(std::mem::take(error));
                if let Some(advice) = advice {
                    *error = format!("{error}; {advice}");
                }
            }
            ProgramEnd::PrintedPassword | ProgramEnd::TimedOut => {}
        }
    }
}
