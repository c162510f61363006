//! Compiles the program that reads a host.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::IMAGE_TOOL;
use runbook_model::data::{CopyQuery, CopySearch};
use runbook_model::etcd_log::log_patterns;
use runbook_model::facts::{
    Endpoint, EvidenceQuery, HELPERS, HostFacts, PATH_DIRS, ProbeRequest, ServiceQuery,
};
use runbook_model::host::{MemberSpec, ServiceManager};
use runbook_model::program::{OUTPUT_LIMIT, TIME_LIMIT_S};
use runbook_model::room;
use runbook_model::systemd::unit_name;

use super::api_server::MANIFEST_LIMIT;
use super::container::{CONTAINER_PROBE, ContainerQuery, ENGINE};
use super::names::{check_name, normalize_path, path_component, sysctl_path};
use super::{KnownTools, MEMBER, ProgramContext, wrap_program};
use crate::quote::{NulByte, script_with, word, words};

pub(super) const PROBE: &str = concat!(
    include_str!("sh/probe.sh"),
    include_str!("sh/processes.sh"),
    include_str!("sh/distribution.sh"),
    include_str!("sh/dependencies.sh"),
    include_str!("sh/logs.sh"),
    include_str!("sh/pod_identity.sh"),
    include_str!("sh/api_clients.sh"),
    include_str!("sh/tree_facts.sh"),
    include_str!("sh/room.sh"),
    include_str!("sh/mounts.sh"),
    include_str!("sh/moved.sh"),
    include_str!("sh/search.sh"),
    include_str!("sh/package_lists.sh")
);
/// It writes temporary files, so only probes for `refresh` and `unpatched` contain it.
const FRESH_LISTS: &str = include_str!("sh/fresh_lists.sh");
const OWN_PROGRAM: &str = include_str!("sh/own_program.sh");
const CLASSIFIER: &str = include_str!("sh/classify.sh");
const V2_STORE: &str = include_str!("sh/v2_store.sh");

/// The fixed parts of the program.
#[cfg(test)]
pub(super) const SOURCES: [&str; 8] = [
    super::inspect::INSPECT,
    CLASSIFIER,
    super::PRELUDE,
    ENGINE,
    CONTAINER_PROBE,
    PROBE,
    V2_STORE,
    MEMBER,
];

/// Time for one connection attempt in seconds, which allows for one lost packet. All attempts run
/// at the same time.
pub(super) const CONNECT_LIMIT_S: u32 = 2;

/// Maximum size of the files in one frame, which is below the limit for payloads.
const CONTENTS_LIMIT: u64 = 6 * 1024 * 1024;

/// Stands for the unit of a member that has none.
const NO_UNIT: &str = "runbook-none";

pub(super) const TOOLS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// The host's member, in a probe that has to find out whether it is in a container.
#[derive(Clone, Copy, Debug)]
pub struct ProbedMember<'a> {
    pub spec: &'a MemberSpec,
    /// Whether the inventory has no other member.
    pub is_alone: bool,
    /// None until a probe has shown that it may be in one.
    pub containers: Option<&'a ContainerQuery>,
}

impl ProbedMember<'_> {
    /// Whether the answer to this request is another one for a member in a container.
    pub fn matters_for(&self, request: &ProbeRequest) -> bool {
        let is_about_member = request.tools
            || request.evidence.is_some()
            || !request.ports.is_empty()
            || !request.data_dirs.is_empty();
        self.spec.manager == ServiceManager::Systemd
            && (request
                .services
                .iter()
                .any(|service| service.unit == self.spec.unit)
                || self.spec.container.is_some() && is_about_member)
    }
}

/// Facts that each cost a program, so a command only reads them again after a reboot. Unknown ones are
/// empty.
#[derive(Clone, Debug, Default)]
pub struct KnownSystem {
    boot_id: String,
    cores: String,
    coreutils: String,
    systemd: String,
}

impl KnownSystem {
    pub fn learn(&mut self, facts: &HostFacts) {
        if self.boot_id != facts.boot_id {
            *self = Self {
                boot_id: facts.boot_id.clone(),
                cores: facts.cores.to_string(),
                ..Self::default()
            };
        }
        if let Some(line) = &facts.coreutils {
            self.coreutils.clone_from(line);
        }
        if let Some(version) = facts.systemd_version {
            self.systemd = format!("systemd {version}");
        }
    }

    fn compile(&self) -> Result<String, NulByte> {
        let known = words([&self.boot_id, &self.cores, &self.coreutils, &self.systemd])?;
        Ok(format!("base {known}\n"))
    }
}

/// Compiles a probe. `known_tools` are tools from an earlier probe, which aren't run again unless
/// their files have changed. Unusable paths are skipped, and reported as missing.
pub fn probe(
    context: &ProgramContext<'_>,
    request: &ProbeRequest,
    member: Option<ProbedMember<'_>>,
    known_tools: &KnownTools,
    system: &KnownSystem,
) -> Result<String, NulByte> {
    let mut calls = system.compile()?;
    if let Some(image) = member
        .and_then(|member| member.containers?.member.as_ref())
        .filter(|_| request.tools)
    {
        calls += &format!(
            "{}missing_programs {}\n",
            image.compile_tools(known_tools)?,
            words(HELPERS)?
        );
    } else if request.tools {
        // First, and in the background, because running the tools takes longest.
        calls.push_str(&compile_tools(request, known_tools)?);
    }
    compile_files(&mut calls, request)?;
    call_indexed(&mut calls, "names", &request.dirs)?;
    call_indexed(&mut calls, "certificate", &request.certificates)?;
    call_indexed(&mut calls, "data_dir", &request.data_dirs)?;
    if let Some(query) = &request.copies {
        calls += &compile_search(query, context)?;
    }
    if let Some(query) = &request.v2_store {
        let dirs = normalize_paths([&query.snap_dir, &query.wal_dir]);
        call(&mut calls, "v2_keys", &dirs)?;
    }
    call(&mut calls, "disks", &normalize_paths(&request.disks))?;
    call_indexed(&mut calls, "media", &request.media)?;
    for (at, address) in request.links.iter().enumerate() {
        if check_name("address", address).is_ok() {
            calls.push_str(&format!("card {at} {}\n", word(address)?));
        }
    }
    if let Some(run) = &request.measured_by {
        calls.push_str(&format!("measured {}\n", word(&path_component(run))?));
    }
    if !request.ports.is_empty() {
        calls.push_str("listeners\n");
    }
    compile_services(&mut calls, &request.services)?;
    call(&mut calls, "users", &valid_names("user", &request.users))?;
    call(
        &mut calls,
        "user_groups",
        &valid_names("group", &request.groups),
    )?;
    compile_packages(&mut calls, request)?;
    let sysctls = request
        .sysctls
        .iter()
        .map(|name| sysctl_path(name).unwrap_or_default());
    call_indexed(&mut calls, "kernel_setting", &sysctls.collect::<Vec<_>>())?;
    if let Some(manifest) = &request.api_server {
        calls.push_str(&compile_api_server(manifest)?);
    }
    if let Some(ProbedMember { spec, .. }) = member
        && request.api_clients
    {
        calls.push_str(&compile_api_clients(spec)?);
    }
    compile_member(&mut calls, request, member)?;
    compile_dependencies(&mut calls, request)?;
    if request.cluster.is_some() {
        calls.push_str(&context.member_variables()?);
        calls.push_str("held_lock\n");
    }
    calls.push_str(&compile_endpoints("connects", &request.endpoints)?);
    calls.push_str(&compile_endpoints("routes", &request.routes)?);
    compile_own_programs(&mut calls, request)?;
    calls.push_str("frame end\n");
    let mut libraries = vec![
        PROBE,
        V2_STORE,
        MEMBER,
        OWN_PROGRAM,
        IMAGE_TOOL,
        ENGINE,
        CONTAINER_PROBE,
    ];
    libraries.extend(request.fresh_packages.then_some(FRESH_LISTS));
    Ok(wrap_program(&libraries, &(context.assignments()? + &calls)))
}

fn compile_api_clients(spec: &MemberSpec) -> Result<String, NulByte> {
    let files = [
        spec.pki_file("ca.crt"),
        spec.ca_key_file().unwrap_or_default(),
        spec.pki_file("server.crt"),
    ];
    Ok(format!("api_clients {}\n", words(files)?))
}

fn compile_search(query: &CopyQuery, context: &ProgramContext<'_>) -> Result<String, NulByte> {
    let classifier = if query.extent == CopySearch::Complete {
        CLASSIFIER
    } else {
        ""
    };
    let places = context.search_path.unwrap_or("/").replace(':', "\n");
    Ok(format!(
        "search_copies {}\n",
        words([&query.data_dir, &query.wal_dir, &places, classifier])?
    ))
}

fn compile_files(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let all_paths = normalize_paths(
        request
            .files
            .iter()
            .map(|f| &f.path)
            .chain(&request.unread_files)
            .chain(&request.dirs)
            .chain(&request.data_dirs),
    );
    call(calls, "stats", &all_paths)?;
    let files = normalize_paths(request.files.iter().map(|f| &f.path));
    let links = [files.clone(), normalize_paths(&request.unread_files)].concat();
    call(calls, "targets", &links)?;
    call(calls, "hashes", &files)?;
    compile_contents(calls, request)?;
    for (at, path) in request.trees.iter().enumerate() {
        calls.push_str(&format!("tree_facts {at} {}\n", word(path)?));
    }
    call(calls, "rooms", &room_dirs(request))?;
    if !request.files.is_empty() {
        calls.push_str("written\n");
        call(calls, "unlisted", &files)?;
    }
    Ok(())
}

/// The directories whose free space is read, in the order of the answer.
pub(super) fn room_dirs(request: &ProbeRequest) -> Vec<String> {
    if !request.room {
        return Vec::new();
    }
    let paths = request
        .files
        .iter()
        .map(|file| &file.path)
        .chain(&request.unread_files)
        .chain(&request.trees);
    let usable = paths.filter(|path| normalize_path(path).is_ok());
    let dirs: BTreeSet<_> = usable.map(|path| room::directory_of(path)).collect();
    dirs.into_iter().map(str::to_owned).collect()
}

/// Reads the running etcds, the member's container, and its logs.
fn compile_member(
    calls: &mut String,
    request: &ProbeRequest,
    member: Option<ProbedMember<'_>>,
) -> Result<(), NulByte> {
    calls.push_str("etcds\ncontainer_log= log_file=\n");
    if let Some(ProbedMember {
        spec, containers, ..
    }) = member
    {
        calls.push_str("distribution\nengines\n");
        calls.extend(containers.map(|query| query.compile(spec)).transpose()?);
    }
    let image = member.and_then(|member| member.containers?.member.as_ref());
    if let Some(image) = image.filter(|_| request.log_of.is_some() || request.evidence.is_some()) {
        calls.push_str(&image.compile_log()?);
    }
    if let Some(query) = &request.evidence {
        let pid = query.pid.map(|pid| pid.to_string()).unwrap_or_default();
        calls.push_str(&format!("find_log {}\n", words([&pid, &query.log_output])?));
    }
    // The journal of a unit that doesn't start the container or pod is about another etcd.
    let owner = image.map(|image| image.container.unit.as_deref().unwrap_or(NO_UNIT));
    let evidence = request.evidence.as_ref();
    let is_static_pod = evidence.is_some_and(|query| query.is_static_pod);
    if let Some(Ok(unit)) = request
        .log_of
        .as_ref()
        .map(|unit| check_name("unit", owner.unwrap_or(unit)))
    {
        let unit = if is_static_pod { NO_UNIT } else { unit };
        calls.push_str(&format!("logs {}\n", word(&unit_name(unit))?));
    }
    if let Some(query) = &request.evidence {
        calls.push_str(&compile_evidence(
            query,
            owner.unwrap_or(&query.service.unit),
        )?);
    }
    Ok(())
}

/// What a run has to know before it changes paths or services next to a running etcd.
fn compile_dependencies(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let files = request.files.iter().map(|file| &file.path);
    let paths = normalize_paths(files.chain(&request.unread_files).chain(&request.dirs));
    call(calls, "real_paths", &paths)?;
    if !paths.is_empty() {
        calls.push_str("start_files\n");
    }
    if !paths.is_empty() && !request.users.is_empty() {
        calls.push_str("accounts\n");
    }
    for (at, unit) in request.dependents_of.iter().enumerate() {
        if let Ok(unit) = check_name("unit", unit) {
            calls.push_str(&format!("dependents {at} {}\n", word(&unit_name(unit))?));
        }
    }
    Ok(())
}

fn compile_packages(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    if request.fresh_packages {
        calls.push_str("fetch_fresh_lists\n");
    }
    call(
        calls,
        "packages",
        &valid_names("package", &request.packages),
    )?;
    if request.upgrades {
        calls.push_str("upgrades\n");
    }
    if request.fresh_packages {
        calls.push_str("drop_fresh_lists\n");
    }
    Ok(())
}

fn compile_evidence(query: &EvidenceQuery, unit: &str) -> Result<String, NulByte> {
    let (Ok(name), Ok(data_dir), Ok(user)) = (
        check_name("unit", unit),
        normalize_path(&query.data_dir),
        // A plain process may have no user of its own.
        if query.user.is_empty() {
            Ok("root")
        } else {
            check_name("user", &query.user)
        },
    ) else {
        return Ok(String::new());
    };
    let run_dir = query.service.run_dir.as_ref();
    let log_file = run_dir.map_or_else(String::new, |dir| format!("{dir}/{name}.log"));
    let patterns = log_patterns().collect::<Vec<_>>().join("\n");
    let (journal, is_pod) = if query.is_static_pod {
        (NO_UNIT, "1")
    } else {
        (name, "")
    };
    let arguments = [
        name,
        &unit_name(journal),
        &log_file,
        &data_dir,
        user,
        &patterns,
        is_pod,
    ];
    let mut calls = format!("evidence {}\n", words(arguments)?);
    calls.push_str(&format!("peer_callers {}\n", query.peer_port));
    call(&mut calls, "file_ages", &normalize_paths(&query.files))?;
    Ok(calls)
}

fn compile_tools(request: &ProbeRequest, known_tools: &KnownTools) -> Result<String, NulByte> {
    let requested = request
        .bin_dirs
        .iter()
        .filter_map(|d| normalize_path(d).ok());
    let dirs: Vec<String> = requested.chain(PATH_DIRS.map(str::to_owned)).collect();
    let dirs = words(dirs)?;
    let fingerprint = |tool: &str| {
        word(
            known_tools
                .get(tool)
                .map_or("", |(fingerprint, _)| fingerprint),
        )
    };
    let (etcd, etcdutl, etcdctl) = (
        fingerprint("etcd")?,
        fingerprint("etcdutl")?,
        fingerprint("etcdctl")?,
    );
    let can_restore = known_tools
        .get("etcdutl")
        .is_some_and(|(_, t)| t.can_restore);
    let can_restore = if can_restore { "yes" } else { "''" };
    let helpers = words(HELPERS)?;
    let mut calls = format!(
        "stat_tools {dirs}\nserver_tool {etcd} {dirs} &\nrestore_tools {etcdutl} {etcdctl} {can_restore} {dirs} &\nwait\n\
         missing_programs {helpers}\netcd_files {dirs}\n"
    );
    if request.etcdutl_version {
        calls.push_str(&format!("etcdutl_version {dirs}\n"));
    }
    Ok(calls)
}

/// Reads the manifest, or the unit of the same name if there is no manifest.
fn compile_api_server(manifest: &str) -> Result<String, NulByte> {
    let Ok(manifest) = normalize_path(manifest) else {
        return Ok(String::new());
    };
    let limit = MANIFEST_LIMIT + 1;
    Ok(match unit_of(&manifest) {
        Some(unit) => format!("api_server {limit} {}\n", words([&manifest, unit])?),
        None => String::new(),
    })
}

/// The unit with the same name as a manifest: `kube-apiserver` for
/// `/etc/kubernetes/manifests/kube-apiserver.yaml`.
pub(super) fn unit_of(manifest: &str) -> Option<&str> {
    let file = manifest.rsplit('/').next()?;
    let stem = file.rsplit_once('.').map_or(file, |(stem, _)| stem);
    check_name("unit", stem).ok()
}

/// Skips invalid addresses. Each endpoint is identified by its index in the request.
pub(super) fn compile_endpoints(function: &str, endpoints: &[Endpoint]) -> Result<String, NulByte> {
    let mut all = Vec::new();
    for (at, end) in endpoints.iter().enumerate() {
        if let Ok(address) = check_name("address", &end.address) {
            all.extend([at.to_string(), address.to_owned(), end.port.to_string()]);
        }
    }
    if all.is_empty() {
        return Ok(String::new());
    }
    Ok(format!("{function} {CONNECT_LIMIT_S} {}\n", words(all)?))
}

/// Reads several files per frame. Starting a program for each file would take longer than the rest
/// of the probe.
fn compile_contents(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    let mut groups: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (at, file) in request.files.iter().enumerate() {
        if let (true, Ok(file_path)) = (file.content_limit > 0, normalize_path(&file.path)) {
            let limit = file.content_limit.saturating_add(1);
            let group = groups.entry(limit).or_default();
            group.extend([at.to_string(), file_path]);
        }
    }
    for (limit, files) in groups {
        let files_per_frame = (CONTENTS_LIMIT / limit).clamp(1, 64) as usize;
        for files in files.chunks(2 * files_per_frame) {
            calls.push_str(&format!("contents {limit} {}\n", words(files)?));
        }
    }
    Ok(())
}

fn compile_own_programs(calls: &mut String, request: &ProbeRequest) -> Result<(), NulByte> {
    for (at, program) in request.programs.iter().enumerate() {
        let (bytes, text) = (
            OUTPUT_LIMIT + 1,
            script_with(&program.env, &program.script)?,
        );
        calls.push_str(&format!("own_program {at} {TIME_LIMIT_S} {bytes} {text}\n"));
    }
    Ok(())
}

fn compile_services(calls: &mut String, queries: &[ServiceQuery]) -> Result<(), NulByte> {
    let units: Vec<String> = systemd_units(queries)
        .iter()
        .map(|unit| unit_name(unit))
        .collect();
    if !queries.is_empty() {
        calls.push_str("versions\n");
    }
    call(calls, "units", &units)?;
    let names: Vec<String> = systemd_units(queries)
        .into_iter()
        .map(str::to_owned)
        .collect();
    call(calls, "static_pods", &names)?;
    for (at, query) in queries.iter().enumerate() {
        let (ServiceManager::Process, Some(run_dir)) = (query.manager, &query.run_dir) else {
            continue;
        };
        if let (Ok(run_dir), Ok(unit)) = (normalize_path(run_dir), check_name("unit", &query.unit))
        {
            calls.push_str(&format!(
                "plain_process {at} {}\n",
                words([run_dir.as_str(), unit])?
            ));
        }
    }
    Ok(())
}

/// The systemd units among the queries, in the order in which the program reads them.
pub(super) fn systemd_units(queries: &[ServiceQuery]) -> Vec<&str> {
    let of_systemd = queries
        .iter()
        .filter(|q| q.manager == ServiceManager::Systemd);
    of_systemd
        .filter_map(|q| check_name("unit", &q.unit).ok())
        .collect()
}

/// Normalizes paths, and drops invalid and repeated ones.
pub(super) fn normalize_paths<'a>(paths: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for one in paths.into_iter().filter_map(|p| normalize_path(p).ok()) {
        if !all.contains(&one) {
            all.push(one);
        }
    }
    all
}

fn valid_names(what: &'static str, names: &[String]) -> Vec<String> {
    names
        .iter()
        .filter(|n| check_name(what, n).is_ok())
        .cloned()
        .collect()
}

fn call(calls: &mut String, function: &str, arguments: &[String]) -> Result<(), NulByte> {
    if !arguments.is_empty() {
        calls.push_str(&format!("{function} {}\n", words(arguments)?));
    }
    Ok(())
}

/// Calls the function for each path, with the path's index.
pub(super) fn call_indexed(
    calls: &mut String,
    function: &str,
    paths: &[String],
) -> Result<(), NulByte> {
    for (at, one) in paths.iter().enumerate() {
        if let Ok(one) = normalize_path(one) {
            calls.push_str(&format!("{function} {at} {}\n", word(&one)?));
        }
    }
    Ok(())
}
