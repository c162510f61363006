//! The settings of Ansible that runbook reads.

pub struct Known {
    /// The inventory variable that it is the default of, or else a name of its own.
    pub name: &'static str,
    /// `SECTION.KEY` in `ansible.cfg`, then variables of the environment. The last one that is set
    /// counts.
    pub places: &'static str,
}

const fn known(name: &'static str, places: &'static str) -> Known {
    Known { name, places }
}

#[rustfmt::skip]
pub const SETTINGS: [Known; 34] = [
    known("ansible_connection", "defaults.transport ANSIBLE_TRANSPORT"),
    known("ansible_user", "defaults.remote_user ANSIBLE_REMOTE_USER"),
    known("ansible_port", "defaults.remote_port ANSIBLE_REMOTE_PORT"),
    known("ansible_private_key_file", "defaults.private_key_file ANSIBLE_PRIVATE_KEY_FILE"),
    known("ansible_private_key", "ANSIBLE_PRIVATE_KEY"),
    known("ansible_private_key_passphrase", "ANSIBLE_PRIVATE_KEY_PASSPHRASE"),
    known("ansible_host_key_checking", "defaults.host_key_checking ssh_connection.host_key_checking ANSIBLE_HOST_KEY_CHECKING ANSIBLE_SSH_HOST_KEY_CHECKING"),
    known("ansible_ssh_args", "ssh_connection.ssh_args ANSIBLE_SSH_ARGS"),
    known("ansible_ssh_common_args", "ssh_connection.ssh_common_args ANSIBLE_SSH_COMMON_ARGS"),
    known("ansible_ssh_extra_args", "ssh_connection.ssh_extra_args ANSIBLE_SSH_EXTRA_ARGS"),
    known("ansible_ssh_executable", "ssh_connection.ssh_executable ANSIBLE_SSH_EXECUTABLE"),
    known("ansible_ssh_pkcs11_provider", "ssh_connection.pkcs11_provider ANSIBLE_PKCS11_PROVIDER"),
    known("ansible_ssh_timeout", "ssh_connection.timeout ANSIBLE_SSH_TIMEOUT defaults.timeout ANSIBLE_TIMEOUT"),
    known("ansible_become", "privilege_escalation.become ANSIBLE_BECOME"),
    known("ansible_become_method", "privilege_escalation.become_method ANSIBLE_BECOME_METHOD"),
    known("ansible_become_user", "privilege_escalation.become_user sudo_become_plugin.user ANSIBLE_BECOME_USER ANSIBLE_SUDO_USER"),
    known("ansible_become_exe", "privilege_escalation.become_exe sudo_become_plugin.executable ANSIBLE_BECOME_EXE ANSIBLE_SUDO_EXE"),
    known("ansible_become_flags", "privilege_escalation.become_flags sudo_become_plugin.flags ANSIBLE_BECOME_FLAGS ANSIBLE_SUDO_FLAGS"),
    known("ansible_become_password", "sudo_become_plugin.password ANSIBLE_BECOME_PASS ANSIBLE_SUDO_PASS"),
    known("inventory", "defaults.inventory ANSIBLE_INVENTORY"),
    known("inventory_ignore_extensions", "defaults.inventory_ignore_extensions inventory.ignore_extensions ANSIBLE_INVENTORY_IGNORE"),
    known("inventory_ignore_patterns", "defaults.inventory_ignore_patterns inventory.ignore_patterns ANSIBLE_INVENTORY_IGNORE_REGEX"),
    known("playbook_dir", "defaults.playbook_dir ANSIBLE_PLAYBOOK_DIR"),
    known("vault_password_file", "defaults.vault_password_file ANSIBLE_VAULT_PASSWORD_FILE"),
    known("vault_identity_list", "defaults.vault_identity_list ANSIBLE_VAULT_IDENTITY_LIST"),
    known("ask_vault_pass", "defaults.ask_vault_pass ANSIBLE_ASK_VAULT_PASS"),
    known("ask_pass", "defaults.ask_pass ANSIBLE_ASK_PASS"),
    known("connection_password_file", "defaults.connection_password_file ANSIBLE_CONNECTION_PASSWORD_FILE"),
    known("become_ask_pass", "privilege_escalation.become_ask_pass ANSIBLE_BECOME_ASK_PASS"),
    known("become_password_file", "defaults.become_password_file ANSIBLE_BECOME_PASSWORD_FILE"),
    known("hash_behaviour", "defaults.hash_behaviour ANSIBLE_HASH_BEHAVIOUR"),
    known("precedence", "defaults.precedence ANSIBLE_PRECEDENCE"),
    known("vars_plugins_enabled", "defaults.vars_plugins_enabled ANSIBLE_VARS_ENABLED"),
    known("yaml_valid_extensions", "defaults.yaml_valid_extensions ANSIBLE_YAML_FILENAME_EXT"),
];

/// Settings that would change the values of variables, each with the only value that runbook has.
pub const FIXED: [(&str, &str); 4] = [
    ("hash_behaviour", "replace"),
    (
        "precedence",
        "all_inventory,groups_inventory,all_plugins_inventory,all_plugins_play,groups_plugins_inventory,groups_plugins_play",
    ),
    ("vars_plugins_enabled", "host_group_vars"),
    ("yaml_valid_extensions", ".yml,.yaml,.json"),
];
