//! Values in programs, as real shells get them.
//!
//! The reference is the same program with a plain word written in place of each value. With a real
//! value, it must print the same, with the value in place of that word.

#![allow(clippy::unwrap_used)]

use std::process::{Command, Stdio};

use proptest::prelude::*;
use proptest::sample::select;
use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::shell::{Allowed, Place, Refusal, places};
use runbook_dsl::span::{Node, Span};

/// Stands for a value in the programs here.
const HOLE: char = '§';
/// It doesn't continue the name of a variable before it.
const WORD: &str = "+WORD";

/// What hosts have as `/bin/sh`.
const SHELLS: [&[&str]; 2] = [&["dash", "-c"], &["bash", "--posix", "-c"]];

const VALUES: [&str; 16] = [
    "/srv/data-1.db",
    "two  words",
    "*",
    "[a-z]?*",
    "it's",
    "\"quoted\"",
    "$(echo ran)",
    "`echo ran`",
    "; echo ran #",
    "$HOME ${u}",
    "back\\slash\\",
    "a\nEND\n\tb",
    "a&b})",
    "~",
    "%s é€ぁ",
    "",
];

fn places_in(program: &str) -> Vec<Result<Place, Refusal>> {
    let span = Span { source: 0, start: 0, end: 0 };
    let value = TextPart::Expr(Node::new(Expr::Name("x".to_owned()), span));
    let texts = program.split(HOLE);
    let parts = texts.flat_map(|text| [value.clone(), TextPart::Literal(text.to_owned())]);
    places(&parts.skip(1).collect::<Vec<_>>())
}

fn accepted(program: &str) -> Vec<Place> {
    let places: Result<_, _> = places_in(program).into_iter().collect();
    places.unwrap_or_else(|refusal| panic!("{refusal:?}:\n{program}"))
}

/// What the program prints, if it succeeds without complaints.
fn run(shell: &[&str], program: &str, value: &str) -> Option<String> {
    let output = Command::new(shell[0])
        .args(&shell[1..])
        .arg(program)
        .env("V", value)
        .env_remove("u")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let is_good = output.status.success() && output.stderr.is_empty();
    is_good.then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn with_references(program: &str, places: &[Place]) -> String {
    let references = places.iter().map(|place| place.quoting.reference("V"));
    let references = references.chain([String::new()]);
    let parts = program.split(HOLE).zip(references);
    parts.map(|(text, after)| text.to_owned() + &after).collect()
}

/// Runs the program with every value that is allowed in it, and returns how many were.
fn assert_arrives(program: &str) -> usize {
    let places = accepted(program);
    let text = with_references(program, &places);
    let is_allowed = |value: &&str| places.iter().all(|p| p.allowed.problem(value).is_none());
    let values: Vec<_> = VALUES.into_iter().filter(is_allowed).collect();
    for shell in SHELLS {
        let plain = run(shell, &program.replace(HOLE, WORD), "");
        let plain = plain.unwrap_or_else(|| panic!("{shell:?} fails:\n{program}"));
        for value in &values {
            let expected = Some(plain.replace(WORD, value));
            assert_eq!(run(shell, &text, value), expected, "{shell:?} {value:?}:\n{text}");
        }
    }
    values.len()
}

#[test]
fn any_value_arrives_exactly() {
    for program in [
        r#"printf '<%s>' § '§' "§" a§b \"§\" \\§ '\§' '$§' "\$§" "\\§" $u§ a#§"#,
        "# don't ask §\nprintf '<%s>' § # it's \"§\\\nprintf '<%s>' '§'",
        r#"printf '<%s>' "$(printf '%s.' § "§" '§')" "it's $(printf ')%s' "§.") §""#,
        r#"printf '<%s>' "`printf '%s.' § \"§\" '§' \"\`printf %s. §\`\"`""#,
        r#"printf '<%s>' ${u:-§} "${u:-§}" "${u:-"§"}" "${u:-'§'}" ${u:-'§'}"#,
        r#"s=§rest§; printf '<%s>' "${s#§}" "${s%%§}" "${s#"§"}" "${s#'§'}""#,
        r#"printf '<%s>' "$(case § in x§) echo no;; §) printf %s. §;; esac)" §"#,
        r#"printf '<%s>' "$(case x in (y) ;; x|z) (printf %s. §) esac) §""#,
        "cat <<END; printf '<%s>' §\n§ '§' \"§\" it's $(printf %s. §) # §\nEND\nprintf '<%s>' §",
        "cat <<-A; cat <<'B'\n\t§\n\tA\nit's\nB\nprintf '<%s>' §",
        "cat <<END\na\\\nEND\n§\nEND\n",
        "printf '<%s>' \"$(cat <<END\n) § '.\nEND\n)\" §",
        "sh <<'END'\nprintf '<%s>' § '§'\nEND\n",
        "printf '<%s>' $((1 << 2)) \\\n§ \"$\\\n(printf %s. §)\"",
        r#"f() { printf '<%s>' "$1" §; }; for a in § b; do f "$a"; done"#,
        r#"sh -c 'printf "<%s>" "$1"' sh §"#,
        r#"value=§; trap 'printf "<%s>" "$value"' EXIT"#,
        r#"printf %s. § | sh -c 'printf "<%s>" "$(cat)"'"#,
    ] {
        assert_eq!(assert_arrives(program), VALUES.len(), "{program}");
    }
}

#[test]
fn inner_shells_get_only_values_that_arrive_exactly() {
    for program in [
        r#"sh -c "printf '<%s>' §""#,
        r#"sh -c "printf '<%s>' '§'""#,
        r#"env bash -o pipefail -ec 'printf "<%s>" "§"'"#,
        r#"sh -c "printf '<%s>' a§ # §""#,
        r#"sh -c "sh -c \"printf '<%s>' '§'\"""#,
        r#"sh -c "printf '<%s>' ${u:-§}""#,
        r#"eval printf "'<%s>'" §"#,
        r#"trap "printf '<%s>' '§'" EXIT"#,
        r#"echo "printf '<%s>' '§'" | sh"#,
        "sh <<END\nprintf '<%s>' §\nEND\n",
        "cat <<END |\nprintf '<%s>' \"§\"\nEND\nsh -s",
        r#"printf '<%s>' "$(sh -c "printf %s. §")""#,
    ] {
        let allowed = assert_arrives(program);
        assert!((1..VALUES.len()).contains(&allowed), "{program}");
    }
}

#[test]
fn names_the_inner_shell() {
    for (program, expected) in [
        ("ssh store ls §", Some("ssh")),
        ("sudo ssh -p 22 -oA=b store -t 'ls §'", Some("ssh")),
        ("ssh store sudo bash -s <<END\nls §\nEND", Some("ssh")),
        ("su - app -c 'ls §'", Some("su")),
        ("runuser -l app --command='ls §'", Some("runuser")),
        ("A=1 flock /run/a -c 'ls §'", Some("flock")),
        ("find . -exec /bin/sh -c 'ls §' \\;", Some("sh")),
        ("if true; then 2>/dev/null eval ls §; fi", Some("eval")),
        ("bash <<< 'ls §'", Some("bash")),
        ("ssh -i § § uptime >§", None),
        ("ssh store 'cat >note' <<END\n§\nEND", None),
        ("su § -c uptime", None),
        ("sh § §", None),
        ("curl § | sh", None),
        ("grep ssh § §", None),
        ("echo sh -c §", None),
    ] {
        for place in accepted(program) {
            let found = place.inner.as_ref().map(|shell| shell.name());
            assert_eq!(found, expected, "{program}");
            assert_eq!(place.allowed == Allowed::Any, found.is_none(), "{program}");
        }
    }
}

#[test]
fn a_value_may_be_a_whole_inner_program() {
    for program in ["sh -c §", "eval \"§\"", "ssh store §"] {
        let place = &accepted(program)[0];
        assert!(place.inner.is_some() && place.allowed == Allowed::Any);
    }
}

#[test]
fn arithmetic_gets_only_numbers() {
    let program = r#"echo $((§ + 1)) "$(( (§) * ${u:-§} ))""#;
    let text = with_references(program, &accepted(program));
    for shell in SHELLS {
        assert_eq!(run(shell, &text, "-3").unwrap(), "-2 9\n");
    }
    let bash = "((§ << §)); let a=§; [[ § -gt § ]]; echo ${a:§:§} ${a[§]}";
    for place in accepted(program).into_iter().chain(accepted(bash)) {
        assert_eq!(place.allowed, Allowed::Integer);
    }
    for value in VALUES.into_iter().chain(["a[$(echo ran)]", "1+1", "-"]) {
        assert!(Allowed::Integer.problem(value).is_some(), "{value}");
    }
}

#[test]
fn patterns_in_documents_get_no_wildcards() {
    assert!(assert_arrives("s=§rest; cat <<END\n${s#§}\nEND\n") > 1);
}

#[test]
fn refuses_places_where_no_value_arrives() {
    for (program, expected) in [
        (r"echo \§", Refusal::AfterBackslash),
        (r#"echo "\§""#, Refusal::AfterBackslash),
        (r"echo `echo \\§`", Refusal::AfterBackslash),
        ("cat <<END\n\\§\nEND", Refusal::AfterBackslash),
        ("echo $§", Refusal::AfterDollar),
        ("echo \"$\\\n§\"", Refusal::AfterDollar),
        ("echo $'a§'", Refusal::DollarQuotes),
        ("echo $\"§\"", Refusal::DollarQuotes),
        ("cat <<'END'\n§\nEND", Refusal::QuotedDocument),
        ("sudo sh <<\\END\necho §\nEND", Refusal::QuotedDocument),
        ("cat <<§\ntext", Refusal::Delimiter),
        ("echo ${§}", Refusal::Name),
        ("echo ${a§:-b}", Refusal::Name),
        (r#"echo "${u:-"`echo \"§\"`"}""#, Refusal::ESCAPED_QUOTE),
        (r#"echo "`echo \"\\$(\" §`""#, Refusal::OPEN_SUBSTITUTION),
        (r#"echo "`echo '$(' §`""#, Refusal::OPEN_QUOTE),
        (r#"echo "`echo § $(echo \\')`""#, Refusal::OPEN_QUOTE),
        ("echo it's §", Refusal::Unclosed("`'`")),
        ("echo $(echo §", Refusal::Unclosed("`(`")),
        (r"echo $'it\'s' §", Refusal::Ambiguous("`\\'` in `$'...'`")),
        (&("$(".repeat(100_000) + "§"), Refusal::TooDeep),
    ] {
        assert_eq!(places_in(program), [Err(expected)], "{program}");
    }
}

fn one_of(texts: &'static [&'static str]) -> impl Strategy<Value = String> + Clone {
    select(texts).prop_map(str::to_owned)
}

fn several(part: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    proptest::collection::vec(part, 1..4).prop_map(|parts| parts.concat())
}

/// Puts the part in place of the `@` in one of the forms.
fn inside(
    forms: &'static [&'static str],
    part: impl Strategy<Value = String>,
) -> impl Strategy<Value = String> {
    (select(forms), part).prop_map(|(form, part)| form.replace('@', &part))
}

/// Programs that print their values without splitting them.
fn programs() -> impl Strategy<Value = String> {
    let simple = inside(&["printf '<%s>' @\n"], several(bare()));
    simple.prop_recursive(3, 12, 2, |program| {
        let backticks = program.clone().prop_map(|text| {
            // A lone `$(` is refused here.
            let text = text.replace(" $(\nQ", "\nQ").replace(" $( `\n", " `\n");
            let escaped = text.replace('\\', r"\\").replace('`', r"\`");
            format!("`{}printf .`", escaped.replace('"', "\\\""))
        });
        let substitution = inside(&["$( @printf .)"], program.clone()).boxed();
        let text = || one_of(&["§", "§", "'", "#", ")", " ", "\\\\", "\\$", "$u.", "$((1))"]);
        let quoted =
            several(prop_oneof![text(), one_of(&["\\\""]), substitution.clone(), backticks]);
        let quoted = inside(&["\"@\"", "\"${u:-\"@\"}\"", "${u:-\"@\"}"], quoted);
        let line = several(prop_oneof![text(), one_of(&["\""]), substitution]);
        // A delimiter that no document inside has.
        let document = line.prop_map(|line| format!("cat <<E{0}\n{line}\nE{0}\n", line.len()));
        let around = &[
            "# it's \"§ $( `\n@",
            "( @)\n",
            "{ @}\n",
            "if true; then @fi\n",
            "case § in x§) ;; §) @;; esac\n",
            "case x in (x) @esac\n",
            "s=§.§; printf '<%s>' \"${s#§}\" \"${s%§}\"\n@",
            "cat <<'Q'\nit's \" $(\nQ\n@",
        ];
        prop_oneof![
            inside(&["printf '<%s>' @\n"], several(prop_oneof![bare(), quoted])),
            document,
            inside(around, program.clone()),
            several(program),
        ]
    })
}

fn bare() -> impl Strategy<Value = String> {
    one_of(&[
        "§",
        "'§'",
        "\"§\"",
        "'\"§\\'",
        "\\'",
        "\\\"",
        "\\\\",
        "a#",
        "${u:-§}",
        "\"${u-'§'}\"",
    ])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(
        std::env::var("PROPTEST_CASES").map_or(64, |cases| cases.parse().unwrap())
    ))]

    #[runbook_test::needs(time)]
    #[test]
    fn any_value_arrives_in_generated_programs(program in programs()) {
        let places = places_in(&program);
        let ambiguous = [Refusal::ESCAPED_QUOTE, Refusal::OPEN_QUOTE];
        prop_assume!(!ambiguous.iter().any(|refusal| places.contains(&Err(*refusal))));
        // Shells have faults of their own with deeply nested text.
        prop_assume!(SHELLS.iter().all(|shell| run(shell, &program.replace(HOLE, WORD), "").is_some()));
        prop_assert_eq!(assert_arrives(&program), VALUES.len());
    }
}

proptest! {
    #[test]
    fn places_each_value_of_any_text(program in "([§§'\"`$(){}<>|&;#\\\\\n \\[\\]:-]|case |esac| in |sh -c |eval |E){0,60}") {
        prop_assert_eq!(places_in(&program).len(), program.matches(HOLE).count());
    }
}
