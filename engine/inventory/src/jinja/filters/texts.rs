//! Filters for texts, paths and encodings.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use sha2::Digest as _;

use super::{Call, Filter};
use crate::jinja::{
    Outcome, Value, formatting, invalid, regexes, text_methods, unsupported, yaml_text,
};
use crate::syntax::yaml::{self, Data, YamlNode};

pub fn named(name: &str) -> Option<Filter> {
    Some(match name {
        "string" | "safe" => |v, _| Ok(v.printed()?.into()),
        "lower" => |v, _| Ok(v.printed()?.to_lowercase().into()),
        "upper" => |v, _| Ok(v.printed()?.to_uppercase().into()),
        "capitalize" => |v, _| Ok(text_methods::capitalized(&v.printed()?, |_| false, true)),
        "title" => |v, _| {
            Ok(text_methods::capitalized(
                &v.printed()?,
                |c| c.is_whitespace() || "-({[<".contains(c),
                false,
            ))
        },
        "trim" => {
            |v, c| text_methods::strip(&v.printed()?, "strip", c.arguments.unless_none("chars"))
        }
        "split" => |v, c| text_methods::call(v.text()?, "split", &mut c.arguments, c.budget),
        "replace" => replace,
        "format" => format,
        "indent" => indent,
        "escape" | "e" => escape,
        "pprint" => pprint,
        "quote" => |v, _| match v {
            Value::None => Ok("''".into()),
            _ => Ok(runbook_model::shell::quote(&v.printed()?).replace(r"'\''", r#"'"'"'"#).into()),
        },
        "regex_replace" => |v, c| regexes::replace(&v.printed()?, &mut c.arguments, c.budget),
        "regex_search" => |v, c| regexes::search(&v.printed()?, &mut c.arguments, c.budget),
        "regex_findall" => |v, c| regexes::find_all(&v.printed()?, &mut c.arguments, c.budget),
        "regex_escape" => |v, _| Ok(regexes::escape(&v.printed()?).into()),
        "basename" => |v, _| Ok(v.text()?.rsplit('/').next().unwrap_or_default().into()),
        "dirname" => |v, _| Ok(dirname(v.text()?).into()),
        "path_join" => path_join,
        "expanduser" => |v, c| Ok(c.outside.expand_home(v.text()?).into()),
        "hash" => |v, c| hash(v, c.arguments.or("hashtype", "sha1").text()?),
        "md5" => |v, _| hash(v, "md5"),
        "sha1" | "checksum" => |v, _| hash(v, "sha1"),
        "from_yaml" => from_yaml,
        "b64encode" => |v, _| Ok(BASE64.encode(v.printed()?).into()),
        "b64decode" => b64decode,
        "to_json" => |v, c| to_json(v, c, false, None).map(Value::from),
        "to_nice_json" => |v, c| to_json(v, c, true, Some(4)).map(Value::from),
        "tojson" => |v, c| {
            let for_html =
                |text: String, c: char| text.replace(c, &format!("\\u{:04x}", u32::from(c)));
            Ok("<>&'".chars().fold(to_json(v, c, true, None)?, for_html).into())
        },
        "to_yaml" => |v, c| to_yaml(v, c, 2, true),
        "to_nice_yaml" => |v, c| to_yaml(v, c, 4, false),
        "comment" => comment,
        "from_json" => |v, _| match serde_json::from_str::<serde_json::Value>(v.text()?) {
            Ok(json) => Ok((&json).into()),
            Err(_) => invalid("a text isn't JSON"),
        },
        _ => return None,
    })
}

/// The arguments after `call` are the defaults of the options.
fn to_json(
    value: &Value,
    call: &mut Call<'_>,
    sorts_keys: bool,
    indent: Option<usize>,
) -> Outcome<String> {
    let sorts_keys =
        call.arguments.keyword("sort_keys").map_or(Ok(sorts_keys), |flag| flag.is_true())?;
    let indent = match call.arguments.keyword("indent") {
        None => indent,
        Some(Value::None) => None,
        Some(width) => Some(width.count()?),
    };
    if indent > Some(16) {
        return unsupported("an `indent` above 16");
    }
    formatting::indented_json(&value.settled()?, sorts_keys, indent)
}

fn to_yaml(value: &Value, call: &mut Call<'_>, indent: usize, has_brackets: bool) -> Outcome {
    let mut option = |name, default: Value| call.arguments.keyword(name).unwrap_or(default);
    // Accepted, but lines are never folded.
    option("width", Value::None);
    let style = yaml_text::Style {
        indent: option("indent", indent.into()).count()?,
        sorts_keys: option("sort_keys", true.into()).is_true()?,
        has_brackets,
    };
    if !(2..=9).contains(&style.indent) {
        return unsupported("an `indent` below 2 or above 9");
    }
    yaml_text::write(&value.settled()?, style).map(Value::from)
}

/// Only the styles that mark each line.
fn comment(value: &Value, call: &mut Call<'_>) -> Outcome {
    let mark = match call.arguments.or("style", "plain").text()? {
        "plain" => "#",
        "erlang" => "%",
        "c" => "//",
        _ => return unsupported("a comment other than plain, c and erlang"),
    };
    let lines = value.text()?.split('\n').map(|line| match line {
        "" => format!("{mark}\n"),
        line => format!("{mark} {line}\n"),
    });
    Ok(format!("{mark}\n{}{mark}", lines.collect::<String>()).into())
}

fn replace(value: &Value, call: &mut Call<'_>) -> Outcome {
    let old = call.arguments.required("old")?.printed()?;
    let new = call.arguments.required("new")?.printed()?;
    text_methods::replace(
        &value.printed()?,
        &old,
        &new,
        call.arguments.unless_none("count"),
        call.budget,
    )
}

fn format(value: &Value, call: &mut Call<'_>) -> Outcome {
    let values = match call.arguments.named.is_empty() {
        true => Value::Tuple(call.arguments.rest().into()),
        false => Value::map(call.arguments.keywords())?,
    };
    formatting::percent(&value.printed()?, &values, call.budget)
}

fn indent(value: &Value, call: &mut Call<'_>) -> Outcome {
    let margin = match call.arguments.or("width", 4_usize) {
        Value::Text(margin) => margin.to_string(),
        width => {
            call.budget.spend_on_text(width.count()?)?;
            " ".repeat(width.count()?)
        }
    };
    let first = call.arguments.flag("first")?;
    let blank = call.arguments.flag("blank")?;
    let text = format!("{}\n", value.text()?);
    let lines = text_methods::lines(&text, false)?;
    call.budget.spend_on_text(lines.len().saturating_mul(margin.len()))?;
    let lines = lines.iter().enumerate().map(|(index, line)| {
        let is_indented = if index == 0 { first } else { blank || !line.is_empty() };
        format!("{}{line}", if is_indented { &margin } else { "" })
    });
    Ok(Vec::from_iter(lines).join("\n").into())
}

fn escape(value: &Value, _: &mut Call<'_>) -> Outcome {
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&#34;"), ('\'', "&#39;")];
    let replace = |text: String, (c, entity)| text.replace::<char>(c, entity);
    Ok(entities.into_iter().fold(value.printed()?, replace).into())
}

fn pprint(value: &Value, _: &mut Call<'_>) -> Outcome {
    match formatting::repr(&value.settled()?)? {
        text if text.len() > 80 => unsupported("`pprint` of a long value"),
        text => Ok(text.into()),
    }
}

fn dirname(path: &str) -> &str {
    let with_slashes = path.trim_end_matches(|c| c != '/');
    match with_slashes.trim_end_matches('/') {
        "" => with_slashes,
        dir => dir,
    }
}

fn path_join(value: &Value, _: &mut Call<'_>) -> Outcome {
    if !value.is_sequence() || value.length()? == 0 {
        return value.text().map(Value::from);
    }
    let parts = value.items()?;
    let path: std::path::PathBuf = parts.iter().map(Value::text).collect::<Outcome<_>>()?;
    Ok(path.display().to_string().into())
}

fn b64decode(value: &Value, _: &mut Call<'_>) -> Outcome {
    let bytes = BASE64.decode(value.text()?.replace(char::is_whitespace, ""));
    match bytes.map(String::from_utf8) {
        Ok(Ok(text)) => Ok(text.into()),
        Ok(Err(_)) => unsupported("Base64 of anything but UTF-8 text"),
        Err(_) => invalid("a text isn't Base64"),
    }
}

fn hash(value: &Value, algorithm: &str) -> Outcome {
    let text = value.printed()?;
    let digest = match algorithm.to_lowercase().as_str() {
        "md5" => hex::encode(md5::Md5::digest(text)),
        "sha1" => hex::encode(sha1::Sha1::digest(text)),
        "sha224" => hex::encode(sha2::Sha224::digest(text)),
        "sha256" => hex::encode(sha2::Sha256::digest(text)),
        "sha384" => hex::encode(sha2::Sha384::digest(text)),
        "sha512" => hex::encode(sha2::Sha512::digest(text)),
        _ => return unsupported("a hash other than md5, sha1, sha224, sha256, sha384 and sha512"),
    };
    Ok(digest.into())
}

fn from_yaml(value: &Value, call: &mut Call<'_>) -> Outcome {
    let Value::Text(text) = value else {
        return Ok(value.clone());
    };
    match yaml::parse(text) {
        Ok(document) => yaml_value(&document.root, call),
        Err(_) => invalid("a text isn't YAML"),
    }
}

fn yaml_value(node: &YamlNode, call: &Call<'_>) -> Outcome {
    call.budget.nested(|| match &node.data {
        Data::Scalar(value) if value.is_object() => invalid("`from_yaml` can't read `!vault`"),
        Data::Scalar(value) => Ok(value.into()),
        Data::List(items) => items.iter().map(|item| yaml_value(item, call)).collect(),
        Data::Map(entries) => {
            let pairs = entries
                .iter()
                .map(|(key, item)| Ok((yaml_value(key, call)?, yaml_value(item, call)?)));
            Value::map(pairs.collect::<Outcome<Vec<_>>>()?)
        }
    })
}
