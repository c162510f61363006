//! What follows from a vault that can't be opened: its variables are unknown, not unset.

use runbook_model::host::HostName;

use crate::inventory::Inventory;
use crate::problem::Problem;
use crate::problem_kind::ProblemKind;
use crate::secret_flow::walk;
use crate::value::{Layer, VAULT_KEY, Var, marked};
use crate::vault::VaultError;

fn is_wrong_password(problem: &Problem) -> bool {
    matches!(*problem.kind, ProblemKind::Vault { error: VaultError::WrongPassword(_), .. })
}

impl Inventory {
    /// The host's vaults that can't be opened, and the errors in its files. A password that opens
    /// no vault at all is such an error if a whole file stays closed. A `!vault` value hides no other
    /// variable, so it only matters where it's used.
    pub(crate) fn file_problems(&self, host: &HostName) -> (Vec<Problem>, Vec<Problem>) {
        let layers = self.layers(host).into_iter();
        let problems = layers.filter_map(|layer| self.open(layer).err().cloned());
        let (closed, mut errors): (Vec<_>, Vec<_>) =
            problems.partition(|problem| matches!(*problem.kind, ProblemKind::Vault { .. }));
        let vaults = &self.context.vaults;
        if vaults.ids.is_empty() || vaults.has_opened_any() {
            return (closed, errors);
        }
        let wrong = closed.iter().cloned().chain(self.skipped_vaults()).find(is_wrong_password);
        match wrong.filter(|_| !self.opens_any_vault()) {
            Some(problem) => {
                errors.push(problem);
                (Vec::new(), errors)
            }
            None => (closed, errors),
        }
    }

    /// The encrypted files in an inventory's directory that were left out.
    fn skipped_vaults(&self) -> impl Iterator<Item = Problem> {
        self.warnings.iter().filter_map(|warning| match &*warning.kind {
            ProblemKind::Unused(kind) if matches!(**kind, ProblemKind::Vault { .. }) => {
                Some(Problem::new((**kind).clone(), warning.location.clone()))
            }
            _ => None,
        })
    }

    /// Tries the `!vault` values in a variable, until a password has opened something.
    fn try_values(&self, name: &str, var: &Var) {
        let Some(value) = &var.unevaluated else {
            return;
        };
        walk(name, value, &mut |_, part| {
            if let Some(text) =
                marked(part, VAULT_KEY).filter(|_| !self.context.vaults.has_opened_any())
            {
                drop(self.decrypt(text));
            }
        });
    }

    /// The password may be for the vault of another group.
    fn opens_any_vault(&self) -> bool {
        for (name, var) in self.all_vars().flatten() {
            self.try_values(name, var);
        }
        self.context.vaults.has_opened_any()
    }

    /// Says which of the host's vaults can't be opened, why, and what to do.
    pub fn closed_vault(&self, host: &HostName) -> Option<String> {
        self.file_problems(host).0.first().map(Problem::with_help)
    }

    /// A file that can't be read, and that could give the variable another value than
    /// [`Inventory::value`] finds: it would override the variable, or what its template uses.
    pub(crate) fn hidden_by(&self, host: &HostName, name: &str) -> Option<Problem> {
        let var = self.var(host, name);
        if var.is_some_and(|var| var.unevaluated.is_some()) {
            let read = self.variables_read(host, name);
            return read.iter().find_map(|(host, name)| self.overriding_vault(host, name));
        }
        self.overriding_vault(host, name)
    }

    fn overriding_vault(&self, host: &HostName, name: &str) -> Option<Problem> {
        for layer in self.layers(host).into_iter().rev() {
            match self.open(layer).map(|vars| vars.get(name)) {
                Err(problem) => return Some(problem.clone()),
                Ok(Some(var)) if matches!(var.origin.layer, Layer::Extra | Layer::HostFile) => {
                    return None;
                }
                Ok(Some(_)) => break,
                Ok(None) => {}
            }
        }
        self.skipped_vaults().next()
    }
}
