//! The values of `secret` parameters, and how they get back into a plan that was stored.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use runbook_dsl::catalogue::Type;
use runbook_inventory::Inventory;
use runbook_model::action::{Action, FileContent};
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::secret::{SecretFile, SecretText, SecretUse};
use serde_json::Value as Json;

use crate::template;
use crate::value::{Value, read_value};

/// scrypt's work factor: 32 MiB for each guess.
const LOG_COST: u8 = 15;

#[derive(Clone)]
pub(crate) struct Secret {
    /// The parameter.
    pub(crate) name: String,
    pub(crate) text: SecretText,
    /// Computed once for all hosts.
    fingerprint: Arc<OnceLock<String>>,
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.text) == (&other.name, &other.text)
    }
}

impl Secret {
    pub(crate) fn new(name: &str, text: &str) -> Self {
        Self {
            name: name.to_owned(),
            text: SecretText::new(text.to_owned()),
            fingerprint: Arc::default(),
        }
    }

    /// What a plan says about it. The salt is the same in all plans of a cluster: otherwise each
    /// plan would give away 16 more bits.
    pub(crate) fn describe(&self, cluster: &str) -> SecretUse {
        let fingerprint = self.fingerprint.get_or_init(|| {
            let salt = format!("runbook\0{cluster}\0{}", self.name);
            let cost = scrypt::Params::new(LOG_COST, 8, 1).unwrap_or_default();
            let mut hash = [0; 2];
            // INVARIANT: it fails only if the output is empty or huge.
            let _ = scrypt::scrypt(
                self.text.expose().as_bytes(),
                salt.as_bytes(),
                &cost,
                &mut hash,
            );
            hex::encode(hash)
        });
        SecretUse {
            parameter: self.name.clone(),
            fingerprint: fingerprint.clone(),
        }
    }
}

#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum SecretError {
    #[error("the run needs the secret `{0}`, which is never stored")]
    #[diagnostic(help("pass it again: -e @FILE, or -e {0}=SECRET"))]
    Missing(String),
    #[error("the run needs the secret `{name}`, which is never stored")]
    #[diagnostic(help("it may be in a vault: {vault}"))]
    InVault { name: String, vault: String },
    #[error(transparent)]
    #[diagnostic(transparent)]
    Inventory(runbook_inventory::Problem),
    #[error("the secret `{0}` isn't the one that the run was planned with")]
    #[diagnostic(help(
        "pass the same value; to use another one, roll this run back and start a new one"
    ))]
    Different(String),
    #[error("{0}")]
    Template(String),
}

/// Renders the secret files of a stored plan again, from its item `first` on. Secrets come from
/// `arguments`, or else from the inventory.
///
/// # Errors
/// A secret is missing, or isn't the planned one.
pub fn supply_secrets(
    plan: &mut Plan,
    first: usize,
    arguments: &BTreeMap<String, Json>,
    inventory: &Inventory,
) -> Result<(), SecretError> {
    let mut source = SecretSource {
        cluster: &plan.cluster,
        arguments,
        inventory,
        known: Vec::new(),
    };
    for item in plan.items.iter_mut().skip(first) {
        let PlanItem::Step(step) = item else { continue };
        for work in &mut step.work {
            for planned in &mut work.actions {
                if let Action::WriteFile {
                    path,
                    content: FileContent::Secret(file),
                    ..
                } = &mut planned.action
                {
                    file.text = Some(source.render(path, file, &work.host)?);
                }
            }
        }
    }
    Ok(())
}

struct SecretSource<'a> {
    cluster: &'a str,
    arguments: &'a BTreeMap<String, Json>,
    inventory: &'a Inventory,
    /// Those that already have their fingerprints.
    known: Vec<Secret>,
}

impl SecretSource<'_> {
    fn render(
        &mut self,
        path: &str,
        file: &SecretFile,
        host: &HostName,
    ) -> Result<SecretText, SecretError> {
        let mut secrets = BTreeMap::new();
        for (name, planned) in &file.secrets {
            let parameter = &planned.parameter;
            let secret = self.find(parameter, host)?;
            if secret.describe(self.cluster) != *planned {
                return Err(SecretError::Different(parameter.clone()));
            }
            secrets.insert(name.clone(), secret);
        }
        template::render_secret(path, file, host.as_str(), &secrets)
            .map_err(|error| SecretError::Template(error.kind.to_string()))
    }

    fn find(&mut self, name: &str, host: &HostName) -> Result<Secret, SecretError> {
        let raw = match self.arguments.get(name) {
            Some(raw) => Some(raw.clone()),
            None => {
                let var = self
                    .inventory
                    .value(host, name)
                    .map_err(SecretError::Inventory)?;
                var.map(|var| var.written().clone())
            }
        };
        let Some(Value::Secret(secret)) = raw.and_then(|raw| read_value(name, &raw, &Type::Secret))
        else {
            return Err(match self.inventory.closed_vault(host) {
                Some(vault) => SecretError::InVault {
                    name: name.to_owned(),
                    vault,
                },
                None => SecretError::Missing(name.to_owned()),
            });
        };
        if let Some(known) = self.known.iter().find(|known| **known == secret) {
            return Ok(known.clone());
        }
        self.known.push(secret.clone());
        Ok(secret)
    }
}
