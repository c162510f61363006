//! Fits a backup CronJob into its namespace. Kubernetes accepts any CronJob, and only later denies its
//! pods or lets one job replace another.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use runbook_model::facts::HostError;
use runbook_model::pod::KubectlFault;
use secrecy::SecretString;
use serde_json::{Value, json};

use super::container::Container;
use super::kubectl::{Kind, KubectlError};
use super::maintenance_definition::Template;
use super::maintenance_metadata::LABEL;
use super::{MAX_AGE, Pod, items, text};

pub const BACKUP_JOB_NAME: &str = "runbook-backup";
pub const PRUNE_JOB_NAME: &str = "runbook-prune";
/// Kubernetes appends eleven characters for each Job.
pub const LONGEST_JOB_NAME: usize = 52;
/// What policies, quotas and registries ask of any pod in the namespace.
const COPIED_FIELDS: [&str; 3] = ["imagePullSecrets", "priorityClassName", "tolerations"];
const USER_FIELDS: [&str; 3] = ["runAsUser", "runAsGroup", "fsGroup"];

pub struct BackupJob {
    /// Of the CronJob and its other objects.
    pub name: String,
    /// The template of its pods.
    pub pod: Value,
    /// The variables that the pod gets from its Secret. None if that can't be read.
    pub variables: Option<BTreeMap<String, SecretString>>,
    pub warnings: Vec<String>,
}

/// What Kubernetes records of a CronJob that takes backups.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct BackupJobStatus {
    pub name: String,
    /// In seconds since the epoch. None if no Job has succeeded yet.
    pub succeeded_at: Option<i64>,
    pub is_suspended: bool,
    /// In cron's notation.
    #[serde(skip)]
    pub schedule: String,
    /// Whether it saves to a PVC, and not to a bucket.
    #[serde(skip)]
    pub has_claim: bool,
}

impl BackupJobStatus {
    /// None for any other CronJob.
    fn read(job: &Value) -> Option<Self> {
        let pod = &job["spec"]["jobTemplate"]["spec"]["template"]["spec"];
        let command: Vec<_> = items(&pod["containers"][0]["command"]).map(text).collect();
        if !command.starts_with(&["runbook", "exec", "backup.etcdrb"]) {
            return None;
        }
        let succeeded = text(&job["status"]["lastSuccessfulTime"]).parse();
        Some(Self {
            name: text(&job["metadata"]["name"]).to_owned(),
            succeeded_at: succeeded.ok().map(jiff::Timestamp::as_second),
            is_suspended: job["spec"]["suspend"] == true,
            schedule: text(&job["spec"]["schedule"]).to_owned(),
            has_claim: claim_of(pod).is_some(),
        })
    }
}

/// Whose backups the job with some name takes.
#[derive(PartialEq, Eq)]
enum NameUse {
    Free,
    ThisCluster,
    OtherCluster,
    Unknown(String),
}

impl Pod {
    /// The CronJobs that back up this pod's cluster, as far as the user may read them.
    pub async fn backup_jobs(&self) -> Vec<BackupJobStatus> {
        let all = self.get(Kind::CronJob, &Value::Null).await;
        let all = all.unwrap_or_default();
        let jobs: Vec<_> = items(&all["items"]).filter_map(BackupJobStatus::read).collect();
        let mut own = Vec::new();
        for job in jobs {
            if self.name_use(&job.name).await == NameUse::ThisCluster {
                own.push(job);
            }
        }
        own
    }

    /// `make_spec` returns the pod's `spec` for the job's final name.
    pub async fn backup_job(
        &self,
        wanted: &str,
        make_spec: impl Fn(&str) -> Value,
    ) -> Result<BackupJob, HostError> {
        let member = self.read(MAX_AGE).await.map_err(|error| self.error(error))?;
        let member = Container::of(self, &member).map_err(|error| self.error(error))?.template();
        let (name, warning) = self.job_name(wanted).await;
        let mut pod =
            json!({"metadata": self.maintenance_metadata(member).await, "spec": make_spec(&name)});
        remove(&mut pod["metadata"], "name");
        remove(&mut pod["metadata"]["labels"], LABEL);
        copy_settings(member, &mut pod["spec"]);

        let mut candidates = vec![pod.clone()];
        if let Some(old) = self.earlier_job(&name, &pod["spec"]).await {
            pod["spec"]["securityContext"] = old["securityContext"].clone();
            candidates.insert(0, pod);
        }
        let (pod, denial) = self.first_admitted(member, candidates).await;
        let missing = self.missing_claim(&pod["spec"]).await;
        let variables = self.secret_variables(&pod["spec"]).await;
        let unread = variables.as_ref().err().map(|error| {
            format!(
                "the job's Secret can't be read, so its credentials weren't tried: {}",
                error.detail
            )
        });
        Ok(BackupJob {
            name,
            pod,
            variables: variables.ok(),
            warnings: [warning, denial, missing, unread].into_iter().flatten().collect(),
        })
    }

    /// The pod's `spec` in the job that this one replaces, or else in the backup job with the same PVC.
    /// The backups on a PVC belong to that job's user.
    async fn earlier_job(&self, name: &str, spec: &Value) -> Option<Value> {
        let spec_of = |job: &Value| job["spec"]["jobTemplate"]["spec"]["template"]["spec"].clone();
        if let Ok(replaced) = self.get(Kind::CronJob, &name.into()).await {
            return Some(spec_of(&replaced));
        }
        let claim = claim_of(spec)?;
        let (backup, _) = self.job_name(BACKUP_JOB_NAME).await;
        let backup = spec_of(&*self.get(Kind::CronJob, &backup.into()).await.ok()?);
        (claim_of(&backup) == Some(claim)).then_some(backup)
    }

    async fn secret_variables(
        &self,
        spec: &Value,
    ) -> Result<BTreeMap<String, SecretString>, KubectlError> {
        let name = &spec["containers"][0]["envFrom"][0]["secretRef"]["name"];
        if name.is_null() {
            return Ok(BTreeMap::new());
        }
        let secret = self.get(Kind::Secret, name).await?;
        let entries = secret["data"].as_object().into_iter().flatten();
        let decoded = entries.filter_map(|(name, value)| {
            let value = String::from_utf8(BASE64_STANDARD.decode(text(value)).ok()?).ok()?;
            Some((name.clone(), value.into()))
        });
        Ok(decoded.collect())
    }

    /// A pod passes its dry run even if its PVC doesn't exist, but then never starts.
    async fn missing_claim(&self, spec: &Value) -> Option<String> {
        let name = claim_of(spec)?;
        let error = self.get(Kind::Claim, &name.into()).await.err()?;
        Some(if error.fault == KubectlFault::NotFound {
            format!(
                "the PVC `{name}` doesn't exist in the members' namespace; create it, or the CronJob can't start"
            )
        } else {
            format!("couldn't check that the PVC `{name}` exists: {}", error.detail)
        })
    }

    /// A job keeps its name. A new one gets its StatefulSet's name appended if it has a rival.
    async fn job_name(&self, wanted: &str) -> (String, Option<String>) {
        let set = self.name.rsplit_once('-').map_or(self.name.as_str(), |(set, _)| set);
        let own = with_suffix(wanted, set);
        if self.name_use(&own).await == NameUse::ThisCluster {
            return (own, None);
        }
        match self.name_use(wanted).await {
            NameUse::OtherCluster => (own, None),
            NameUse::Free
                if [BACKUP_JOB_NAME, PRUNE_JOB_NAME].contains(&wanted)
                    && self.has_other_etcd(set).await =>
            {
                (own, None)
            }
            NameUse::Free | NameUse::ThisCluster => (wanted.to_owned(), None),
            NameUse::Unknown(why) => {
                let warning = format!(
                    "`{wanted}` may be the job of another cluster, which this one would replace; if so, pass `--name`. {why}"
                );
                (wanted.to_owned(), Some(warning))
            }
        }
    }

    /// A job's ConfigMap has its inventory, with each pod's name as a key.
    async fn name_use(&self, name: &str) -> NameUse {
        let is_this_pod =
            |line: &str| line.trim().trim_end_matches(':').trim_matches('"') == self.name;
        match self.get(Kind::ConfigMap, &name.into()).await {
            Ok(map) if text(&map["data"]["hosts.yml"]).lines().any(is_this_pod) => {
                NameUse::ThisCluster
            }
            Ok(_) => NameUse::OtherCluster,
            Err(error) if error.fault == KubectlFault::NotFound => NameUse::Free,
            Err(error) => NameUse::Unknown(error.detail),
        }
    }

    /// Its job may be printed already, but not applied yet.
    async fn has_other_etcd(&self, own: &str) -> bool {
        let all = self.get(Kind::StatefulSet, &Value::Null).await.unwrap_or_default();
        let others = items(&all["items"]).filter(|set| set["metadata"]["name"] != own);
        let mut containers =
            others.flat_map(|set| items(&set["spec"]["template"]["spec"]["containers"]));
        containers.any(|container| {
            container["name"] == "etcd" || text(&container["image"]).contains("etcd")
        })
    }

    /// Tries each with small requests, and then with the member's. If none passes, returns the first
    /// one with a warning.
    async fn first_admitted(
        &self,
        member: Template<'_>,
        mut candidates: Vec<Value>,
    ) -> (Value, Option<String>) {
        let mut why = String::new();
        for small in &candidates {
            let mut large = small.clone();
            member.copy_resources(&mut large);
            for pod in [small, &large] {
                match self.dry_run(Method::POST, "", &trial_pod(pod)).await {
                    Ok(()) => return (pod.clone(), None),
                    Err(error) => why = error.detail,
                }
            }
        }
        let warning =
            format!("the job's pod failed a dry run, so the CronJob may never run: {why}");
        (candidates.swap_remove(0), Some(warning))
    }
}

fn claim_of(spec: &Value) -> Option<&str> {
    items(&spec["volumes"]).find_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}

fn copy_settings(member: Template<'_>, spec: &mut Value) {
    for field in COPIED_FIELDS {
        if let Some(value) = member.pod["spec"].get(field) {
            spec[field] = value.clone();
        }
    }
    // The job never needs root, even if the member runs as root.
    if member.security("runAsUser").as_u64() > Some(0) {
        for field in USER_FIELDS.into_iter().filter(|field| !member.security(field).is_null()) {
            spec["securityContext"][field] = member.security(field).clone();
        }
    }
    spec["containers"][0]["resources"] = json!({"requests": {"cpu": "10m", "memory": "64Mi"}});
}

fn trial_pod(template: &Value) -> Value {
    let mut pod = template.clone();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = "Pod".into();
    pod["metadata"]["generateName"] = "runbook-".into();
    // The job's own ServiceAccount doesn't exist yet.
    remove(&mut pod["spec"], "serviceAccountName");
    pod
}

fn remove(object: &mut Value, key: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(key);
    }
}

fn with_suffix(name: &str, set: &str) -> String {
    let whole = format!("{name}-{set}");
    if whole.len() <= LONGEST_JOB_NAME {
        return whole;
    }
    let checksum = runbook_snapshot::put_digest(name.as_bytes(), set.as_bytes());
    format!("{whole:.kept$}{checksum:08x}", kept = LONGEST_JOB_NAME - 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_that_takes_backups_has_a_status() {
        let job = |command: [&str; 3]| {
            let pod = json!({"containers": [{"command": command}]});
            BackupJobStatus::read(&json!({
                "spec": {"schedule": "@hourly", "jobTemplate": {"spec": {"template": {"spec": pod}}}},
                "status": {"lastSuccessfulTime": "1970-01-01T00:01:00Z"},
            }))
        };
        let backup = job(["runbook", "exec", "backup.etcdrb"]).unwrap();
        assert_eq!(backup.succeeded_at, Some(60));
        assert_eq!(backup.schedule, "@hourly");
        assert_eq!(job(["runbook", "backups", "prune"]), None);
    }

    #[test]
    fn long_names_stay_apart() {
        let [one, two] =
            ["1", "2"].map(|end| with_suffix(BACKUP_JOB_NAME, &("a".repeat(50) + end)));
        assert_eq!(one.len(), LONGEST_JOB_NAME);
        assert_ne!(one, two);
    }
}
