//! Generates the lists of keys from the output of `pointsman schema`.

use serde_json::Value;

use super::generated::assert_current;

/// A nested key with more keys below it gets a section of its own.
const INLINE_KEYS_MAX: usize = 10;

/// The values whose kinds share keys, and those keys. They are listed once, with the descriptions
/// of the first kind.
const SHARED_KEYS: [(&str, &str); 2] = [
    (
        "clusters",
        "inside across time_to_truth failover_after silent_means lag lag.max lag.for tls.ca \
         tls.cert tls.key interval timeout rise fall retry_interval hold_connection jitter source",
    ),
    (
        "check",
        "interval timeout rise fall retry_interval hold_connection jitter source weight \
         monitoring_only error_limit",
    ),
];

/// A key, its type and its description.
type Row = [String; 3];

/// The keys of TLS, which have the same meaning wherever they appear.
const TLS_KEYS: [(&str, &str); 3] = [
    ("ca", "trusted CAs, PEM; default: the system's roots"),
    (
        "cert",
        "client certificate, PEM; default: none; only together with `key`",
    ),
    ("key", "its key, PEM"),
];

/// Replaces each complete set of the [`TLS_KEYS`] with one row that links to their description.
fn merge_tls_keys(mut rows: Vec<Row>) -> Vec<Row> {
    let is_set = |rows: &[Row]| {
        rows.iter()
            .zip(TLS_KEYS)
            .all(|(row, (_, text))| row[2] == text)
    };
    while let Some(start) = rows.windows(TLS_KEYS.len()).position(is_set) {
        let names = rows
            .drain(start..start + TLS_KEYS.len())
            .map(|[name, ..]| name);
        let names = Vec::from_iter(names).join(", ");
        rows.insert(
            start,
            [names, "[TLS](#keys-of-tls)".to_owned(), String::new()],
        );
    }

    rows
}

fn list(rows: impl IntoIterator<Item = Row>) -> String {
    let item = |[key, types, mut description]: Row| {
        // The reference file has no types, so it says this in words.
        if types.starts_with("[secret]") {
            description = description
                .replace(", a secret;", ";")
                .replace("a secret; ", "");
        }

        let mut item = format!("- {key}");
        if !types.is_empty() {
            item = format!("{item} ({types})");
        }
        if !description.is_empty() {
            item = format!("{item}: {}", description.replace('\n', " "));
        }
        item + "\n"
    };

    rows.into_iter().map(item).collect()
}

/// A schema, and all alternatives and conditions that apply to the same value.
fn forms(schema: &Value) -> Vec<&Value> {
    let listed = ["anyOf", "allOf"]
        .into_iter()
        .filter_map(|keyword| schema[keyword].as_array())
        .flatten();
    std::iter::once(schema)
        .chain(listed.chain(schema.get("then")).flat_map(forms))
        .collect()
}

/// The keys directly below a value, each with its path from there, such as `.ttl`, `[].file` or
/// `.NAME.url`.
fn children(schema: &Value) -> Vec<(String, &Value)> {
    let mut keys: Vec<(String, &Value)> = Vec::new();
    for form in forms(schema) {
        let own = form["properties"].as_object().into_iter().flatten();
        let mut found = Vec::from_iter(own.map(|(key, value)| (format!(".{key}"), value)));
        for (keyword, step) in [("items", "[]"), ("additionalProperties", ".NAME")] {
            let nested = form.get(keyword).into_iter().flat_map(children);
            found.extend(nested.map(|(path, value)| (format!("{step}{path}"), value)));
        }

        for (path, value) in found {
            // A value that may be one item or a list has the same keys twice.
            if keys
                .iter()
                .all(|(known, _)| known.trim_start_matches("[]") != path.trim_start_matches("[]"))
            {
                keys.push((path, value));
            }
        }
    }

    keys
}

fn count_keys(schema: &Value) -> usize {
    children(schema)
        .iter()
        .map(|(_, child)| 1 + count_keys(child))
        .sum()
}

/// The type of one of the [`forms`] of a value.
fn type_of(form: &Value) -> Option<String> {
    if let Some(reference) = form["$ref"].as_str() {
        if let Some(key) = reference.strip_prefix("#/properties/") {
            return Some(format!("like `{}`", key.replace("/properties/", ".")));
        }
        return Some(match reference.rsplit('/').next()? {
            // Nearly every value of a workflow file can be a parameter.
            "parameter" => return None,
            "duration" => "duration".to_owned(),
            "secret" => "[secret](configuration.md#secrets)".to_owned(),
            name => format!("[{name}](#type-{name})"),
        });
    }

    if let Some(values) = form["enum"].as_array() {
        return Some(
            Vec::from_iter(values.iter().map(|it| it.to_string().replace('"', "`"))).join(", "),
        );
    }

    let collection = |name: &str, item: &Value| match types(item).as_str() {
        item if item.is_empty() || item.starts_with("mapping") => name.to_owned(),
        item => format!("{name} of {item}"),
    };
    match form["type"].as_str().or_else(|| form["type"][0].as_str())? {
        "null" => None,
        "object" if form.get("propertyNames").is_some() => None,
        "object" => Some(collection("mapping", &form["additionalProperties"])),
        "array" => Some(collection("list", &form["items"])),
        name => Some(name.to_owned()),
    }
}

fn types(schema: &Value) -> String {
    let mut names = Vec::from_iter(forms(schema).into_iter().filter_map(type_of));
    names.dedup();

    // A single item may be written in place of a list.
    if names.len() > 1 && names[0] == format!("list of {}", names[1..].join(" or ")) {
        names.truncate(1);
    }
    names.join(" or ")
}

fn description(schema: &Value) -> &str {
    schema["description"].as_str().unwrap_or_default()
}

/// The text of a description that the schema has taken from another place.
fn inherited(description: &str) -> Option<&str> {
    Some(description.strip_prefix("as in `")?.split_once("`: ")?.1)
}

/// The schema of a key such as `lag.max`.
fn descendant<'a>(schema: &'a Value, key: &str) -> Option<&'a Value> {
    key.split('.').try_fold(schema, |parent, step| {
        let child = children(parent)
            .into_iter()
            .find(|(path, _)| path.strip_prefix('.') == Some(step));
        child.map(|(_, value)| value)
    })
}

/// The rows of the [`SHARED_KEYS`] of the kinds below `path`.
fn shared_rows(path: &str, schema: &Value) -> Vec<Row> {
    let Some((_, keys)) = SHARED_KEYS.into_iter().find(|(parent, _)| *parent == path) else {
        return Vec::new();
    };

    let first_kind = children(schema)[0].1;
    let row = |key: &str| {
        let value =
            descendant(first_kind, key).unwrap_or_else(|| panic!("`{path}` has no key `{key}`"));
        let text = description(value);
        assert!(
            !text.is_empty(),
            "`{key}` of `{path}` has no description: is the reference file valid?"
        );
        [
            format!("`{key}`"),
            types(value),
            inherited(text).unwrap_or(text).to_owned(),
        ]
    };

    keys.split(' ').map(row).collect()
}

/// The list of the keys below `path`, followed by the sections of those keys that have their own.
/// A key in `listed_above` gets a row only if it has a description of its own.
fn section(path: &str, schema: &Value, listed_above: &[Row]) -> String {
    let shared = shared_rows(path, schema);
    let (heading, inline_max) = if path.is_empty() {
        ("##", 0)
    } else {
        ("###", INLINE_KEYS_MAX)
    };
    let mut rows = Vec::new();
    let mut sections = Vec::new();
    let mut pending = Vec::from_iter(children(schema).into_iter().rev());
    while let Some((key, value)) = pending.pop() {
        // The schema has these keys, but they are valid only in a single check.
        if path == "defaults" && matches!(key.as_str(), ".check.weight" | ".check.monitoring_only")
        {
            continue;
        }

        let mut name = format!("`{}`", key.trim_start_matches('.'));
        if count_keys(value) > inline_max {
            let path = format!("{path}{key}").trim_start_matches('.').to_owned();
            name = format!(
                "[{name}](#{})",
                path.to_lowercase().replace(['.', '[', ']'], "")
            );
            sections.push(format!(
                "\n{heading} `{path}`\n\n{}",
                section(&path, value, &shared)
            ));
        } else {
            pending.extend(
                children(value)
                    .into_iter()
                    .rev()
                    .map(|(below, it)| (format!("{key}{below}"), it)),
            );
        }

        let text = description(value);
        if !listed_above
            .iter()
            .any(|row| row[0] == name && (row[2] == text || inherited(text).is_some()))
        {
            rows.push([
                name,
                types(value),
                inherited(text).unwrap_or(text).to_owned(),
            ]);
        }
    }

    let mut parts = vec![list(merge_tls_keys(rows))];
    if !shared.is_empty() {
        parts.push(format!(
            "\n### Shared keys of `{path}`\n\n\
             The kinds below list one of these keys again only to add to its description. A key \
             below another key\napplies to the kinds that have the outer key.\n\n{}",
            list(shared)
        ));
    }

    if !listed_above.is_empty() {
        let parent = path.split('.').next().unwrap();
        parts.push(format!("- the [shared keys](#shared-keys-of-{parent})\n"));
    }

    parts.extend(sections);
    parts.concat()
}

fn page(kind: &str, reference: &str) -> String {
    let output = super::run(&["schema".to_owned(), kind.to_owned()]);
    let schema: Value = serde_json::from_slice(&output.stdout).unwrap();
    let introduction = format!(
        "`NAME` is a name that you choose, and `[]` is an item of a list.\n\
         [`{reference}`](../../{reference}) shows each key with an example value.\n"
    );
    let mut parts = vec![introduction, section("", &schema, &[])];
    for (name, definition) in schema["definitions"].as_object().unwrap() {
        if matches!(name.as_str(), "duration" | "parameter" | "secret") {
            continue;
        }

        parts.push(format!(
            "## Type `{name}`\n\nWritten as: {}.\n",
            types(definition)
        ));
        if count_keys(definition) > 0 {
            parts.push(section(name, definition, &[]));
        }
    }

    if parts.iter().any(|part| part.contains("(#keys-of-tls)")) {
        let rows = TLS_KEYS.map(|(key, text)| [format!("`{key}`"), "string".into(), text.into()]);
        parts.push(format!("## Keys of TLS\n\n{}", list(rows)));
    }

    parts.join("\n")
}

#[test]
fn the_lists_of_keys_are_current() {
    assert_current(
        "reference/keys.md",
        "Configuration keys",
        &page("config", "config/reference.yaml"),
    );
    assert_current(
        "reference/workflow-keys.md",
        "Keys of workflow files",
        &page("workflow", "config/workflows/reference.yaml"),
    );
}
