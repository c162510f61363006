//! Every kind of diagnostic, in one table: name, severity, explanation.

use runbook_text::template::{ANSIBLE_FILTERS, ANSIBLE_TESTS, PYTHON_METHODS};

use crate::catalogue::{FUNCTIONS, Place, TYPES};

/// Whether a diagnostic stops a runbook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The runbook is refused.
    Error,
    /// The runbook may run; a reviewer should look.
    Warning,
}

#[derive(Clone, Copy, Debug)]
pub struct CodeEntry {
    pub code: Code,
    /// For example `runbook::check::unknown_verb`.
    pub name: &'static str,
    pub severity: Severity,
    /// One paragraph: what it means and how to fix it.
    pub explanation: &'static str,
}

impl CodeEntry {
    /// The explanation, followed by the words that the catalogue allows where the error is.
    pub fn full_explanation(&self) -> String {
        let (title, words): (&str, Vec<&str>) = match self.code {
            Code::UnknownStatement => {
                let keywords = Place::Runbook.keywords();
                ("The first words", keywords.map(|e| e.name).collect())
            }
            Code::UnknownType => ("The types", TYPES.iter().map(|e| e.name).collect()),
            Code::UnknownFunction => ("The functions", FUNCTIONS.iter().map(|e| e.name).collect()),
            Code::UnknownFilter => {
                let lists = [ANSIBLE_FILTERS, ANSIBLE_TESTS, PYTHON_METHODS].into_iter();
                let names = lists.flat_map(|list| list.split(' '));
                ("The filters, tests and methods besides minijinja's", names.collect())
            }
            _ => return self.explanation.to_owned(),
        };
        format!("{} {title} are `{}`.", self.explanation, words.join("`, `"))
    }
}

macro_rules! codes {
    ($($severity:ident $variant:ident $name:literal $explanation:literal)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = $explanation] $variant,)*
        }

        /// In the order of the reference.
        pub static CODES: &[CodeEntry] = &[
            $(CodeEntry {
                code: Code::$variant,
                name: $name,
                severity: Severity::$severity,
                explanation: $explanation,
            },)*
        ];
    };
}

codes! {
    Error Syntax "runbook::parse::syntax"
        "The words here don't fit the language. The message lists what could be here instead. Each line is parsed on its own, so several such errors are independent of each other."
    Error UnknownStatement "runbook::parse::unknown_statement"
        "Each line of a runbook begins with a word that says what it is, or calls a procedure: `name(...)`. Verbs such as `service` belong inside a step."
    Error AnsibleHabit "runbook::parse::ansible_habit"
        "This is how Ansible says it. The message shows the matching lines of a runbook; `runbook explain ansible` lists all of them."
    Error UnclosedText "runbook::parse::unclosed_text"
        "Text begins and ends with a quotation mark on the same line. Multi-line text goes between triple quotation marks."
    Error UnclosedBracket "runbook::parse::unclosed_bracket"
        "Every `{`, `(` and `[` must be closed. The message points to the bracket that is left open and, if the indentation shows it, to the line that lacks the closing one."
    Error UnmatchedBracket "runbook::parse::unmatched_bracket"
        "A closing bracket has no opening bracket, or closes one of another kind."
    Error BadCharacter "runbook::parse::bad_character"
        "Outside quoted text and comments, a runbook consists of letters, digits and the language's punctuation. Typographic quotation marks, invisible characters and control characters are refused everywhere, because a reviewer could miss them."
    Error BadNumber "runbook::parse::bad_number"
        "Numbers are whole: `3`, `1_000_000`. Only permission bits have a leading zero: `0644`, in octal. Sizes need a unit (`200MiB`, `2GB`), and so do durations (`90s`, `1m30s`). Values must fit in 64 bits."
    Error BadText "runbook::parse::bad_text"
        "In text, braces hold an expression: `\"{run.id}\"`. For a literal brace, write `{{`. A backslash must be followed by `\"`, `\\`, `n`, `t` or `r`. In triple-quoted text nothing is special."
    Error MixedAndOr "runbook::parse::mixed_and_or"
        "After `when` and `done when`, a condition that has both `and` and `or` needs parentheses that say which comes first: `a and (b or c)`, or `(a and b) or c`."
    Error TooDeep "runbook::parse::too_deep"
        "Brackets nest at most 32 deep, and an expression has at most 256 parts. No real runbook needs more; the limit keeps malicious input from exhausting the machine."
    Error TooLarge "runbook::parse::too_large"
        "A runbook can be at most 4 MiB, including the files it imports. A template can be at most 16 MiB."
    Error NoRunbook "runbook::parse::no_runbook"
        "A file must contain exactly one `runbook NAME { ... }`, or procedures for other files to import."

    Error FormatDiffers "runbook::format::differs"
        "The formatter parses its own output and compares it with the original. Here they differed, so the file was left unchanged. This is a bug in runbook: please report it and attach the file."

    Error MissingAbout "runbook::check::missing_about"
        "`about \"...\"` says in one sentence what the runbook does. Every plan starts with it, so that reviewers know what they are approving."
    Error MissingEdition "runbook::check::missing_edition"
        "`edition 1` pins the meaning of the language in this file: a later edition can't change what the runbook does."
    Error UnsupportedEdition "runbook::check::unsupported_edition"
        "This version of runbook supports edition 1 only."
    Error Duplicate "runbook::check::duplicate"
        "This is allowed only once: otherwise one of the two would be silently ignored."
    Error Misplaced "runbook::check::misplaced"
        "Parameters, targets, lets and requirements are evaluated before a run begins, so they go at the top level of the runbook, above the first step. An outage can contain steps, confirmations and `ensure`. A procedure can contain the same, plus outages, and `require` above the first of them. Imports go at the top of the file."
    Error DuplicateName "runbook::check::duplicate_name"
        "Parameters, targets and lets share one set of names, so each name can be declared only once."
    Error ShadowedName "runbook::check::shadowed_name"
        "`run`, `cluster`, `host`, `member`, `initial_cluster`, `token` and `state` are built-in names. A parameter, target or let can't reuse them, except that a parameter can be called `member`."
    Error UndefinedName "runbook::check::undefined_name"
        "A name must be a parameter, target or let that is declared above its first use, or a built-in name: `run.id`, `cluster`, and inside a step `host.*` and `member.*`. A procedure sees only its own parameters and the built-in names, not those of the runbook that calls it."
    Error UnusedParameter "runbook::check::unused_parameter"
        "A parameter that nothing reads has no effect, which misleads whoever sets it."
    Error UnusedTarget "runbook::check::unused_target"
        "A target that no step or guard uses suggests that its hosts are taken care of when they aren't."
    Error UnusedLet "runbook::check::unused_let"
        "If nothing reads a `let`, a step was probably meant to use it."
    Error BadImport "runbook::check::bad_import"
        "`import` takes a path below the importing file's directory, or below the library that ships with runbook: `import \"lib/members.etcdrb\"`. Absolute paths, `..` and expressions aren't allowed."
    Error ImportMissing "runbook::check::import_missing"
        "The imported file isn't below the importing file's directory, isn't in RUNBOOK_PATH and doesn't ship with runbook, or it can't be read."
    Error ImportCycle "runbook::check::import_cycle"
        "A file imports or runs itself, directly or through other files. Move what both files need into a third one."
    Error NotALibrary "runbook::check::not_a_library"
        "Only files of procedures can be imported. A file with a runbook can be run but not imported; a file of procedures can be imported but not run."
    Error UnusedImport "runbook::check::unused_import"
        "No procedure or guard from the imported file is used. The import misleads readers, and edits to that file would make saved plans stale for no reason."
    Error DuplicateProcedure "runbook::check::duplicate_procedure"
        "A file's own procedures and the ones it imports share one set of names, so each name can be used only once. The same goes for guards."
    Error UnknownProcedure "runbook::check::unknown_procedure"
        "A line `name(...)` calls a procedure from the same file, or from a file that it imports directly. Imports of the imported file aren't visible here."
    Error RecursiveProcedure "runbook::check::recursive_procedure"
        "A procedure calls itself or a guard uses itself, directly or through others, so it would never end."
    Error UnusedProcedure "runbook::check::unused_procedure"
        "The runbook never uses one of its own procedures or guards, and was probably meant to. Those for other runbooks belong in a library."
    Error TooManyItems "runbook::check::too_many_items"
        "With its procedure calls inlined, a runbook has at most 2,000 lines. Calls nest at most 16 deep, an argument grows to at most 256 parts, a guard expands to at most 500 parts, and a runbook imports at most 64 files. No real runbook needs more; the limits keep malicious input from exhausting the machine."
    Error UnknownType "runbook::check::unknown_type"
        "Each parameter has a type. A `?` after the type makes a parameter optional. A procedure's parameter can also be a `target` (`target?` if it may have no hosts)."
    Error WrongType "runbook::check::wrong_type"
        "The value has a different type than expected here. Sizes and durations aren't plain numbers: write `64MiB`, `30s`."
    Error UnknownVerb "runbook::check::unknown_verb"
        "A line in a step begins with a verb, or with `require`, `warn` or `ensure`. `runbook explain VERB` shows a verb and its arguments."
    Error UnknownGuard "runbook::check::unknown_guard"
        "A guard is a named condition. It is built in, or defined with `guard NAME(...) = CONDITION` in the same file or in a file that it imports directly."
    Warning FixedCondition "runbook::check::fixed_condition"
        "An `ensure`, and a `require` in a step, are checked during the run. Parameters, lets and `chosen(...)` keep the value that they had when the plan was made, so a later check or a wait can't notice a change. A condition reads `key(...)`, `setting(...)`, `output(...)` and `member.*` again only if it has them itself."
    Warning MisleadingCondition "runbook::check::misleading_condition"
        "The condition is valid, but it is easily read as something else. `not succeeds(HOSTS, ...)` holds if the command fails on any one host. After `where`, a guard that omits its members is about all of them."
    Warning FetchedBackup "runbook::check::fetched_backup"
        "A backup is read and verified when the plan is made, before the first step. So a run can't restore a file that one of its own steps fetches, unless that file exists already. `then run` plans the restore after the file is there."
    Warning NeverEqual "runbook::check::never_equal"
        "The text isn't one of the values that the field can have, so `==` never holds and `!=` always does."
    Error UnknownFunction "runbook::check::unknown_function"
        "Functions select hosts, read a file on the control node, list versions of etcd, or run a shell command."
    Error UnknownField "runbook::check::unknown_field"
        "The value has no field with this name."
    Error UnknownWord "runbook::check::unknown_word"
        "Only a few fixed words are allowed here."
    Error MissingArgument "runbook::check::missing_argument"
        "A verb, guard or function is missing a required argument."
    Error ExtraArgument "runbook::check::extra_argument"
        "A verb, guard or function got more arguments than it takes, or the same one twice."
    Error AmbiguousWord "runbook::check::ambiguous_word"
        "A bare word here is always the word itself (the name of a service or user), never the value of a parameter, but a parameter with this name exists. Write `\"{name}\"` for the value, `\"name\"` for the word."
    Error BadCount "runbook::check::bad_count"
        "Counts are whole numbers, starting at 1. If a target may have no hosts, write `expect any`."
    Error HostNameOutsideStep "runbook::check::host_name_outside_step"
        "`host.*`, `member.*` and the output of programs differ per host, so they work only in templates, in the arguments of a step's verbs, after a step's `when`, and in lets that are used there. Titles, other guards and questions are the same for all hosts."
    Error MaybeUnset "runbook::check::maybe_unset"
        "The parameter's type ends in `?`, so it may have no value, but a value is required here."
    Error TemplateMissing "runbook::check::template_missing"
        "Templates are in the `templates` directory next to the runbook, or ship with runbook."
    Error TemplateSyntax "runbook::check::template_syntax"
        "The template isn't valid. Templates use Jinja syntax, as implemented by minijinja."
    Error TemplateUndefined "runbook::check::template_undefined"
        "The template uses a name that has no value. Templates can read parameters, lets, the values of loops, `run.id`, `cluster`, `host.*` and `member.*`. The member's environment file can also read `initial_cluster`, `token` and `state`."
    Error UnknownFilter "runbook::check::unknown_filter"
        "The template uses a filter, a test or a method that doesn't exist. Templates have minijinja's filters and tests, Ansible's common ones, and Python's methods that don't change their value."
    Error SecretExposed "runbook::check::secret_exposed"
        "A secret can be used only in a template whose file is readable by its owner alone (`mode 0600`). Others can see command lines, titles, questions, paths and world-readable files, and the journal records them."
    Error EmptyStep "runbook::check::empty_step"
        "A step without a verb, an `ensure` or a `warn` does nothing. Neither does an empty procedure."
    Error UnreachableStep "runbook::check::unreachable_step"
        "The step can never run: its conditions contradict each other, or it excludes all of its own hosts."
    Error MaybeEmptyTarget "runbook::check::maybe_empty_target"
        "This set of hosts may be empty. A step would then silently do nothing, and a guard would pass without checking anything. If a step may have no hosts, declare them with `target NAME = ... expect any`. Guards on members always need hosts."

    Error StopsVoters "runbook::check::stops_voters"
        "Stopping or restarting members can cost quorum. Outside an `outage`, such a step must go host by host (`rolling 1` or `rolling quorum-safe`) and have `require quorum-safe(members)`, which is checked again before each host. To give up quorum on purpose, use `outage \"why\" { ... }`."
    Error DataOutsideOutage "runbook::check::data_outside_outage"
        "Moving data directories away or restoring them takes every member down. Put it in `outage \"why\" { ... }`, so that the plan shows where the cluster has no quorum."
    Error DataWithoutSnapshot "runbook::check::data_without_snapshot"
        "Data can be moved away or replaced only after a snapshot was verified: add `require snapshot-verified(...)` above the step or in it."
    Error DataWhileRunning "runbook::check::data_while_running"
        "A running member would keep writing to a data directory that is moved or replaced, or would talk to the new cluster. Add `require all-stopped(members)` to the step: it checks every host."
    Error RestoreUnfit "runbook::check::restore_unfit"
        "An older etcd can't read a snapshot from a newer one. `require snapshot-fits(members, snapshot)` checks this before anything stops."
    Error RestoreUntried "runbook::check::restore_untried"
        "A snapshot is trusted only after a test restore on the same host: add `trial-restore` of the same file in an earlier step."
    Error RestoreOtherFile "runbook::check::restore_other_file"
        "The restored file must be the one that was verified: `upload` it from the path in `snapshot-verified` to the path that `restore` reads."
    Error NewStateFormed "runbook::check::new_state_formed"
        "If the cluster already exists, a member that starts with `new` and an empty data directory forms a separate cluster of one. Add `require cluster-absent(members)` to the step, or skip it with `when not cluster-formed(members)`."
    Error RollbackPastIrreversible "runbook::check::rollback_past_irreversible"
        "Nothing can be undone after `irreversible`, so a plain `rollback` can't be promised. Write `on failure { rollback before irreversible, else pause }`."
    Error UndoAfterIrreversible "runbook::check::undo_after_irreversible"
        "An `undo` after `irreversible` never runs, unless its step has `on failure undo`."
    Error ReversibleStart "runbook::check::reversible_start"
        "Once a member serves restored data, clients may write to it, and a rollback would lose those writes. Put `irreversible \"...\"` before the step that starts the members."
    Error IrreversibleUnconfirmed "runbook::check::irreversible_unconfirmed"
        "A person must confirm what can't be undone. Put `confirm \"...?\"` before it, ideally before the first member stops, or write `irreversible confirm \"...?\"`."

    Error VoterAdded "runbook::check::voter_added"
        "A member that is added as a voter counts as a failed voter until its process starts. A cluster of one loses quorum at once. Add the member as a learner, start it, and promote it once it has caught up. This isn't checked inside an `outage`."
    Error SecondAdd "runbook::check::second_add"
        "Start each new member before adding the next. With two members added but not started, the running ones may be too few for quorum, and then nothing can be undone. A step that adds members on several hosts must use `rolling 1` and start the member itself."
    Error DirtyJoin "runbook::check::dirty_join"
        "A new member copies all data from the others. If its data directory still has an old member's data, etcd would start with that instead. Add `require data-dir-empty(...)` for its hosts to the step."
    Error MembershipUnguarded "runbook::check::membership_unguarded"
        "Change members only while all others are healthy. To add or rename one, the step needs `require membership-settled(members)`; to remove one, `require removal-safe(members, leaving)`. Both are checked again before each host. If quorum is already lost, put the step in an `outage`."
    Error MembershipAtOnce "runbook::check::membership_at_once"
        "Change members one at a time (`rolling 1`), so that the guards are checked again before each change."
    Error RemovedLeftRunning "runbook::check::removed_left_running"
        "etcd exits when its member is removed, but its unit keeps restarting it, even after a reboot. Add `service etcd stopped disabled` on the hosts of the removed members, before or after the removal. Dead hosts, `gone(...)`, are exempt: fence them before they come back."
    Error PausesVoters "runbook::check::pauses_voters"
        "A member doesn't respond while it is being defragmented, so it counts as stopped. Defragment one member at a time (`rolling 1`), with `require quorum-safe(...)`."
    Error CompactUnsaved "runbook::check::compact_unsaved"
        "Compaction deletes history that backups and watches may still need, and can't be undone. Save and verify a snapshot first: `save-snapshot` in an earlier step, and `ensure snapshot-verified(...)`."
    Error KeysUnsaved "runbook::check::keys_unsaved"
        "The undo of `restore-keys` takes the old values from a snapshot, because a journal holds no values. Save and verify one first: `save-snapshot` in an earlier step, and `ensure snapshot-verified(...)`."
    Error DisarmFirst "runbook::check::disarm_first"
        "While the database is over its quota, a cleared NOSPACE alarm comes back with the next write. Compact, defragment every member, then clear the alarm. After raising the quota instead, the step needs `require below-quota(members)`."
    Error CaUntrusted "runbook::check::ca_untrusted"
        "A member trusts the CAs that were in its CA file when it started. It refuses certificates from a new CA until it is restarted with a file that has both. Use `rotate-ca add`, then `install-certificates` and `service etcd restarted` host by host, and only then `rotate-ca switch`."
    Error CaInUse "runbook::check::ca_in_use"
        "Drop an old CA only after the new one has reissued every certificate (`rotate-ca switch`, `issue-certificates`), and all members use the new certificates. The step needs `require certificates-served(members)`, which compares what each member serves with what was issued."
    Error CaReversible "runbook::check::ca_reversible"
        "Until the old CA is dropped, everything can be undone, because all members trust both. After that, a rollback would bring back certificates that the members refuse, and cut them off from each other. Put `irreversible` before `rotate-ca drop`."
    Error CaKept "runbook::check::ca_kept"
        "Dropping a CA on the control node changes nothing for running members: each one read its CA file when it started. After `rotate-ca drop`, add `install-certificates` and `service etcd restarted`, host by host."
    Error UnknownFact "runbook::check::unknown_fact"
        "Test lines use fixed phrases for the simulated cluster (`given`), for what happens to it or to the run (`when`), and for the result (`expect`). `runbook explain test` lists them."
    Error UnknownStep "runbook::check::unknown_step"
        "Events in a test happen before, in or after a step of the runbook. Name the step by its title, exactly as written. If several steps have that title, the first one is used."
    Error UnknownHost "runbook::check::unknown_host"
        "The hosts of a test are `etcd1`, `etcd2` and so on, one for each member and fresh host. Other groups are numbered the same way: `given group apiserver of 2` creates `apiserver1` and `apiserver2`."
    Error ContradictoryTest "runbook::check::contradictory_test"
        "Two lines of the test contradict each other, so it would always fail or prove nothing."
    Error EmptyTest "runbook::check::empty_test"
        "A test must say which hosts it simulates and what it expects of the run. Otherwise it proves nothing."
    Error DuplicateTest "runbook::check::duplicate_test"
        "Two tests in the file have the same name, so a report couldn't say which one failed."
    Error ShellBypasses "runbook::check::shell_bypasses"
        "A `shell` program that changes members, data or the etcd service bypasses the guards, the plan and undo. Use the verb that the message names instead."
    Error ShellValue "runbook::check::shell_value"
        "A value in braces reaches a program as a variable. At some places the shell doesn't expand variables, or dash and bash differ: after a backslash or `$`, in `$'...'`, in a variable's name, and in a here-document with a quoted delimiter. The value wouldn't arrive as it is. Move it, or name it with `with NAME = VALUE` and write `\"$NAME\"` yourself."

    Warning InnerShell "runbook::check::inner_shell"
        "`sh -c`, `eval`, `trap`, `ssh` and `su -c` read their text as a program, including the values in it. The plan refuses a value that the inner shell would change or run, such as one with a space or `$`. A value that is the whole inner program runs as code. To pass any value, make it an argument or the input of the inner program."
    Warning UnknownFilterInBranch "runbook::check::unknown_filter_in_branch"
        "A condition, a loop or a macro of the template uses a filter, a test or a method that doesn't exist. The plan fails if the template gets there."
    Warning NothingBefore "runbook::check::nothing_before"
        "`if changed` asks about the earlier lines of its own step, on the same host, and there are none. To depend on another step, write `when changed(\"TITLE\")` in the step's first line."
    Warning OpaqueShell "runbook::check::opaque_shell"
        "It is unknown what the program changes, so the plan shows it as OPAQUE with its text, and the run asks first. Add `creates PATH`, `check \"PROGRAM\"` or `changes nothing`."
    Warning EvenMembers "runbook::check::even_members"
        "An even number of members tolerates no more failures than one member fewer: 3 and 4 members both survive one failure, 5 and 6 both survive two. The extra member only adds load and one more machine that can fail."
    Warning ManyMembers "runbook::check::many_members"
        "More than 7 members aren't recommended: each write waits for a larger quorum (9 members need 5), for little gain in fault tolerance."
    Warning ConfirmInOutage "runbook::check::confirm_in_outage"
        "The question is asked while members are stopped, so the outage lasts until someone answers. Ask before the outage begins."
    Warning NothingIrreversible "runbook::check::nothing_irreversible"
        "`rollback before irreversible` needs an `irreversible` line, and the runbook has none. Plain `rollback` does the same."
}

impl Code {
    pub fn entry(self) -> &'static CodeEntry {
        // INVARIANT: the macro makes variants and rows from the same list, in the same order.
        &CODES[self as usize]
    }

    /// For example `runbook::check::unknown_verb`.
    pub fn as_str(self) -> &'static str {
        self.entry().name
    }
}
