"""Draws Ansible repositories that set the same connection in many ways."""

import json
import random

PASSWORD = "the vault password"
HOSTS = ["node1.localhost", "node2.localhost"]

# Each setting: its variables, its keys in ansible.cfg, its variables of the environment, and a value for a number.
SETTINGS = [
    (["ansible_host", "ansible_ssh_host"], [], [], lambda n: f"127.0.{n}.1"),
    (["ansible_user", "ansible_ssh_user"], ["defaults.remote_user"], ["ANSIBLE_REMOTE_USER"], lambda n: f"user{n}"),
    (["ansible_port", "ansible_ssh_port"], ["defaults.remote_port"], ["ANSIBLE_REMOTE_PORT"], lambda n: str(2200 + n)),
    (["ansible_private_key_file", "ansible_ssh_private_key_file"], ["defaults.private_key_file"],
     ["ANSIBLE_PRIVATE_KEY_FILE"], lambda n: ["keys/id", "~/.ssh/id", "/keys/id"][n % 3] + str(n)),
    (["ansible_ssh_args"], ["ssh_connection.ssh_args"], ["ANSIBLE_SSH_ARGS"], lambda n: f"-o ServerAliveInterval={n}"),
    (["ansible_ssh_common_args"], ["ssh_connection.ssh_common_args"], ["ANSIBLE_SSH_COMMON_ARGS"],
     lambda n: f'-o ProxyCommand="ssh -W %h:%p jump{n}.localhost" -4'),
    (["ansible_ssh_extra_args"], ["ssh_connection.ssh_extra_args"], ["ANSIBLE_SSH_EXTRA_ARGS"], lambda n: f"-F ssh{n}.cfg"),
    (["ansible_host_key_checking", "ansible_ssh_host_key_checking"], ["defaults.host_key_checking", "ssh_connection.host_key_checking"],
     ["ANSIBLE_HOST_KEY_CHECKING", "ANSIBLE_SSH_HOST_KEY_CHECKING"], lambda n: ["False", "yes", "no"][n % 3]),
    (["ansible_ssh_timeout"], ["defaults.timeout", "ssh_connection.timeout"], ["ANSIBLE_TIMEOUT", "ANSIBLE_SSH_TIMEOUT"],
     lambda n: str(20 + n)),
    (["ansible_become"], ["privilege_escalation.become"], ["ANSIBLE_BECOME"], lambda n: ["True", "yes", "true", "no"][n % 4]),
    (["ansible_become_user", "ansible_sudo_user"], ["privilege_escalation.become_user", "sudo_become_plugin.user"],
     ["ANSIBLE_BECOME_USER", "ANSIBLE_SUDO_USER"], lambda n: f"admin{n}"),
    (["ansible_become_flags", "ansible_sudo_flags"], ["privilege_escalation.become_flags", "sudo_become_plugin.flags"],
     ["ANSIBLE_BECOME_FLAGS", "ANSIBLE_SUDO_FLAGS"], lambda n: f"-S -g group{n}"),
    (["ansible_become_exe", "ansible_sudo_exe"], ["privilege_escalation.become_exe"], ["ANSIBLE_BECOME_EXE"], lambda n: f"/opt/{n}/sudo"),
    (["ansible_become_password", "ansible_become_pass", "ansible_sudo_pass"], ["sudo_become_plugin.password"],
     ["ANSIBLE_BECOME_PASS"], lambda n: f"pass word{n}"),
]

VARS_FILES = [
    "inventory/group_vars/all/vars.yml", "inventory/group_vars/etcd.yml", "inventory/group_vars/cluster.yaml",
    "group_vars/all.yml", "group_vars/etcd/main.yml", "inventory/host_vars/node1.localhost.yml",
    "host_vars/node2.localhost/vars", "inventory/group_vars/all/vault.yml", "extra.yml",
]

# Each gives the value of the variable V. M is {"key": V, "other": something undefined}.
TEMPLATES = [
    "{{ V }}", "{{ missing | default(V) }}", "{{ missing.a.b | d(V) }}", "{{ M.key }}", "{{ M['key'] | string }}",
    "{{ hostvars[inventory_hostname].V }}", "{{ hostvars[groups['etcd'][0]]['V'] }}", "{{ M.get('key', 'x') }}",
    "{{ V if inventory_hostname in groups.etcd else 'x' }}", "{% if 'cluster' in group_names %}{{ V }}{% endif %}",
    "{{ ('<' ~ V) | regex_replace('^<(.*)$', '\\1') }}", "{{ V | b64encode | b64decode }}", "{{ lookup('vars', 'V') }}",
    "{{ groups.etcd | map('extract', hostvars, 'V') | first }}", "{{ (missing is defined) | ternary('x', V) }}",
    "{{ (V ~ '#' ~ inventory_hostname_short).split('#')[0] }}", "{{ ({'a': 1} | combine({'a': V})).a }}",
    "{{ '' | default(V, true) }}", "{{ [[V], []] | flatten | last | ansible.builtin.mandatory }}",
    "{{ V if (inventory_dir | basename) is match('inv') else 'x' }}", "{{ (V | to_json | from_json) }}",
    "{{ lookup('env', 'missing') or V }}", "{{ V if ('True' | bool) and 'absent' not in hostvars[inventory_hostname] else 'x' }}",
]


class Repository:
    def __init__(self, seed, encrypt):
        """`encrypt(text, password, label)` is ansible-vault's."""
        self.random, self.encrypt, self.count = random.Random(seed), encrypt, 0
        self.files, self.environment, self.extra, self.config = {}, {}, [], {}
        self.variables = {place: {} for place in [*VARS_FILES, "all", "etcd", *HOSTS]}
        self.label = self.random.choice([None, "prod"])
        for setting in SETTINGS:
            for _ in range(self.random.choice([0, 1, 1, 2, 3])):
                self.place(*setting)
        self.add_distractions()
        self.write_inventory()
        self.write_variables()
        self.write_config()

    def number(self):
        self.count += 1
        return self.count

    def place(self, names, keys, variables, make):
        value, way = make(self.number()), self.random.random()
        if way < .2 and keys:
            self.config[self.random.choice(keys)] = value
        elif way < .35 and variables:
            self.environment[self.random.choice(variables)] = value
        elif way < .4:
            name = self.random.choice(names)
            self.extra.append(self.random.choice([json.dumps({name: value}), f"ansible_pipelining=no {name}='{value}'"]))
        else:
            place = self.random.choice(list(self.variables))
            self.variables[place][self.random.choice(names)] = self.disguise(value, place in VARS_FILES)

    def disguise(self, value, can_have_tags, is_inner=False):
        """The value as YAML: as it is, encrypted, or as a template."""
        way, name = self.random.random(), f"value{self.number()}"
        if way < .35:
            return json.dumps(value)
        if way < .45 and can_have_tags:
            lines = self.encrypt(value, PASSWORD, self.label).splitlines()
            return "!vault |" + "".join(f"\n  {line}" for line in lines)
        if way < .52:
            self.environment[name.upper()] = value
            return json.dumps(f"{{{{ lookup('env', '{name.upper()}') }}}}")
        if way < .59:
            self.files[self.random.choice([name, f"files/{name}"])] = value + "\n"
            return json.dumps(f"{{{{ lookup('ansible.builtin.file', '{name}') }}}}")
        shared = self.variables[self.random.choice([VARS_FILES[0], VARS_FILES[3], VARS_FILES[7]])]
        shared[name] = self.disguise(value, True, is_inner=True)
        shared[f"{name}_map"] = json.dumps({"key": f"{{{{ {name} }}}}", "other": "{{ undefined }}"})
        # In Ansible, a variable that is reached through `hostvars` can't use `hostvars` itself.
        template = self.random.choice([t for t in TEMPLATES if not (is_inner and "hostvars" in t)])
        return json.dumps(template.replace("V", name).replace("M", f"{name}_map"))

    def add_distractions(self):
        """What Ansible never looks at when it only works on the group etcd."""
        self.variables[VARS_FILES[0]].update(
            unneeded='"{{ ansible_default_ipv4.address | no_such_filter }}"', endless='"{{ endless }}"', text="!unsafe '{{ raw'")
        self.files["inventory/group_vars/web.yml"] = self.random.choice(["a: [", self.encrypt("a: 1", "another password", None)])

    def write_inventory(self):
        own = {place: {name: json.loads(text) for name, text in self.variables[place].items()} for place in ["all", "etcd", *HOSTS]}
        etcd = {"hosts": {host: own[host] for host in HOSTS}, "vars": own["etcd"]}
        tree = {"all": {"vars": own["all"], "children": {"cluster": {"children": {"etcd": etcd}}, "web": {"hosts": {"web.localhost": {}}}}}}
        if self.random.random() < .5:
            name, text = "inventory/hosts.yml", json.dumps(tree)
        else:
            lines = ["[etcd]", *(" ".join([host, *(f"{k}={json.dumps(v)}" for k, v in own[host].items())]) for host in HOSTS)]
            lines += ["[web]", "web.localhost", "[cluster:children]", "etcd"]
            for group in "all", "etcd":
                lines += [f"[{group}:vars]", *(f"{name}={value}" for name, value in own[group].items())]
            name, text = "inventory/hosts.ini", "\n".join(lines) + "\n"
        self.files[name] = self.encrypt(text, PASSWORD, self.label) if self.random.random() < .05 else text
        self.inventory = self.random.choice([name, "inventory"])

    def write_variables(self):
        for name in VARS_FILES:
            text = "".join(f"{key}: {value}\n" for key, value in self.variables[name].items())
            if text:
                self.files[name] = self.encrypt(text, PASSWORD, self.label) if "vault" in name else text
        if "extra.yml" in self.files:
            self.extra.append("@extra.yml")

    def write_config(self):
        name, up = self.random.choice([("ansible.cfg", ""), ("ansible.cfg", ""), ("home/.ansible.cfg", "../"), ("other/a.cfg", "../")])
        if name == "other/a.cfg":
            self.environment["ANSIBLE_CONFIG"] = name
            self.files["ansible.cfg"] = "[defaults]\nremote_user = overruled\n"
        password = self.random.choice(["password.txt", "password.sh", "password-client.sh"])
        self.files[password] = {
            "password.txt": f"{PASSWORD}\n",
            "password.sh": f"#!/bin/sh\necho '{PASSWORD}'\n",
            "password-client.sh": f"#!/bin/sh\n[ \"$1\" = --vault-id ] && echo '{PASSWORD}'\n",
        }[password]
        for key, variable, path in [("inventory", "ANSIBLE_INVENTORY", self.inventory),
                                    ("vault_password_file", "ANSIBLE_VAULT_PASSWORD_FILE", password)]:
            if self.random.random() < .7:
                self.config[f"defaults.{key}"] = up + path
            else:
                self.environment[variable] = path
        sections = {}
        for place, value in self.config.items():
            section, key = place.split(".")
            line = self.random.choice(["{} = {}", "{}={}", "{}: {} ; a comment", "# a comment\n{} = {}"])
            sections.setdefault(section, []).append(line.format(key, value))
        self.files[name] = "".join(f"[{section}]\n" + "\n".join(lines) + "\n\n" for section, lines in sections.items())
