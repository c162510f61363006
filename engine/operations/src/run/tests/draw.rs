//! Draws a runbook, how its run stops, and what changes before the operator returns.

use runbook_sim::campaign::Rng;

pub const MEMBERS: [&str; 3] = ["etcd1", "etcd2", "etcd3"];
pub const OTHERS: [&str; 2] = ["web1", "web2"];
/// The successor in a `replace`.
pub const SPARE: &str = "etcd4";

#[derive(Clone, Debug)]
pub enum Work {
    /// The text of a runbook.
    Own(String),
    /// A shipped runbook, and its values for `-e`.
    Shipped(&'static str, &'static [&'static str]),
}

/// What happens during the first command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Killed,
    /// The operator answers no under `--step`, which stops a run as Ctrl-C does.
    Interrupted,
    DiskFills,
    CommandsFail {
        host: &'static str,
        is_curable: bool,
    },
    HostGoesOff {
        host: &'static str,
        is_for_good: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    HostDies(&'static str),
    HostIsOff(&'static str),
    /// Its machine was deleted.
    HostLeavesInventory(&'static str),
    InventoryMoves,
    LoginChanges,
    OtherControlNode,
    /// 512 bytes of the control node's journal, at this many percent of its length.
    JournalIsZeroed(usize),
    JournalIsCutOff(usize),
    JournalIsDeleted,
    DiskFills,
    Backup,
    ReadingRun,
    ChangingRun,
    MinutePasses,
}

/// What the operator types first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    LastScreen,
    Status,
    Last { subcommand: &'static str, with_inventory: bool },
}

#[derive(Clone, Debug)]
pub struct Draw {
    pub work: Work,
    /// Each with the number of the event at which it happens.
    pub stops: Vec<(usize, Stop)>,
    pub changes: Vec<Change>,
    pub opening: Opening,
}

const SHIPPED: [Work; 4] = [
    Work::Shipped("rolling-restart", &[]),
    Work::Shipped("replace", &["member=etcd1", "with=etcd4"]),
    Work::Shipped("replace", &["member=etcd3"]),
    Work::Shipped("scale-down", &["member=etcd2"]),
];

impl Draw {
    pub fn from_seed(seed: u64) -> Self {
        let mut dice = Dice { rng: Rng::new(seed), steps: 0, can_undo: true };
        let work = if dice.rng.chance(15) { dice.one_of(&SHIPPED) } else { dice.runbook() };
        let events = if matches!(work, Work::Own(_)) { 24 } else { 70 };
        let stops = (0..dice.one_of(&[1, 1, 2])).map(|_| (dice.rng.below(events), dice.stop()));
        let stops = stops.collect();
        let changes = (0..dice.one_of(&[0, 1, 1, 2, 3])).map(|_| dice.change()).collect();
        let last = Opening::Last {
            subcommand: dice.one_of(&["resume", "resume", "rollback", "unlock"]),
            with_inventory: dice.rng.chance(40),
        };
        let opening = dice.one_of(&[Opening::LastScreen, Opening::Status, last]);
        Self { work, stops, changes, opening }
    }
}

struct Dice {
    rng: Rng,
    /// How many steps were drawn.
    steps: usize,
    /// False after a point of no return.
    can_undo: bool,
}

impl Dice {
    fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len())].clone()
    }

    fn host(&mut self) -> &'static str {
        self.one_of(&[&MEMBERS[..], &OTHERS].concat())
    }

    fn stop(&mut self) -> Stop {
        let host = self.host();
        let is_easy = self.rng.chance(60);
        self.one_of(&[
            Stop::Killed,
            Stop::Killed,
            Stop::Interrupted,
            Stop::DiskFills,
            Stop::CommandsFail { host, is_curable: is_easy },
            Stop::HostGoesOff { host, is_for_good: !is_easy },
        ])
    }

    fn change(&mut self) -> Change {
        let host = self.host();
        let percent = self.rng.below(100);
        self.one_of(&[
            Change::HostDies(host),
            Change::HostIsOff(host),
            Change::HostLeavesInventory(host),
            Change::InventoryMoves,
            Change::LoginChanges,
            Change::OtherControlNode,
            Change::JournalIsZeroed(percent),
            Change::JournalIsCutOff(percent),
            Change::JournalIsDeleted,
            Change::DiskFills,
            Change::Backup,
            Change::ReadingRun,
            Change::ChangingRun,
            Change::MinutePasses,
        ])
    }

    fn runbook(&mut self) -> Work {
        let mut top = String::new();
        let members = if self.rng.chance(50) {
            top += "target members = group(etcd)\nwarn reachable(members)\n";
            "members"
        } else {
            "group(etcd)"
        };
        top += self.one_of(&["", "", "require succeeds(group(web), \"true\")\n"]);

        let mut procedures = String::new();
        let mut items = String::new();
        for _ in 0..=self.rng.below(3) {
            items += &self.item(members, &mut procedures);
        }
        if self.rng.chance(20) {
            let hosts = self.hosts(members);
            items += &format!(
                "finally {{\nstep \"Tidy\" on {hosts} {{ shell \"work tidy\" changes nothing }}\n}}\n"
            );
        }
        let rollback = if self.can_undo {
            "on failure { rollback }\n"
        } else {
            "on failure { rollback before irreversible, else pause }\n"
        };
        let on_failure = self.one_of(&["", "on failure { pause }\n", rollback]);
        Work::Own(format!(
            "{procedures}runbook own {{\nabout \"Drawn.\"\nedition 1\n{top}{items}{on_failure}}}\n"
        ))
    }

    fn hosts(&mut self, members: &str) -> String {
        let forms = ["M", "M", "first(M)", "group(web)", "M union group(web)"];
        self.one_of(&forms).replace('M', members)
    }

    fn title(&mut self) -> String {
        self.steps += 1;
        format!("\"Step {}\"", self.steps)
    }

    fn item(&mut self, members: &str, procedures: &mut String) -> String {
        let hosts = self.hosts(members);
        match self.rng.below(12) {
            0 => format!("for m in {hosts} {{\n{}{}}}\n", self.step("m"), self.step("m")),
            1 => {
                self.can_undo = false;
                format!("irreversible confirm \"Drawn.\"\n{}", self.step(&hosts))
            }
            2 => format!("confirm \"Drawn?\"\n{}", self.step(&hosts)),
            3 => format!("step {} on here {{ {} }}\n", self.title(), self.shell()),
            4 => format!(
                "step {} on {members} rolling quorum-safe {{\nrequire quorum-safe({members})\n\
                 service etcd restarted\nensure cluster-healthy({members}) within 20s\n}}\n",
                self.title()
            ),
            5 => format!(
                "confirm \"Drawn?\"\noutage \"Drawn.\" {{\nstep {} on {members} {{ service etcd stopped disabled }}\n{}\
                 step {} on {members} {{\nservice etcd running enabled\n\
                 ensure cluster-healthy({members}) within 20s\n}}\n}}\n",
                self.title(),
                self.step(&hosts),
                self.title()
            ),
            6 => {
                let step = self.step("hosts");
                let name = format!("part{}", self.steps);
                *procedures +=
                    &format!("procedure {name}(hosts: target) \"Drawn.\" {{\n{step}}}\n");
                format!("{name}({hosts})\n")
            }
            7 => {
                let name = format!("some{}", self.steps);
                let role = self.one_of(&["leader", "followers"]);
                format!("target {name} = {role}({members}) expect any\n{}", self.step(&name))
            }
            _ => self.step(&hosts),
        }
    }

    fn step(&mut self, hosts: &str) -> String {
        let title = self.title();
        let order = self.one_of(&["", "", " parallel", " rolling 1"]);
        let option = self.one_of(&[
            "",
            "",
            "",
            " on unreachable skip",
            " on unreachable wait 10s",
            " on failure undo",
            " retry 1 every 1s",
        ]);
        let number = self.steps;
        let first = self.one_of(&[
            String::new(),
            format!("directory \"/srv/{number}\"\n"),
            format!("line \"step={number}\" in \"/etc/app.conf\"\n"),
        ]);
        format!("step {title} on {hosts}{order}{option} {{\n{first}{}\n}}\n", self.shell())
    }

    /// [`Stop::CommandsFail`] finds these commands by the word `work`.
    fn shell(&mut self) -> String {
        let forms = [
            "",
            " changes nothing",
            " leaves etcd",
            " creates \"/srv/doneN\"",
            " check \"test N\" undo { shell \"work back N\" }",
            " undo { shell \"work back N\" }",
        ];
        let forms = if self.can_undo { &forms[..] } else { &forms[..4] };
        let form = self.one_of(forms);
        let name = if form == " changes nothing" { "read" } else { "once" };
        format!("shell \"work {name} N\"{form}").replace('N', &self.steps.to_string())
    }
}
