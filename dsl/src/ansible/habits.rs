//! Ansible's keywords, modules and variables, and what they are called here.

use crate::catalogue::{Place, Verb};

#[derive(Clone, Copy, Debug)]
pub struct Habit {
    pub words: &'static [&'static str],
    pub advice: &'static str,
    /// Where the example goes.
    pub place: Place,
    /// Empty if a runbook needs no line for it.
    pub example: &'static str,
}

impl Habit {
    pub(crate) fn help(&self) -> String {
        match self.example {
            "" => self.advice.to_owned(),
            lines => format!("{}:\n    {}", self.advice, lines.replace('\n', "\n    ")),
        }
    }
}

/// The habit for a word such as `notify` or `ansible.builtin.apt`.
pub(crate) fn habit(word: &str) -> Option<Habit> {
    let word = match word.split('.').collect::<Vec<_>>()[..] {
        ["ansible" | "community", _, module] => module,
        _ if word.starts_with("with_") => "loop",
        _ => word,
    };
    let listed = HABITS.iter().find(|habit| habit.words.contains(&word));
    listed.copied().or_else(|| {
        Some(Habit {
            words: &[],
            advice: "a verb and its arguments are one line of a step",
            place: Place::Step,
            example: Verb::parse(word)?.entry().example,
        })
    })
}

pub static VARIABLES: &[(&str, &str)] = &[
    ("inventory_hostname", "host.name"),
    ("ansible_host", "host.address"),
    ("ansible_distribution", "host.os"),
    ("ansible_distribution_version", "host.os_version"),
    ("ansible_architecture", "host.arch"),
    ("ansible_processor_vcpus", "host.cores"),
    ("ansible_kernel", "host.kernel"),
];

pub static PLAYBOOK: Habit = Habit {
    words: &[],
    advice: "`runbook new` writes a file to start from; a small runbook looks like this",
    place: Place::File,
    example: r#"runbook time {
  about "Keep the clocks in sync."
  edition 1
  step "Run chrony" on group(etcd) parallel {
    service chrony running enabled
  }
}"#,
};

pub static HABITS: &[Habit] = &[
    Habit {
        words: &["hosts"],
        advice: "name the hosts with `target`, and use that name after `on` in each step",
        place: Place::Runbook,
        example: "target webservers = group(web)",
    },
    Habit {
        words: &["tasks", "pre_tasks", "post_tasks", "task", "name", "block"],
        advice: "a step has a title, hosts, and one verb per line",
        place: Place::Runbook,
        example: "step \"Create the directory\" on members parallel {\n  directory \"/srv/app\" mode 0750\n}",
    },
    Habit {
        words: &["vars", "vars_files", "vars_prompt", "set_fact", "include_vars"],
        advice: "declare each value; a `param` is set by `-e`, or by an inventory variable of its name",
        place: Place::Runbook,
        example: "param port: int = 8080\nlet address = \"localhost:{port}\"",
    },
    Habit {
        words: &["hostvars"],
        advice: "declare the variable as a `param`, and write its name after a host; in a template, the same works for the hosts of a target",
        place: Place::Runbook,
        example: "param volume: string\nfor m in members {\n  step \"Snapshot {m.name}\" on here {\n    shell \"./snapshot-volume {m.volume}\" leaves etcd\n  }\n}",
    },
    Habit {
        words: &["groups"],
        advice: "`group` gives the hosts of an inventory group",
        place: Place::Runbook,
        example: "target webservers = group(web)",
    },
    Habit {
        words: &["| length", "| count", "| max", "| min", "| first", "| int"],
        advice: "outside of templates, write functions instead of filters: `count`, `max`, `min`, `first`, `number`",
        place: Place::Runbook,
        example: "require count(members) >= 3",
    },
    Habit {
        words: &["loop", "with_items", "with_list", "item"],
        advice: "write `for` around the line, or around whole steps",
        place: Place::Step,
        example: "for dir in [\"/srv/a\", \"/srv/b\"] {\n  directory dir mode 0750\n}",
    },
    Habit {
        words: &["register"],
        advice: "`gives` names a program's output for the programs of later steps; `output` reads a value while planning, so it must not change anything",
        place: Place::Runbook,
        example: "let kernel = output(\"uname -r\")\nstep \"Open a ticket\" on here {\n  shell \"ticket open\" leaves etcd gives ticket\n}",
    },
    Habit {
        words: &["notify", "handlers", "listen"],
        advice: "write `if changed` after `service` or `shell`, in the step that changes the files; a later step can have `when changed(\"TITLE\")`",
        place: Place::Step,
        example: "upload \"chrony.conf\" to \"/etc/chrony/chrony.conf\"\nservice chrony restarted if changed",
    },
    Habit {
        words: &["when"],
        advice: "a condition goes in the step's first line, after `when`",
        place: Place::Runbook,
        example: "step \"Install chrony\" on members when host.os == \"debian\" {\n  package chrony present\n}",
    },
    Habit {
        words: &[
            "include",
            "include_tasks",
            "import_tasks",
            "include_role",
            "import_role",
            "roles",
        ],
        advice: "import a file of procedures at the top, then call them by name",
        place: Place::File,
        example: "import \"lib/members.etcdrb\"",
    },
    Habit {
        words: &["import_playbook"],
        advice: "`run` does what another runbook does",
        place: Place::Runbook,
        example: "run \"backup.etcdrb\"",
    },
    Habit {
        words: &["become", "become_user", "become_method", "remote_user", "sudo"],
        advice: "remove it: the inventory says how to log in, with `ansible_user`, `ansible_become=true` and `ansible_become_user`; or pass `--become`",
        place: Place::Runbook,
        example: "",
    },
    Habit {
        words: &["gather_facts", "setup", "ansible_facts"],
        advice: "facts such as `host.os` are always there; `runbook explain host` lists them",
        place: Place::Step,
        example: "directory \"/opt/app/{host.arch}\"",
    },
    Habit {
        words: &["serial", "throttle"],
        advice: "say in each step's first line how many hosts it works on at a time",
        place: Place::StepOption,
        example: "rolling 1 leader last",
    },
    Habit {
        words: &["run_once"],
        advice: "give the step the hosts that it should run on",
        place: Place::Runbook,
        example: "step \"Only once\" on first(members) {\n  directory \"/srv/reports\"\n}",
    },
    Habit {
        words: &["delegate_to", "local_action", "localhost"],
        advice: "give the step the hosts that it should run on; `here` is the control node",
        place: Place::Runbook,
        example: "for m in members {\n  step \"Drain {m.name}\" on here {\n    shell \"kubectl drain {m.name}\" leaves etcd\n  }\n}",
    },
    Habit {
        words: &["retries", "delay"],
        advice: "add this to the step's first line",
        place: Place::StepOption,
        example: "retry 3 every 5s",
    },
    Habit {
        words: &["until", "wait_for", "uri"],
        advice: "wait for a condition at the end of the step",
        place: Place::Step,
        example: "ensure succeeds(members, \"curl -fs localhost:8080/healthz\") within 30s",
    },
    Habit {
        words: &["assert", "fail", "failed_when"],
        advice: "state what must be true; `runbook explain guards` lists the conditions",
        place: Place::Runbook,
        example: "require disk-free(members, 1GiB) else \"Free some space first.\"",
    },
    Habit {
        words: &["ignore_errors"],
        advice: "add this to the step's first line, and the run goes on with a warning",
        place: Place::StepOption,
        example: "on failure warn",
    },
    Habit {
        words: &["always"],
        advice: "the steps in `finally` run however the work ends; write it right below the step that it cleans up after",
        place: Place::Runbook,
        example: "step \"Silence the alerts\" on here {\n  shell \"silence begin\" leaves etcd\n}\nfinally {\n  step \"End the silence\" on here {\n    shell \"silence end\" leaves etcd\n  }\n}",
    },
    Habit {
        words: &["rescue", "any_errors_fatal"],
        advice: "a failure stops the run on all hosts; say once what happens then",
        place: Place::Runbook,
        example: "on failure { rollback }",
    },
    Habit {
        words: &["tags"],
        advice: "let a parameter turn the step on",
        place: Place::Runbook,
        example: "param reports: bool = false\nstep \"Prepare reports\" on members when reports {\n  directory \"/srv/reports\"\n}",
    },
    Habit {
        words: &["no_log"],
        advice: "a secret never appears in plans or logs",
        place: Place::Runbook,
        example: "param password: secret",
    },
    Habit {
        words: &["debug"],
        advice: "print a text with values in braces",
        place: Place::Step,
        example: "print \"{host.name} runs {host.os}\"",
    },
    Habit {
        words: &["apt", "dnf", "yum", "zypper", "package"],
        advice: "write one line per package",
        place: Place::Step,
        example: "package chrony present",
    },
    Habit {
        words: &["systemd", "systemd_service", "service", "started"],
        advice: "a service is `running`, `stopped`, `restarted` or `reloaded`",
        place: Place::Step,
        example: "service chrony running enabled",
    },
    Habit {
        words: &["copy"],
        advice: "`upload` sends a file from the control node, and `copy` takes one from the host itself",
        place: Place::Step,
        example: "upload \"motd\" to \"/etc/motd\" mode 0644",
    },
    Habit {
        words: &["file"],
        advice: "each state has a verb of its own",
        place: Place::Step,
        example: "directory \"/srv/app\" mode 0750 owner etcd\nlink \"/srv/current\" to \"/srv/app\"\nfile \"/srv/app.key\" mode 0600\nfile \"/srv/old.conf\" absent\ndirectory \"/srv/old\" absent\ndirectory \"/srv/www\" recursive owner etcd",
    },
    Habit {
        words: &["lineinfile", "blockinfile", "replace"],
        advice: "set one line at a time, or write the whole file with `template`",
        place: Place::Step,
        example: "line \"MaxAuthTries 3\" in \"/etc/ssh/sshd_config\" matching \"^#?MaxAuthTries\"",
    },
    Habit {
        words: &["cron"],
        advice: "write the job to a file in cron's directory",
        place: Place::Step,
        example: "upload \"cleanup.cron\" to \"/etc/cron.d/cleanup\" mode 0644",
    },
    Habit {
        words: &["command", "shell", "raw", "script", "changed_when"],
        advice: "use `shell`, with `creates`, `check` or `changes nothing`",
        place: Place::Step,
        example: "shell \"ssh-keygen -A\" creates \"/etc/ssh/ssh_host_ed25519_key\"",
    },
    Habit {
        words: &["get_url", "unarchive"],
        advice: "there is no verb for it: upload the file, and unpack it with `shell`",
        place: Place::Step,
        example: "upload \"app.tgz\" to \"/opt/app.tgz\"\nshell \"tar -C /opt -xf /opt/app.tgz\" creates \"/opt/app\"",
    },
    Habit {
        words: &["user", "group"],
        advice: "`user` creates a system user with a group of the same name; for other accounts, use `shell`",
        place: Place::Step,
        example: "user app home \"/srv/app\"\nshell \"useradd -m -s /bin/bash ann\" check \"id ann\"",
    },
    Habit {
        words: &["authorized_key"],
        advice: "add and remove keys with `line`",
        place: Place::Step,
        example: "line \"ssh-ed25519 AAAA ann\" in \"/home/ann/.ssh/authorized_keys\" mode 0600 owner ann\nline absent in \"/home/ops/.ssh/authorized_keys\" matching \" bob$\"",
    },
    Habit {
        words: &["validate"],
        advice: "check the file on the next line; with `on failure undo`, the old one is put back at once",
        place: Place::Runbook,
        example: "step \"Allow sudo\" on members on failure undo {\n  upload \"ann\" to \"/etc/sudoers.d/ann\" mode 0440\n  shell \"visudo -c\" changes nothing\n}",
    },
    Habit {
        words: &["daemon_reload"],
        advice: "remove it: systemd reads its units again whenever one is written",
        place: Place::Runbook,
        example: "",
    },
    Habit {
        words: &["stat"],
        advice: "ask a program in the step's first line",
        place: Place::StepOption,
        example: "when succeeds(members, \"test -e /etc/app.conf\")",
    },
    Habit {
        words: &["ansible_managed"],
        advice: "write `Written by runbook` instead",
        place: Place::File,
        example: "",
    },
];
