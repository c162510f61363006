//! Text from hosts and files can't control a terminal, and can't become markup.

use runbook_model::event::{Event, RunEnd, StepEnd};
use runbook_model::host::HostName;
use runbook_model::reasons::{StopReason, ValueSource};
use runbook_report::plan::{Detail, html, human, markdown};
use runbook_report::review::{Footer, review_run};
use runbook_report::run::{Details, Tracker, Verbosity, plain_line};
use runbook_report::style::Style;

use crate::support::{failed, is_start_of, plan, step_ended, summary_after, work};

const HOSTILE: &str = "\u{1b}]0;owned\u{7}\u{1b}[2J\rrm -rf\u{202e}drow\u{200b}";

fn assert_harmless(text: &str) {
    let is_harmful = |c: char| {
        (c.is_control() && c != '\n')
            || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    assert!(!text.contains(is_harmful), "{text:?}");
}

#[test]
fn escapes_output_of_hosts() {
    let mut events = vec![Event::StepStarted { step: 5 }];
    events.extend(work(5, "etcd1", false, vec![failed(HOSTILE, &format!("one\n{HOSTILE}\nlast"))]));
    events.push(step_ended(5, StepEnd::Failed));
    let reason = HOSTILE.to_owned();
    assert_harmless(&summary_after(
        is_start_of(5),
        events,
        RunEnd::Failed { reason: StopReason::Failure(reason) },
    ));
}

#[test]
fn escapes_plans_and_events() {
    let mut plan = plan("restore");
    plan.cluster = HOSTILE.to_owned();
    plan.about = HOSTILE.to_owned();
    plan.warnings.push(HOSTILE.to_owned());
    for parameter in &mut plan.parameters {
        parameter.value = HOSTILE.to_owned();
        parameter.from = ValueSource::Place(HOSTILE.to_owned());
    }
    for guard in &mut plan.requires {
        guard.text = HOSTILE.to_owned();
        guard.otherwise = Some(HOSTILE.to_owned());
    }
    for item in &mut plan.items {
        if let runbook_model::plan::PlanItem::Step(step) = item {
            step.title = HOSTILE.to_owned();
            for action in step.work.iter_mut().flat_map(|w| &mut w.actions) {
                action.summary = HOSTILE.to_owned();
            }
        }
    }
    assert_harmless(&human(&plan, Style::PLAIN, Detail { diff: true, ..Detail::VERBOSE }));
    assert_harmless(&markdown(&plan, Detail::VERBOSE, None));
    assert_harmless(&html(&plan, Detail::VERBOSE, None).unwrap());
    let event = Event::RunStarted {
        plan: Box::new(plan),
        operator: HOSTILE.to_owned(),
        saved: Some(HOSTILE.to_owned()),
        reached: None,
    };
    let mut tracker = Tracker::default();
    let mut details = Details::new(Verbosity::Connections);
    tracker.apply(0, &event);
    for work in tracker.planned_step(1).unwrap().clone().work {
        let host = work.host.as_str();
        for event in crate::support::work(1, host, false, vec![failed(HOSTILE, HOSTILE)]) {
            assert_harmless(&details.lines(0, &event, &tracker).concat());
        }
    }
    assert_harmless(&plain_line(0, &event, &tracker).unwrap());
    let step = Event::StepStarted { step: 1 };
    assert_harmless(&plain_line(0, &step, &tracker).unwrap());
}

#[test]
fn escapes_markdown_cells() {
    let mut plan = plan("restore");
    plan.parameters[0].value = "a|b`c\n# d".to_owned();
    plan.parameters[0].from = ValueSource::Place("<img src=x> @all [x](y)".to_owned());
    let text = markdown(&plan, Detail::VERBOSE, None);
    let row = text.lines().rfind(|l| l.contains("a\\|b")).unwrap();
    assert!(
        row.contains("``a\\|b`c # d``") && row.contains("&lt;img") && row.contains("\\[x\\]"),
        "{row}"
    );
}

#[test]
fn shortens_long_host_lists() {
    let mut plan = plan("deploy");
    let long_name = |n: usize| HostName::new(format!("{}{n}", "x".repeat(199)));
    for item in &mut plan.items {
        if let runbook_model::plan::PlanItem::Step(step) = item
            && let Some(work) = step.work.last().cloned()
        {
            step.work.extend((0..9).map(|n| {
                let mut work = work.clone();
                work.host = long_name(n);
                work
            }));
        }
    }
    let text = human(&plan, Style::PLAIN, Detail::BRIEF);
    assert!(text.contains("and 7 more"), "{text}");
}

/// Replaces every string in a value, except names of enum variants.
fn replace_texts(value: &mut serde_json::Value, replacement: &str) {
    const VARIANT_FIELDS: [&str; 14] = [
        "item",
        "change",
        "action",
        "guard",
        "verdict",
        "kind",
        "state",
        "manager",
        "scheme",
        "from",
        "event",
        "end",
        "outcome",
        "on_failure",
    ];
    match value {
        serde_json::Value::Object(fields) => {
            for (name, field) in fields.iter_mut() {
                if !(field.is_string() && VARIANT_FIELDS.contains(&name.as_str())) {
                    replace_texts(field, replacement);
                }
            }
        }
        serde_json::Value::Array(items) => {
            items.iter_mut().for_each(|item| replace_texts(item, replacement))
        }
        serde_json::Value::String(text) => replacement.clone_into(text),
        _ => {}
    }
}

const INJECTIONS: [&str; 6] = [
    "</pre></td></details></style><script>alert(1)</script><img src=x onerror=alert(1)>",
    "\" onmouseover=\"alert(1)\" x='",
    "{{ 7*7 }}{% include 'x' %}",
    "`|\n\n# owned\n| a | b |\n```\n</details>\n<script>alert(1)</script>\n[x](javascript:alert(1)) ![y](https://evil.example/p.png)",
    "@everyone www.evil.example https://evil.example/ #1 <!-- ",
    "\u{1b}]0;owned\u{7}\u{1b}[2J\u{202e}drow\u{200b}\u{2066}\u{61c}\u{e0041}",
];

/// Checks that the injected text didn't become markup outside code.
fn assert_no_markup(page: &str, injected: &str) {
    assert_harmless(page);
    let mut fence: Option<String> = None;
    for line in page.lines() {
        let bare = line.trim_start();
        let ticks: String = bare.chars().take_while(|c| *c == '`').collect();
        match &fence {
            Some(open) if bare == open => fence = None,
            Some(_) => continue,
            None if ticks.len() >= 3 => fence = Some(ticks),
            None => {
                let text = outside_code(line);
                let text = text.replace("<details><summary>", "").replace("</summary>", "");
                let text = text.replace("</details>", "");
                for bad in ["<", "](", "://", "www.", "@e", "| a |", "# owned"] {
                    assert!(!text.contains(bad), "{bad} from {injected:?} in {line:?}");
                }
            }
        }
    }
    assert_eq!(fence, None);
}

/// The line without code spans and escaped characters. A code span ends with as many backticks as
/// it starts with.
fn outside_code(line: &str) -> String {
    let backticks = |text: &str| text.chars().take_while(|c| *c == '`').count();
    let mut out = String::new();
    let mut rest = line;
    while let Some(at) = rest.find(['`', '\\']) {
        out.push_str(&rest[..at]);
        rest = &rest[at..];
        if rest.starts_with('\\') {
            rest = rest.get(2..).unwrap_or_default();
            continue;
        }
        let opening = backticks(rest);
        rest = &rest[opening..];
        let mut inner = rest;
        while let Some(at) = inner.find('`') {
            let closing = backticks(&inner[at..]);
            inner = &inner[at + closing..];
            if closing == opening {
                rest = inner;
                break;
            }
        }
    }
    out + rest
}

#[test]
fn no_plan_value_becomes_markup() {
    for injected in INJECTIONS {
        for name in ["deploy", "restore"] {
            let mut value = serde_json::to_value(plan(name)).unwrap();
            replace_texts(&mut value, injected);
            let plan: runbook_model::plan::Plan = serde_json::from_value(value).unwrap();
            let footer = Footer {
                origin: Vec::new(),
                command: injected.to_owned(),
                digest: Some(injected.to_owned()),
            };
            assert_no_markup(&markdown(&plan, Detail::VERBOSE, Some(&footer)), injected);
            assert_only_template_tags(
                &html(&plan, Detail::VERBOSE, Some(&footer)).unwrap(),
                injected,
            );
        }
    }
}

#[test]
fn no_run_value_becomes_markup() {
    for injected in INJECTIONS {
        let mut events = vec![Event::StepStarted { step: 5 }];
        events.extend(work(5, "etcd1", false, vec![failed(injected, injected)]));
        events.push(step_ended(5, StepEnd::Failed));
        let reason = injected.to_owned();
        events
            .push(Event::RunEnded { end: RunEnd::Failed { reason: StopReason::Failure(reason) } });
        let records = crate::support::journal("restore", is_start_of(5), events);
        let review = review_run(&records, Detail::VERBOSE, "").unwrap();
        assert_no_markup(&runbook_report::review::markdown(&review, None), injected);
        assert_only_template_tags(&runbook_report::review::html(&review, None).unwrap(), injected);
    }
}

/// Checks that all tags and attributes are from the template.
fn assert_only_template_tags(page: &str, injected: &str) {
    assert_harmless(page);
    let body = &page[page.find("<body>").unwrap()..];
    for tag in body.split('<').skip(1) {
        let tag = tag.split('>').next().unwrap();
        let name = tag.trim_start_matches('/').split(' ').next().unwrap();
        let known = [
            "body", "main", "header", "section", "span", "div", "h1", "h2", "h3", "p", "dl", "dt",
            "dd", "ul", "li", "table", "thead", "tr", "th", "td", "code", "pre", "details",
            "summary", "b", "i", "br", "html",
        ];
        assert!(known.contains(&name), "<{tag}> from {injected:?}");
        let mut rest = tag;
        while let Some(at) = rest.find('=') {
            let attribute = rest[..at].rsplit(' ').next().unwrap();
            let known = ["class", "style", "title", "id", "colspan", "data-label"];
            assert!(known.contains(&attribute), "{attribute} in <{tag}> from {injected:?}");
            let value = rest[at + 1..].strip_prefix('"').unwrap();
            rest = &value[value.find('"').unwrap() + 1..];
        }
    }
}
