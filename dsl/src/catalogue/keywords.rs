//! The keywords of the language, for `explain` and for editors.

/// Where a keyword can be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    File,
    /// Also in a procedure or an outage, where fewer lines are allowed.
    Runbook,
    StepOption,
    Step,
    AfterGuard,
    AfterVerb,
    OnFailure,
    Test,
    Value,
}

impl Place {
    pub fn keywords(self) -> impl Iterator<Item = &'static KeywordEntry> {
        KEYWORDS.iter().filter(move |entry| entry.places.contains(&self))
    }
}

#[derive(Clone, Copy, Debug)]
pub struct KeywordEntry {
    pub name: &'static str,
    /// The example is for the first one.
    pub places: &'static [Place],
    /// Syntax. Placeholders are in upper case or in quotation marks.
    pub form: &'static str,
    /// Description.
    pub doc: &'static str,
    /// Example lines of a file. They can import the files that runbook ships.
    pub example: &'static str,
}

impl KeywordEntry {
    /// All keywords in its syntax, such as `retry` and `every`.
    pub fn words(&self) -> impl Iterator<Item = &'static str> {
        self.form.split('"').step_by(2).flat_map(lower_case_words)
    }

    /// The words that its description quotes, such as those of a test's lines.
    pub(crate) fn quoted_words(&self) -> impl Iterator<Item = &'static str> {
        self.doc.split('`').skip(1).step_by(2).flat_map(lower_case_words)
    }
}

fn lower_case_words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '-');
    words.filter(|word| word.starts_with(char::is_lowercase))
}

const TEST: &str = r#"Runs the file's runbook against a simulated cluster. `runbook test` runs the tests; it contacts no hosts and reads no inventory.

  `given` sets up the cluster, the files and the run:
    `cluster of 3` (hosts etcd1 to etcd3 in the group `etcd`), `1 fresh host` (added after them), `inventory without etcd3`, `group apiserver of 2`
    `etcd2 is down`, or `dead`, `unreachable`, `a learner`; `etcd2 and etcd3 are down`
    `snapshot is corrupt`, or `missing`, `of another cluster`, `of version "3.6.0"`; `snapshot` is a parameter of type path
    `version "3.5.9"`, `alarm nospace`, `100 keys`, `revision 5000`
    `key "/ops/freeze" = "on"`; `member.db_size = 1GiB`, also `db_size_in_use` and `quota`, and `member.alarm = "corrupt"`, with `on etcd2` for one member
    `param NAME = VALUE`, `var NAME = VALUE` (an inventory variable), `override NAME`
  `file "/etc/x" = "TEXT"`, `program "curl" fails`, or `succeeds`, `prints "TEXT"`; add `on etcd2` for one host

  `when` makes something happen during the run:
    `etcd2 is dead before "STEP"`; also `in` or `after` a step; also `down`, `unreachable`, `back`
    `connection to etcd2 drops in "STEP"`, `etcd2 fails in "STEP"`, `runbook is killed after "STEP"`
    `key "/ops/freeze" = "on" in "STEP"`: a client writes the key
    after the run has stopped: `etcd2 is back`, `operator resumes`, `operator rolls back`

  `expect` checks the result:
    how the run ends: `done`, `failed`, `refused by GUARD`, `unreachable`, `rolled back`, `unknown`, `stuck`, `bad input`, `interrupted`
    `nothing changed`
    `file "/etc/x" = "TEXT"`, `program "curl" ran`, or `never ran`; add `on etcd2` for one host
  conditions that must hold at the end"#;

pub static KEYWORDS: &[KeywordEntry] = &[
    KeywordEntry {
        name: "runbook",
        places: &[Place::File],
        form: "runbook NAME { ... }",
        doc: "Says what should happen to a cluster, and which conditions must hold. A file has at most one. `runbook new` writes one to start from.",
        example: "runbook hello {\n  about \"Check that the hosts respond.\"\n  edition 1\n  ensure reachable(group(etcd))\n}",
    },
    KeywordEntry {
        name: "about",
        places: &[Place::Runbook],
        form: "about TEXT",
        doc: "Says in one sentence what the runbook does. Every plan starts with it. Required.",
        example: "about \"Restart the members one at a time.\"",
    },
    KeywordEntry {
        name: "edition",
        places: &[Place::Runbook, Place::File],
        form: "edition 1",
        doc: "The version of the language, so that a later one can't change what the file means. Required.",
        example: "edition 1",
    },
    KeywordEntry {
        name: "param",
        places: &[Place::Runbook],
        form: "param NAME: TYPE [= DEFAULT] [\"what it is\"]",
        doc: "A value that is set with `-e NAME=VALUE`, or by an inventory variable of this name. It's required unless it has a default or its type ends in `?`. `runbook explain types` lists the types.",
        example: "param patience: duration = 5m   \"how long a restart may take\"",
    },
    KeywordEntry {
        name: "target",
        places: &[Place::Runbook],
        form: "target NAME = HOSTS [expect COUNT | COUNT ... | any]",
        doc: "Names a set of hosts. `expect` says how many there may be; `expect any` also allows none. Without it, there must be at least one.",
        example: "target voters = group(etcd)   expect 3 | 5",
    },
    KeywordEntry {
        name: "let",
        places: &[Place::Runbook],
        form: "let NAME = VALUE",
        doc: "Names a value for the lines below, and for templates.",
        example: "let room = 3 * 64MiB",
    },
    KeywordEntry {
        name: "done",
        places: &[Place::Runbook],
        form: "done when CONDITION",
        doc: "If the condition holds before the run, there is nothing to do.",
        example: "done when cluster-formed",
    },
    KeywordEntry {
        name: "require",
        places: &[Place::Runbook, Place::Step],
        form: "require CONDITION [else TEXT] [override NAME]",
        doc: "Refuses to continue unless the condition holds: guards and comparisons, joined by `and`, `or` and `not`. Above the first step, it's checked before anything changes. At the top of a step, it's checked before each host. `runbook explain guards` lists the built-in guards.",
        example: "require cluster-healthy",
    },
    KeywordEntry {
        name: "warn",
        places: &[Place::Runbook, Place::Step],
        form: "warn CONDITION [else TEXT]",
        doc: "Like `require`, but only warns.",
        example: "warn clocks-agree",
    },
    KeywordEntry {
        name: "ensure",
        places: &[Place::Runbook, Place::Step],
        form: "ensure CONDITION [within DURATION] [else TEXT]",
        doc: "Fails the run unless the condition becomes true. At the end of a rolling step, the next host waits for it.",
        example: "ensure cluster-healthy within 2m",
    },
    KeywordEntry {
        name: "step",
        places: &[Place::Runbook, Place::OnFailure],
        form: "step TITLE on HOSTS | here [OPTION ...] { ... }",
        doc: "Work on hosts: first what it requires, then verbs in order, then what it ensures. The next line starts when all hosts are done. A step on `here` runs its programs on the control node, with your environment. `runbook explain verbs` lists the verbs.",
        example: "step \"Create the directory\" on members parallel {\n  directory \"/srv/app\" mode 0750\n}",
    },
    KeywordEntry {
        name: "outage",
        places: &[Place::Runbook],
        form: "outage REASON { ... }",
        doc: "Steps during which the cluster may lose quorum. Only here can all members stop at once, or their data be replaced.",
        example: "outage \"all members restart\" {\n  step \"Restart\" on members parallel {\n    service etcd restarted\n  }\n}",
    },
    KeywordEntry {
        name: "run",
        places: &[Place::Runbook],
        form: "run PATH [on CLUSTER] [with NAME = VALUE, ...] [when CONDITION]",
        doc: "Does what another runbook does, in the same plan and under the same lock. Its parameters that aren't set here become parameters of this runbook. It finds the cluster as the earlier steps leave it, and the plan is refused if its guards won't hold by then. Its opening question is asked before the run's first change. The line can be in a loop. With `on`, it saves a snapshot of another cluster while this run is planned: CLUSTER is a group, or an inventory's path in quotation marks. In a value, `run.id` is the run's ID.",
        example: "run \"rolling-restart.etcdrb\" with patience = 10m",
    },
    KeywordEntry {
        name: "then",
        places: &[Place::Runbook],
        form: "then run PATH [with NAME = VALUE, ...] [when CONDITION]",
        doc: "Starts another runbook after this one has finished, as a run of its own with its plan, prompt, lock and journal. Use it instead of `run` if that plan needs what this run produces, such as a file that a step fetches. `with` and `when` can use outputs of the steps. These lines come last. After a saved plan or a fleet's run, their commands are printed, and not run.",
        example: "step \"Fetch it\" on here {\n  shell \"./fetch-newest\" gives file leaves etcd\n}\nthen run \"restore.etcdrb\" with snapshot = file",
    },
    KeywordEntry {
        name: "finally",
        places: &[Place::Runbook],
        form: "finally { ... }",
        doc: "Steps that run at the end of the block around them, also after a failure or a rollback. They don't run if no step of that block has begun, and they are never undone. A rollback of the block's work repeats its setup step first, and these steps afterwards.",
        example: "step \"Stop the timer\" on members {\n  service backup.timer stopped\n}\nfinally {\n  step \"Start the timer\" on members {\n    service backup.timer running\n  }\n}",
    },
    KeywordEntry {
        name: "confirm",
        places: &[Place::Runbook],
        form: "confirm QUESTION [when CONDITION]",
        doc: "Asks the operator before the run continues. `--yes` answers in advance.",
        example: "confirm \"Restart {cluster} now?\"",
    },
    KeywordEntry {
        name: "irreversible",
        places: &[Place::Runbook],
        form: "irreversible [confirm] TEXT [when CONDITION]",
        doc: "The point of no return: what was done before it can't be undone afterwards. Someone must confirm it, here or in an earlier `confirm`.",
        example: "irreversible confirm \"Let clients write to {cluster} again?\"",
    },
    KeywordEntry {
        name: "on failure",
        places: &[Place::Runbook],
        form: "on failure { ... }",
        doc: "What happens after a step fails: `pause`, which is the default, or `rollback`. Steps with `shell` lines can follow, for example to send a message.",
        example: "on failure { rollback }",
    },
    KeywordEntry {
        name: "pause",
        places: &[Place::OnFailure],
        form: "on failure { pause }",
        doc: "Leaves everything as it is after a failure. Continue with `runbook resume`, or go back with `runbook rollback`.",
        example: "pause",
    },
    KeywordEntry {
        name: "rollback",
        places: &[Place::OnFailure],
        form: "on failure { rollback [before irreversible, else pause] }",
        doc: "Undoes the run's changes after a failure, the last one first. A runbook with `irreversible` needs the long form.",
        example: "rollback",
    },
    KeywordEntry {
        name: "parallel",
        places: &[Place::StepOption],
        form: "parallel",
        doc: "Works on all hosts of the step at once. This is the default, except that a program runs on only as many members as quorum can spare.",
        example: "parallel",
    },
    KeywordEntry {
        name: "rolling",
        places: &[Place::StepOption],
        form: "rolling COUNT | quorum-safe",
        doc: "Works on this many hosts at a time, or on as many as can stop without losing quorum.",
        example: "rolling 1",
    },
    KeywordEntry {
        name: "leader last",
        places: &[Place::StepOption],
        form: "leader last",
        doc: "Works on the leader's host last, which avoids needless elections.",
        example: "rolling 1 leader last",
    },
    KeywordEntry {
        name: "timeout",
        places: &[Place::StepOption],
        form: "timeout DURATION",
        doc: "Limits the time for each host.",
        example: "timeout 5m",
    },
    KeywordEntry {
        name: "retry",
        places: &[Place::StepOption],
        form: "retry COUNT every DURATION",
        doc: "Tries a host again up to this many times, with this pause.",
        example: "retry 3 every 5s",
    },
    KeywordEntry {
        name: "on unreachable",
        places: &[Place::StepOption],
        form: "on unreachable fail | wait DURATION | skip",
        doc: "What to do if a host doesn't respond: fail, which is the default; keep trying for this long, also if the host is off when the run starts; or skip the host and say so at the end.",
        example: "on unreachable wait 2m",
    },
    KeywordEntry {
        name: "on failure undo",
        places: &[Place::StepOption],
        form: "on failure undo",
        doc: "Undoes the step at once on a host where it fails, then ends the run. Other hosts keep their changes.",
        example: "on failure undo",
    },
    KeywordEntry {
        name: "on failure warn",
        places: &[Place::StepOption],
        form: "on failure warn",
        doc: "Goes on with a warning if the step fails, takes too long, or can't reach a host.",
        example: "on failure warn",
    },
    KeywordEntry {
        name: "when",
        places: &[Place::StepOption],
        form: "when CONDITION",
        doc: "Skips the step unless the condition holds; the plan decides that. A comparison such as `a == b` is evaluated for each host. `run`, `then run` and `confirm` can have a `when`, too.",
        example: "when not cluster-formed(members)",
    },
    KeywordEntry {
        name: "else",
        places: &[Place::AfterGuard],
        form: "CONDITION else TEXT",
        doc: "Tells the operator what to do if the condition is violated.",
        example: "require cluster-healthy(members) else \"Repair the cluster first.\"",
    },
    KeywordEntry {
        name: "override",
        places: &[Place::AfterGuard],
        form: "require CONDITION override NAME",
        doc: "Lets the operator skip the guard with `--override NAME --reason TEXT`. The journal keeps the reason.",
        example: "require cluster-healthy(members) override restart-sick",
    },
    KeywordEntry {
        name: "within",
        places: &[Place::AfterGuard],
        form: "ensure CONDITION within DURATION",
        doc: "How long to wait for the condition to hold.",
        example: "ensure same-hash(members) within 1m",
    },
    KeywordEntry {
        name: "undo",
        places: &[Place::AfterVerb],
        form: "VERB undo { VERB ... }",
        doc: "What a rollback does for this line, instead of the verb's own undo.",
        example: "service chrony stopped undo { service chrony running }",
    },
    KeywordEntry {
        name: "with",
        places: &[Place::AfterVerb],
        form: "shell PROGRAM with NAME = VALUE, ...",
        doc: "Passes values to a program and its `check`, which see them as `$NAME`. They are data, and never run as code. A value can be a secret, which is never stored.",
        example: "shell \"getent hosts $name\" changes nothing with name = host.name",
    },
    KeywordEntry {
        name: "given",
        places: &[Place::Test],
        form: "given FACT | param NAME = VALUE | var NAME = VALUE",
        doc: "The situation when a test's run begins. `runbook explain test` lists the facts.",
        example: "given etcd3 is down",
    },
    KeywordEntry {
        name: "when",
        places: &[Place::Test],
        form: "when EVENT",
        doc: "What happens during a test's run. `runbook explain test` lists the events.",
        example: "when operator resumes",
    },
    KeywordEntry {
        name: "expect",
        places: &[Place::Test],
        form: "expect RESULT | CONDITION",
        doc: "What must be true after a test's run; `runbook explain test` lists the results. After a `target`, it says how many hosts there may be.",
        example: "expect nothing changed",
    },
    KeywordEntry {
        name: "and",
        places: &[Place::Value],
        form: "A and B",
        doc: "True if both are, and false if one of them is, even if the other is unknown.",
        example: "bump > 0 and bump < 10",
    },
    KeywordEntry {
        name: "or",
        places: &[Place::Value],
        form: "A or B",
        doc: "True if one of them is, even if the other is unknown. After an optional parameter, it gives the value to use if that isn't set.",
        example: "bump == 0 or bump > 10",
    },
    KeywordEntry {
        name: "not",
        places: &[Place::Value],
        form: "not A",
        doc: "The opposite of a value or a guard. The opposite of unknown is unknown.",
        example: "not (bump == 0)",
    },
    KeywordEntry {
        name: "true",
        places: &[Place::Value],
        form: "true | false",
        doc: "The values of type `bool`.",
        example: "true",
    },
    KeywordEntry {
        name: "union",
        places: &[Place::Value],
        form: "HOSTS union HOSTS",
        doc: "The hosts that are in either set.",
        example: "members union group(apiserver)",
    },
    KeywordEntry {
        name: "except",
        places: &[Place::Value],
        form: "HOSTS except HOSTS",
        doc: "The hosts of the first set that aren't in the second.",
        example: "members except first(members)",
    },
    KeywordEntry {
        name: "in",
        places: &[Place::Value],
        form: "VALUE in LIST",
        doc: "Holds if the list has the value, the map has the name, or the host is among the hosts. `not in` is the opposite.",
        example: "member.version in [\"3.5.16\", \"3.5.21\"]",
    },
    KeywordEntry {
        name: "where",
        places: &[Place::Value],
        form: "HOSTS where CONDITION",
        doc: "The hosts for which the condition holds when the plan is made, with `host` and `member` bound to each of them. The plan is refused if the condition is unknown for a host.",
        example: "members where member.role == \"follower\"",
    },
    KeywordEntry {
        name: "on",
        places: &[Place::AfterGuard],
        form: "CONDITION on HOSTS",
        doc: "Holds if the condition holds for each of the hosts, with `host` and `member` bound to it. In a step, a condition without `on` is about the hosts that are next.",
        example: "require member.db_size < 2GiB on members",
    },
    KeywordEntry {
        name: "for",
        places: &[Place::Runbook, Place::Step],
        form: "for NAME in LIST | HOSTS [leader last] { ... }",
        doc: "Repeats steps, or verbs in a step, for each value of a list, in its order. The plan shows every line with its values. The list is a list in brackets, a parameter of type `list(...)` or `map(...)`, or a function such as `version-path`. A loop over hosts does several steps for one host before the next: write `on NAME`. NAME has the fields of `member`, but `NAME.name` and `NAME.address` are the host's. Loops can be nested, and templates see NAME.",
        example: "for dir in [\"/srv/a\", \"/srv/b\"] {\n  step \"Create {dir}\" on members parallel {\n    directory dir mode 0750\n  }\n}",
    },
    KeywordEntry {
        name: "import",
        places: &[Place::File],
        form: "import PATH",
        doc: "Imports the procedures and guards of another file. The path is relative to the importing file. If that file doesn't exist, runbook looks for a shipped library of that name (`runbook view` lists them), and then in RUNBOOK_PATH. Write imports at the top of a file. A file sees only its own procedures and those that it imports itself. A saved plan becomes stale when an imported file changes.",
        example: "import \"lib/members.etcdrb\"",
    },
    KeywordEntry {
        name: "procedure",
        places: &[Place::File],
        form: "procedure NAME(PARAMETER: TYPE [= DEFAULT], ...) [around run | outage] [\"what it does\"] { ... }",
        doc: "Names a group of runbook lines so that they can be reused. Call it with `NAME(ARGUMENT, ...)` on a line of a runbook, an outage or another procedure. Parameters have the same types as `param`, plus `target` for hosts (`target?` if it can be empty). A call can leave out the last arguments if they have defaults. A procedure sees only its own parameters and the names of the language, not those of the runbook that calls it. Guards above its first step are checked before the run begins. Calls are inlined: `runbook check` applies the same safety rules as if the lines were written in the runbook. With `around`, it is a hook: nothing calls it, its steps come before every run or outage, and its `finally` comes after. The inventory names the files with a site's hooks in `etcd_hooks`.",
        example: "procedure prove(members: target, patience: duration) \"The members agree.\" {\n  ensure same-hash(members) within patience\n}",
    },
    KeywordEntry {
        name: "guard",
        places: &[Place::File],
        form: "guard NAME(PARAMETER: TYPE [= DEFAULT], ...) = CONDITION [else TEXT]",
        doc: "Names a condition, which then works like a built-in guard. It reads `key(...)`, `setting(...)`, `output(...)`, facts and `member.*` again at each check. It sees only its own parameters, and can use other guards. Its `else` is the help for lines that have none. In a hook, `require` checks it again before each host of every runbook. `runbook explain NAME` shows a guard of a file in the working directory or in RUNBOOK_PATH.",
        example: "guard no-freeze() = (key(\"/ops/freeze\") or \"off\") == \"off\"\n  else \"A change freeze is on.\"",
    },
    KeywordEntry {
        name: "test",
        places: &[Place::File],
        form: "test \"what it shows\" { given FACT ... when EVENT ... expect RESULT ... }",
        doc: TEST,
        example: "test \"refuses while a member is down\" {\n  given cluster of 3\n  given etcd3 is down\n  expect refused by cluster-healthy\n  expect nothing changed\n}",
    },
];
