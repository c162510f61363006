//! Finds the filters, tests and methods in a template that don't exist. minijinja only notices them
//! when it gets there.

use minijinja::machinery::{Instruction, Instructions, get_compiled_template};
use minijinja::{Environment, Template, Value};
use runbook_text::template::{ANSIBLE_FILTERS, ANSIBLE_TESTS, ENV_FILTER, PYTHON_METHODS};

use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;
use crate::suggest;

/// minijinja can't list its names, so these are for suggestions only.
const COMMON_FILTERS: &str = "bool default first float indent int join last length list lower map \
    max min reject replace reverse round select sort split string sum trim unique upper";

#[derive(Clone, Copy)]
enum Kind {
    Filter,
    Test,
    Method,
}

impl Kind {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Test => "test",
            Self::Method => "method",
        }
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        let lists: &[&str] = match self {
            Self::Filter => &[ANSIBLE_FILTERS, ENV_FILTER, COMMON_FILTERS],
            Self::Test => &[ANSIBLE_TESTS, "defined undefined"],
            // The last two are methods of `loop`.
            Self::Method => &[PYTHON_METHODS, "changed cycle"],
        };
        lists.iter().flat_map(|list| list.split(' '))
    }

    fn has(self, name: &str) -> bool {
        let is_built_in = || {
            let environment = Environment::new();
            let found = environment.empty_state().perform_test(self.as_str(), &[Value::from(name)]);
            found.unwrap_or(false)
        };
        self.names().any(|known| known == name) || is_built_in()
    }
}

/// As in Jinja, an unknown name is only an error where it's certain to be used.
pub(super) fn unknown_calls(
    template: &Template<'_, '_>,
    source: usize,
    used_at: &str,
) -> Vec<Diagnostic> {
    let compiled = get_compiled_template(template);
    let mut found = Vec::new();
    for code in compiled.blocks.values().chain([&compiled.instructions]) {
        let mut branch_end = 0;
        let mut has_macros = false;
        for (at, instruction) in (0..).map_while(|at| Some((at, code.get(at)?))) {
            let (kind, name) = match *instruction {
                Instruction::ApplyFilter(name, ..) => (Kind::Filter, name),
                Instruction::PerformTest(name, ..) => (Kind::Test, name),
                // `a.b()` also calls a macro that is stored in a mapping.
                Instruction::CallMethod(name, _) if !has_macros => (Kind::Method, name),
                Instruction::Jump(to)
                | Instruction::JumpIfFalse(to)
                | Instruction::JumpIfFalseOrPop(to)
                | Instruction::JumpIfTrueOrPop(to)
                | Instruction::Iterate(to) => {
                    branch_end = branch_end.max(to);
                    continue;
                }
                _ => {
                    has_macros |= matches!(instruction, Instruction::BuildMacro(..));
                    continue;
                }
            };
            if !kind.has(name) {
                let span = find_name(code, at, name, source);
                found.push(report(kind, name, span, at < branch_end, used_at));
            }
        }
    }
    found
}

fn report(kind: Kind, name: &str, span: Span, is_in_branch: bool, used_at: &str) -> Diagnostic {
    let (code, label) = if is_in_branch {
        (Code::UnknownFilterInBranch, "the plan fails if the template gets here")
    } else {
        (Code::UnknownFilter, "unknown")
    };
    let short = name.rsplit('.').next().filter(|short| kind.has(short));
    let help = match short.or_else(|| suggest::nearest(name, kind.names())) {
        Some(near) => suggest::question(near),
        None if matches!(name, "append" | "extend" | "insert" | "pop" | "update") => {
            "values can't be changed: make a new one, as in `{% set ns.all = ns.all + [item] %}`"
                .to_owned()
        }
        None => "`runbook explain unknown_filter` lists what there is".to_owned(),
    };
    Diagnostic::new(code, format!("templates have no {} `{name}`", kind.as_str()), span)
        .label(label)
        .help(format!("{help}; the template is used at {used_at}"))
}

/// The name's first occurrence from the instruction's line on.
fn find_name(code: &Instructions<'_>, at: u32, name: &str, source: usize) -> Span {
    let text = code.source();
    let lines_before = code.get_line(at).unwrap_or(1).saturating_sub(1);
    let line: usize = text.split_inclusive('\n').take(lines_before).map(str::len).sum();
    let is_call = |start: &usize| {
        let before = text[..*start].trim_end();
        before.ends_with(['|', '.'])
            || ["is", "not", "filter"].iter().any(|word| before.ends_with(word))
    };
    let mut starts = text[line..].match_indices(name).map(|(offset, _)| line + offset);
    let (start, length) = starts.find(is_call).map_or((line, 0), |start| (start, name.len()));
    Span { source, start, end: start + length }
}
