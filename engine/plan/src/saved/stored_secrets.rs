//! How the values of `secret` parameters get back into a plan that was stored.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Type;
use runbook_inventory::Inventory;
use runbook_model::action::{Action, FileContent};
use runbook_model::change::ClusterChange;
use runbook_model::facts;
use runbook_model::host::HostName;
use runbook_model::key_restore::KeyPut;
use runbook_model::plan::{Plan, PlanItem, PlanStep};
use runbook_model::secret::{MASK, SecretFile, SecretText, SecretUse};
use serde_json::Value as Json;

use crate::prepare::PreparedRequest;
use crate::request::Files;
use crate::secret::Secret;
use crate::template;
use crate::value::{SEVERAL_SECRETS, Value, read_value};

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
    #[error("`{0}` is missing, or isn't the file that the run was planned with")]
    #[diagnostic(help("its content is never stored, because the file is private: put it back"))]
    OtherFile(String),
    #[error("{0}")]
    Template(String),
}

/// Gives the steps of a stored plan that `may_run` their secrets again. Secrets come from
/// `arguments`, or else from the inventory.
///
/// # Errors
/// A secret is missing, or isn't the planned one.
pub fn supply_secrets(
    plan: &mut Plan,
    may_run: impl Fn(&PlanStep) -> bool,
    arguments: &BTreeMap<String, Json>,
    inventory: &Inventory,
    files: &dyn Files,
) -> Result<(), SecretError> {
    let mut source = SecretSource {
        cluster: &plan.cluster,
        arguments,
        inventory,
        known: Vec::new(),
        hosts: plan.targets.values().flatten().collect(),
    };
    let steps = plan.items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step.as_mut()),
        _ => None,
    });
    for step in steps.chain(&mut plan.failure_steps).filter(|step| may_run(step)) {
        for work in &mut step.work {
            for planned in &mut work.actions {
                if let Action::WriteFile { path, content: FileContent::Secret(file), .. } =
                    &mut planned.action
                {
                    file.text = Some(source.render(path, file, &work.host)?);
                } else if let Action::RestoreKeys { restore, .. } = &mut planned.action
                    && let Some(KeyPut { value: FileContent::Secret(file), .. }) = &mut restore.put
                {
                    file.text = Some(match &restore.sha256 {
                        Some(sha256) => private_text(&restore.source, sha256, files)?,
                        None => source.render("the key's value", file, &work.host)?,
                    });
                    // After a lost answer, the undo knows the run's write only by its value.
                    for undo in &mut planned.undo {
                        if let Action::RestoreKeys { restore: undone, .. } = undo {
                            undone.put.clone_from(&restore.put);
                        }
                    }
                } else if let Action::Shell { late, .. } = &mut planned.action {
                    for variable in &mut late.secrets {
                        variable.text =
                            Some(source.find_planned(&variable.secret, &work.host)?.text);
                    }
                } else if let Action::ChangeCluster { change: ClusterChange::Auth { auth }, .. } =
                    &mut planned.action
                    && let Some(password) = auth.password_mut()
                {
                    password.text = Some(source.find_planned(&password.secret, &work.host)?.text);
                }
            }
        }
    }
    Ok(())
}

fn private_text(path: &str, sha256: &str, files: &dyn Files) -> Result<SecretText, SecretError> {
    let text = files.text(path).filter(|text| facts::sha256(text.as_bytes()) == sha256);
    text.map(SecretText::new).ok_or_else(|| SecretError::OtherFile(path.to_owned()))
}

impl PreparedRequest<'_> {
    /// The values of all `secret` parameters, on any host.
    pub fn secrets(&self) -> Vec<SecretText> {
        let all = self
            .parameters
            .by_host
            .values()
            .chain([&self.parameters.common])
            .flat_map(BTreeMap::values);
        all.flat_map(Value::secrets).map(|secret| secret.text.clone()).collect()
    }
}

/// The secrets of a stored plan that `arguments` or the inventory have, even if no step needs them.
pub fn secrets_at_hand(
    plan: &Plan,
    arguments: &BTreeMap<String, Json>,
    inventory: &Inventory,
) -> Vec<SecretText> {
    let source = SecretSource {
        cluster: &plan.cluster,
        arguments,
        inventory,
        known: Vec::new(),
        hosts: Vec::new(),
    };
    let mut found = Vec::new();
    let here = HostName::here();
    for parameter in plan.parameters.iter().filter(|p| p.value.starts_with(MASK)) {
        for host in plan.targets.values().flatten().chain([&here]) {
            // `supply_secrets` reports a missing secret, if a step needs it.
            found.extend(
                source
                    .read(
                        &parameter.name,
                        parameter.value[MASK.len()..].starts_with(SEVERAL_SECRETS),
                        host,
                    )
                    .unwrap_or_default(),
            );
        }
    }
    let mut texts = Vec::new();
    for secret in found {
        if !texts.contains(&secret.text) {
            texts.push(secret.text);
        }
    }
    texts
}

struct SecretSource<'a> {
    cluster: &'a str,
    arguments: &'a BTreeMap<String, Json>,
    inventory: &'a Inventory,
    /// Those that already have their fingerprints.
    known: Vec<Secret>,
    /// A host that doesn't set a secret has the value that these agree on.
    hosts: Vec<&'a HostName>,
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
            secrets.insert(name.clone(), self.find_planned(planned, host)?);
        }
        template::render_secret(path, file, host.as_str(), &secrets)
            .map_err(|error| SecretError::Template(error.kind.to_string()))
    }

    fn find_planned(
        &mut self,
        planned: &SecretUse,
        host: &HostName,
    ) -> Result<Secret, SecretError> {
        let secret = self.find(&planned.parameter, host)?;
        match secret.describe(self.cluster) == *planned {
            true => Ok(secret),
            false => Err(SecretError::Different(planned.parameter.clone())),
        }
    }

    /// The secrets in a parameter's value. A stored plan only shows whether there are several, so these
    /// are read as a list and as a map.
    fn read(
        &self,
        name: &str,
        are_several: bool,
        host: &HostName,
    ) -> Result<Vec<Secret>, SecretError> {
        let raw = match self.arguments.get(name) {
            Some(raw) => Some(raw.clone()),
            None => {
                let mut hosts = std::iter::once(host).chain(self.hosts.iter().copied());
                let var = hosts
                    .find_map(|host| self.inventory.value(host, name).transpose())
                    .transpose()
                    .map_err(SecretError::Inventory)?;
                var.map(|var| var.written().clone())
            }
        };
        let of = || Box::new(Type::Secret);
        let types =
            if are_several { vec![Type::List(of()), Type::Map(of())] } else { vec![Type::Secret] };
        let values = types.iter().filter_map(|ty| read_value(name, raw.as_ref()?, ty));
        Ok(values.flat_map(|value| value.secrets().cloned().collect::<Vec<_>>()).collect())
    }

    /// `item` is a parameter, or one of its values.
    fn find(&mut self, item: &str, host: &HostName) -> Result<Secret, SecretError> {
        let name = item.split('[').next().unwrap_or(item);
        let all = self.read(name, name != item, host)?;
        let Some(secret) = all.iter().find(|secret| secret.name == item).cloned() else {
            if name != item && !all.is_empty() {
                return Err(SecretError::Different(item.to_owned()));
            }
            return Err(match self.inventory.closed_vault(host) {
                Some(vault) => SecretError::InVault { name: name.to_owned(), vault },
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
