//! Test cases, and helpers to plan runbooks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use miette::Diagnostic as _;
use runbook_dsl::checked::{CheckedRunbook, SourceText};
use runbook_dsl::{Loader, LoaderError};
use runbook_inventory::{Inventory, InventorySpec, Overrides, StdFiles};
use runbook_model::data::reading::unproven_pairs;
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};
use runbook_plan::{
    BackupProblem, FileDigest, Files, PlanError, Request, Wanted, plan, prepare, rehearse,
    without_restore_records,
};
use serde::Deserialize;
use serde_json::Value as Json;

use super::outline::outline;
use super::view;

pub const RUN: &str = "r1";

/// `case.json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// Name of a shipped runbook, or a file of the case.
    pub runbook: String,
    /// A file of the case. Default: three members over TLS.
    pub inventory: Option<String>,
    #[serde(default)]
    pub arguments: BTreeMap<String, Json>,
    #[serde(default)]
    pub overrides: BTreeMap<String, String>,
    pub limit: Option<String>,
    /// The initial state: `bare`, `dead` or `live`, see [`view`].
    pub base: String,
    /// Bare hosts that aren't members yet.
    #[serde(default)]
    pub newcomers: Vec<String>,
    /// Peer URLs in the member list that differ from the inventory, by member.
    #[serde(default)]
    pub moved: BTreeMap<String, String>,
    /// Hosts whose members have a NOSPACE alarm.
    #[serde(default)]
    pub alarmed: Vec<String>,
    /// Unreachable hosts.
    #[serde(default)]
    pub lost: Vec<String>,
    /// Merged (RFC 7386) into every host's facts.
    pub every_host: Option<Json>,
    /// The only host whose work is shown. Default: all.
    pub show: Option<String>,
    /// Files on this machine: sizes by absolute path.
    #[serde(default)]
    pub files: BTreeMap<String, u64>,
    /// Whether the plan's rehearsal is shown instead.
    #[serde(default)]
    pub rehearse: bool,
    /// Merged (RFC 7386) into the view.
    pub patch: Option<Json>,
}

/// Files on this machine, in memory.
#[derive(Default)]
pub struct MemoryFiles(pub BTreeMap<String, FileDigest>);

impl Files for MemoryFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        self.0.get(path).cloned().ok_or_else(|| "No such file".to_owned())
    }
    fn exists(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }
    fn text(&self, path: &str) -> Option<String> {
        let dir = path.strip_suffix("SHA256SUMS").filter(|_| self.exists(path))?;
        let entries = self.0.iter().filter_map(|(path, digest)| {
            let name = path.strip_prefix(dir)?;
            Some(format!("{}  {name}\n", digest.sha256))
        });
        Some(entries.collect())
    }
    fn matching(&self, pattern: &str) -> Vec<String> {
        let in_dir = |path: &&String| path.starts_with(&format!("{pattern}/"));
        let is_archive = |path: &&String| in_dir(path) || *path == pattern;
        self.0.keys().filter(is_archive).cloned().collect()
    }
    fn backup(&self, wanted: &Wanted, run: &str) -> Result<String, BackupProblem> {
        let store = "/srv/backups/prod";
        Ok(match wanted {
            Wanted::New => format!("{store}/run={run}"),
            _ => format!("{store}/2026-12-17T10-00-00Z-r900/snapshot.db.zst"),
        })
    }
    fn absolute(&self, path: &str) -> String {
        Path::new("/home/ops").join(path).display().to_string()
    }
}

/// The files that a test has written, by their absolute paths.
pub struct DiskFiles;

impl Files for DiskFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
        Ok(FileDigest { size: bytes.len() as u64, sha256: runbook_model::facts::sha256(&bytes) })
    }
    fn exists(&self, path: &str) -> bool {
        Path::new(path).exists()
    }
    fn text(&self, path: &str) -> Option<String> {
        std::fs::read_to_string(path).ok()
    }
    fn matching(&self, pattern: &str) -> Vec<String> {
        let Ok(entries) = std::fs::read_dir(pattern) else {
            return vec![pattern.to_owned()];
        };
        entries.map(|entry| entry.unwrap().path().display().to_string()).collect()
    }
    fn absolute(&self, path: &str) -> String {
        path.to_owned()
    }
}

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

struct ShippedFiles;

impl Loader for ShippedFiles {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        let path = repository().join("playbooks/templates").join(name);
        let text = std::fs::read_to_string(path).map_err(|e| LoaderError::Unreadable {
            path: name.to_owned(),
            reason: e.to_string(),
        })?;
        Ok(SourceText { name: format!("embedded:templates/{name}"), text })
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        let text = std::fs::read_to_string(repository().join("playbooks").join(path));
        let text = text.map_err(|e| LoaderError::Unreadable {
            path: path.to_owned(),
            reason: e.to_string(),
        })?;
        Ok(SourceText { name: format!("embedded:{path}"), text })
    }
}

/// Loads the same text for every template and import.
struct SingleText(&'static str);

impl Loader for SingleText {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText { name: format!("templates/{name}"), text: self.0.to_owned() })
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText { name: path.to_owned(), text: self.0.to_owned() })
    }
}

/// Checks a runbook that uses a template.
pub fn check_with_template(text: &str, template: &'static str) -> CheckedRunbook {
    check("own.etcdrb", text.to_owned(), &SingleText(template))
}

pub fn check_runbook(name: &str, text: String) -> CheckedRunbook {
    check(name, text, &ShippedFiles)
}

fn check(name: &str, text: String, loader: &dyn Loader) -> CheckedRunbook {
    let source = SourceText { name: name.to_owned(), text };
    match runbook_dsl::check(source, loader) {
        Ok((checked, _)) => checked,
        Err(problems) => panic!("{name} has errors: {problems:?}"),
    }
}

pub fn shipped(name: &str) -> CheckedRunbook {
    let path = repository().join(format!("playbooks/{name}.etcdrb"));
    check_runbook(&format!("{name}.etcdrb"), std::fs::read_to_string(path).unwrap())
}

pub fn inventory(path: &Path) -> Inventory {
    let spec = InventorySpec::new(path.to_str().unwrap());
    runbook_inventory::load(&[spec], &StdFiles::default()).unwrap()
}

/// Plans a request. `observe` returns the view for what must be observed.
pub fn plan_request(
    request: &Request<'_>,
    observe: impl FnOnce(&Needs) -> View,
) -> Result<(Plan, View), Vec<PlanError>> {
    let prepared = prepare(request)?;
    let view = observe(prepared.needs());
    let plan = plan(&prepared, &view)?;
    Ok((plan, view))
}

impl Case {
    pub fn read(dir: &Path) -> Self {
        let text = std::fs::read_to_string(dir.join("case.json")).unwrap();
        serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", dir.display()))
    }

    pub fn planned(&self, dir: &Path) -> Result<(Plan, View), Vec<PlanError>> {
        let checked = if self.runbook.ends_with(".etcdrb") {
            let text = std::fs::read_to_string(dir.join(&self.runbook)).unwrap();
            check_runbook(&self.runbook, text)
        } else {
            shipped(&self.runbook)
        };
        let path = match &self.inventory {
            Some(name) => dir.join(name),
            None => dir.join("../three.inv"),
        };
        let inventory = inventory(&path);
        let connection = Overrides::default();
        let digest = |size: &u64| FileDigest { size: *size, sha256: "cd".repeat(32) };
        let files = self.files.iter().map(|(p, s)| (p.clone(), digest(s))).collect();
        let request = Request {
            checked: &checked,
            inventory: &inventory,
            connection: &connection,
            arguments: &self.arguments,
            limit: self.limit.as_deref(),
            overrides: &self.overrides,
            run: RUN,
            tool: "0.0.0",
            files: &MemoryFiles(files),
            now: view::NOW,
        };
        plan_request(&request, |needs| {
            let view = self.view(needs);
            if self.rehearse { without_restore_records(&view) } else { view }
        })
    }

    /// The outline of the plan or its rehearsal, or the errors.
    pub fn outcome(&self, dir: &Path) -> String {
        let planned = self.planned(dir);
        let only = self.show.as_deref();
        match planned {
            Err(found) => errors(&found),
            Ok((plan, view)) if self.rehearse => match rehearse(&plan, &view) {
                Ok(plan) => outline(&plan, only),
                Err(error) => format!("{error}\n"),
            },
            Ok((plan, _)) => outline(&plan, only),
        }
    }

    pub fn view(&self, needs: &Needs) -> View {
        let mut view = match self.base.as_str() {
            "bare" => view::bare(needs),
            "dead" => view::failed(needs),
            "live" => view::running(needs),
            other => panic!("no base `{other}`"),
        };
        for host in &self.newcomers {
            view::make_newcomer(&mut view, host, needs);
        }
        for host in &self.alarmed {
            view::raise_nospace(&mut view, host);
        }
        for (host, url) in &self.moved {
            view::change_peer_url(&mut view, host, url);
        }
        let mut json = serde_json::to_value(view).unwrap();
        if let (Some(patch), Some(hosts)) = (&self.every_host, json["hosts"].as_object_mut()) {
            for host in hosts.values_mut() {
                merge(&mut host["Ok"], patch);
            }
        }
        if let Some(patch) = &self.patch {
            merge(&mut json, patch);
        }
        let mut view: View = serde_json::from_value(json).unwrap();
        for host in &self.lost {
            view::make_unreachable(&mut view, host);
        }
        // All members of a case have the same history.
        for pair in unproven_pairs(&view, needs.compared_bytes).into_keys() {
            view.compared.insert(pair, Ok(Default::default()));
        }
        view
    }
}

fn merge(into: &mut Json, patch: &Json) {
    match (into, patch) {
        (Json::Object(into), Json::Object(patch)) => {
            for (key, value) in patch {
                if value.is_null() {
                    into.remove(key);
                } else {
                    merge(into.entry(key.clone()).or_insert(Json::Null), value);
                }
            }
        }
        (into, patch) => *into = patch.clone(),
    }
}

/// Formats errors with their codes, underlined text and help.
pub fn errors(errors: &[PlanError]) -> String {
    let mut out = String::new();
    for error in errors {
        let code = error.code().map(|c| c.to_string()).unwrap_or_default();
        out.push_str(&format!("{code}\n  {error}\n"));
        if let (Some(source), Some(labels)) = (error.source_code(), error.labels()) {
            for label in labels {
                let read = source.read_span(label.inner(), 0, 0).unwrap();
                let underlined = String::from_utf8_lossy(read.data()).into_owned();
                out.push_str(&format!("  at line {}: {underlined}\n", read.line() + 1));
            }
        }
        if let Some(help) = error.help() {
            out.push_str(&format!("  help: {help}\n"));
        }
    }
    out
}

/// An inventory with three members, whose certificates are in `dir`.
pub fn three_members(dir: &Path) -> Inventory {
    let path = dir.join("hosts.inv");
    let pki = dir.join("pki").display().to_string();
    let text = "[etcd]\netcd1 ansible_host=10.0.0.1\netcd2 ansible_host=10.0.0.2\netcd3 ansible_host=10.0.0.3\n\n\
                [etcd:vars]\netcd_cluster=prod\n";
    std::fs::write(&path, format!("{text}pki_dir={pki}\n")).unwrap();
    inventory(&path)
}

/// Plans a shipped runbook. Files on this machine are real.
pub fn plan_shipped(
    name: &str,
    inventory: &Inventory,
    run: &str,
    arguments: &[(&str, &str)],
    observe: impl FnOnce(&Needs) -> View,
) -> Result<Plan, Vec<PlanError>> {
    let arguments: BTreeMap<String, Json> =
        arguments.iter().map(|(k, v)| ((*k).to_owned(), Json::from(*v))).collect();
    let request = Request {
        checked: &shipped(name),
        inventory,
        connection: &Overrides::default(),
        arguments: &arguments,
        limit: None,
        overrides: &BTreeMap::new(),
        run,
        tool: "0.0.0",
        files: &DiskFiles,
        now: view::NOW,
    };
    plan_request(&request, observe).map(|(plan, _)| plan)
}
