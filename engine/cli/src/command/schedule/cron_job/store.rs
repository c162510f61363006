//! Where a job keeps its backups, and how it protects them.

use std::path::PathBuf;

use runbook_backups::{BackupError, is_url};
use runbook_inventory::{BackupSettings, mark_unsafe};
use runbook_model::key_coverage::{Inclusion, SecretSettings};
use runbook_model::secret::MASK;
use runbook_operations::context::{Context, Failure};
use runbook_operations::health::stored_backups::keep_rules;
use runbook_operations::inputs::backups;
use runbook_operations::inputs::inventories::{self, group_hosts, warn_about_hosts};
use runbook_operations::inputs::request::ClusterRequest;
use runbook_report::text::escape;
use runbook_text::limited;
use serde_json::{Value, json};

use super::pod::{INVENTORY, INVENTORY_DIR};
use super::{CronJobArgs, Task, warn, yaml};

pub(super) const CLAIM_DIR: &str = "/backups";
/// Where the files of the job's Secret are mounted.
pub(super) const KEYS_DIR: &str = "/keys";
const SIGNING_KEY: &str = "BACKUP_SIGNING_KEY";
const PASSPHRASE: &str = "BACKUP_PASSPHRASE";
const SIGNERS: &str = "signers";

pub(super) struct JobStore {
    /// For the job's inventory. Nothing in them is secret, or refers to the control node.
    pub variables: Value,
    /// The entries that the job's Secret must have, each with its file on the control node.
    pub secret_files: Vec<(&'static str, PathBuf)>,
    /// What the backups are to include.
    pub secrets: SecretSettings,
    /// The content of `backup_signers`, which only has public keys.
    signers: Option<String>,
}

impl JobStore {
    pub fn read(
        args: &CronJobArgs,
        task: Task,
        cluster: &ClusterRequest,
        context: &Context,
    ) -> Result<Self, Failure> {
        let (backups, settings) = backups::of_cluster(cluster, context)?;
        check_vaults(&settings)?;
        // They are printed, so a private key must not get through either.
        backups.keys().check_recipients()?;
        let secrets = match task {
            Task::Backup => {
                // The job only gets the settings that are known, so it couldn't report this itself.
                if let Some(why) = backups.keys().ignored_settings().next() {
                    let problem = format!("the job would save its backups {}", escape(&why));
                    return Err(Failure::input(problem, None));
                }
                settings.secrets
            }
            Task::Prune => {
                if let Err(failure) = keep_rules(&settings) {
                    // The variable may only be misspelled.
                    let inventory = inventories::read(&cluster.inventory, context)?;
                    let hosts = group_hosts(&inventory, &cluster.group)?;
                    warn_about_hosts(&inventory, &hosts, &cluster.connection, context);
                    return Err(failure);
                }
                SecretSettings::default()
            }
        };

        let place = place(args, &settings)?;
        let mut variables = json!({"etcd_cluster": backups.cluster().name, "backup_store": place});
        if let Some(keep) = &settings.keep {
            variables["backup_keep"] = keep.as_str().into();
        }
        if settings.without_conditions {
            variables["backup_conditional_writes"] = false.into();
        }
        if !settings.recipients.is_empty() {
            variables["backup_recipients"] = settings.recipients.join(",").into();
        }
        for (name, inclusion) in [
            ("backup_secrets", secrets.cluster),
            ("backup_kubernetes_keys", secrets.kubernetes_keys),
        ] {
            if inclusion == Inclusion::Declined {
                variables[name] = false.into();
            }
        }
        // The control node has evaluated these values, so the job must take them as they are.
        mark_unsafe(&mut variables);
        let mut store = Self { variables, secret_files: Vec::new(), secrets, signers: None };

        // The job can't ask for a passphrase. A key that only the Secret has can't be tried.
        match backups.keys().without_asking().unlock_signing_key() {
            Err(BackupError::File { path, .. }) if Some(&path) == settings.signing_key.as_ref() => {
                warn(&escape(&format!(
                    "{} can't be read, so it's unknown whether the job can sign with it",
                    path.display()
                )));
            }
            tried => tried?,
        }
        store.add_signing(args, &settings)?;
        Ok(store)
    }

    fn add_signing(
        &mut self,
        args: &CronJobArgs,
        settings: &BackupSettings,
    ) -> Result<(), Failure> {
        let Some(key) = &settings.signing_key else {
            return Ok(());
        };
        if args.secret.is_none() {
            return Err(Failure::input(
                "the CronJob needs the key in `backup_signing_key`",
                format!("put it into a Secret as {SIGNING_KEY}, and pass `--secret NAME`"),
            ));
        }

        self.variables["backup_signing_key"] = format!("{KEYS_DIR}/{SIGNING_KEY}").into();
        self.secret_files.push((SIGNING_KEY, key.clone()));
        if let Some(file) = &settings.passphrase_file {
            self.variables["backup_passphrase_file"] = format!("{KEYS_DIR}/{PASSPHRASE}").into();
            self.secret_files.push((PASSPHRASE, file.clone()));
        }
        if let Some(file) = &settings.signers {
            let text = limited::read_text(file, limited::SMALL_FILE).map_err(|error| {
                Failure::input(format!("cannot read `{}`: {error}", file.display()), None)
            })?;
            self.variables["backup_signers"] = format!("{INVENTORY_DIR}/{SIGNERS}").into();
            self.signers = Some(text);
        }
        Ok(())
    }

    /// The `data` of the job's ConfigMap.
    pub fn files(&self, hosts: &Value, variables: &Value) -> Result<Value, Failure> {
        let inventory = json!({"etcd": {"hosts": hosts, "vars": variables}});
        let mut files = json!({INVENTORY: yaml(&inventory)?});
        if let Some(signers) = &self.signers {
            files[SIGNERS] = signers.as_str().into();
        }
        Ok(files)
    }

    /// A misspelled variable would otherwise only show during a restore.
    pub fn describe_protection(&self) -> String {
        let has = |name: &str| !self.variables[name].is_null();
        let [encryption, signing] = [has("backup_recipients"), has("backup_signing_key")]
            .map(|is_on| if is_on { "on" } else { "off" });
        format!("Encryption of the backups is {encryption}, and signing is {signing}.")
    }

    /// What the job needs besides the printed objects.
    pub fn prerequisites(&self, args: &CronJobArgs, namespace: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(claim) = &args.claim {
            lines.push(format!("The job needs the PVC {claim} in {namespace}."));
        }
        if let Some(secret) = &args.secret {
            lines.push(format!("The job needs the Secret {secret} in {namespace}."));
        } else if args.claim.is_none() {
            lines.push(
                "Without --secret, the job only has its node's cloud credentials for the bucket."
                    .to_owned(),
            );
        }
        for (key, file) in &self.secret_files {
            let file = escape(&file.display().to_string());
            lines.push(format!("Its entry {key} must have the content of {file}."));
        }
        lines
    }
}

fn check_vaults(settings: &BackupSettings) -> Result<(), Failure> {
    let unknown = &settings.unknown;
    let hidden = [
        &unknown.recipients,
        &unknown.signing_key,
        &unknown.secrets,
        &unknown.kubernetes_keys,
        &unknown.store,
    ];
    if let Some(vault) = hidden.into_iter().flatten().next() {
        return Err(Failure::input(
            format!("the CronJob might protect its backups less than the inventory asks: {vault}"),
            "pass the vault's password, such as with --vault-password-file".to_owned(),
        ));
    }
    Ok(())
}

fn place(job: &CronJobArgs, settings: &BackupSettings) -> Result<String, Failure> {
    let bucket =
        settings.store.as_ref().filter(|store| is_url(store)).map(|url| url.display().to_string());
    let has_credentials = |url: &String| {
        url.contains(MASK) || url.split_once('?').is_some_and(|(_, query)| query.contains('='))
    };
    if job.claim.is_none() && bucket.as_ref().is_some_and(has_credentials) {
        return Err(Failure::input(
            "the URL in `backup_store` has credentials or parameters, which runbook doesn't use",
            "remove them, put the bucket's keys into a Secret, and pass `--secret NAME`".to_owned(),
        ));
    }
    job.claim.as_ref().map(|_| CLAIM_DIR.to_owned()).or(bucket).ok_or_else(|| {
        Failure::usage(
            "the CronJob has no place for its backups",
            "set `backup_store` to a bucket, or pass `--claim NAME`",
        )
    })
}
