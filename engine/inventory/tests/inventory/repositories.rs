//! Compares our connections with Ansible's, in the repositories that `../oracle` has saved.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use runbook_inventory::{
    AnsibleConfig, Context, Inventory, InventorySpec, Overrides, Process, StdFiles, Vaults, load_in,
};
use runbook_model::host::HostName;
use serde_json::{Value, json};

const ANSWERS: &[u8] = include_bytes!("../oracle/answers.jsonl.gz");

/// Writes the files, and reads the inventory as a command in that directory would.
fn open(top: &Path, files: &Value, environment: &Value) -> Inventory {
    for (name, text) in files.as_object().unwrap() {
        let path = top.join(name);
        let text = text.as_str().unwrap();
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        let mode = if text.starts_with("#!") { 0o755 } else { 0o644 };
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    }
    let mut environment: BTreeMap<String, String> =
        serde_json::from_value(environment.clone()).unwrap();
    environment.insert("HOME".into(), top.join("home").display().to_string());
    let process = Process { directory: top.to_owned(), environment };
    let config = AnsibleConfig::read(&process, &StdFiles::default()).unwrap();
    let specs = config.inventories(&process).into_iter();
    let specs: Vec<_> =
        specs.map(|name| InventorySpec::new(top.join(name).to_string_lossy())).collect();
    let context = Context {
        vaults: Vaults { ids: config.vault_ids(&process), ask: None },
        playbook_dir: Some(top.to_owned()),
        process,
        config,
    };
    load_in(&specs, &StdFiles::default(), Arc::new(context)).unwrap()
}

fn settings(inventory: &Inventory, host: &HostName) -> Value {
    let connection = inventory.connection(host, &Overrides::default()).unwrap();
    let top = inventory.context().process.directory.display().to_string();
    let sudo = connection.r#become.map(|sudo| {
        json!({
            "program": sudo.program.first().map_or("sudo", String::as_str),
            "user": sudo.user,
            "flags": Vec::from_iter(sudo.flags.iter().filter(|flag| *flag != "-S")),
            "password": inventory.passwords(host).sudo.map(|text| text.expose().to_owned()),
        })
    });
    json!({
        "address": connection.address,
        "port": connection.port.map(|port| port.to_string()),
        "user": connection.user,
        "key": connection.private_key_file.map(|key| key.replace(&top, "TOP").replace("TOP/home", "~")),
        "ssh_args": connection.ssh_args,
        "timeout": connection.connect_timeout_s.unwrap_or(10).to_string(),
        "become": sudo,
    })
}

#[runbook_test::needs(time)]
#[test]
fn connects_as_ansible_does() {
    let answers = std::io::read_to_string(flate2::read::GzDecoder::new(ANSWERS)).unwrap();
    assert_eq!(answers.lines().count(), 200);
    let mut differences = Vec::new();
    for line in answers.lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let top = tempfile::tempdir().unwrap();
        let mut inventory = open(top.path(), &case["files"], &case["environment"]);
        let file = format!("@{}/extra.yml", top.path().display());
        let extra = case["extra"].as_array().unwrap().iter();
        let extra: Vec<_> =
            extra.map(|text| text.as_str().unwrap().replace("@extra.yml", &file)).collect();
        inventory.add_extra_vars(&extra, None, &StdFiles::default()).unwrap();
        for (host, expected) in case["hosts"].as_object().unwrap() {
            let ours = settings(&inventory, &HostName::new(host));
            for (name, value) in expected.as_object().unwrap() {
                // Ansible documents `timeout` in `[ssh_connection]`, but its own default hides it.
                let is_hidden = name == "timeout"
                    && value == "10"
                    && (line.contains("ANSIBLE_SSH_TIMEOUT") || line.contains("\\ntimeout"));
                if ours[name] != *value && !is_hidden {
                    differences.push(format!(
                        "seed {}, {name} of {host}: {}, not {value}",
                        case["seed"], ours[name]
                    ));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
