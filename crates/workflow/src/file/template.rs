//! Fills in `${…}` in the texts of a stage.
//!
//! There are five placeholders. All are filled in once, at admission, and the result is stored in the journal. A value
//! that was looked up later could differ for a retry or for another process.

use serde_json::Value;

use crate::{CapacityOp, Op, Provider, Text, Until};

/// The names that may appear between `${` and `}`.
pub(crate) const PLACEHOLDERS: [&str; 5] = ["activate", "deactivate", "execution", "stage", "workflow"];

/// Fills in the placeholders that `value` knows, and leaves the others unchanged.
pub(crate) fn fill(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    fill_after(text, &mut |_, placeholder| value(placeholder))
}

/// Like [`fill`], but `value` also gets the result up to the placeholder.
pub(super) fn fill_after(text: &str, value: &mut dyn FnMut(&str, &str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        out.push_str(before);
        let known =
            after.split_once('}').and_then(|(placeholder, after)| Some((value(&out, placeholder)?, after)));
        match known {
            Some((value, after)) => {
                out.push_str(&value);
                rest = after;
            }
            None => {
                out.push_str("${");
                rest = after;
            }
        }
    }
    out.push_str(rest);
    out
}

/// What is wrong with the `${…}` in a text; `None` if nothing is.
pub(super) fn fault(text: &str) -> Option<String> {
    let mut rest = text;
    while let Some((_, after)) = rest.split_once("${") {
        let Some((placeholder, after)) = after.split_once('}') else {
            return Some("`${` without a `}` after it".to_owned());
        };
        if !PLACEHOLDERS.contains(&placeholder) {
            return Some(format!("`${{{placeholder}}}` is not a known placeholder"));
        }
        rest = after;
    }
    None
}

/// Visits every text of an op that may hold `${…}`.
pub(crate) fn each_text(op: &mut Op, visit: &mut dyn FnMut(&mut String)) {
    match op {
        Op::Capacity(CapacityOp { from: Provider::Hook(hook), .. }) => {
            visit(&mut hook.url);
            hook.headers.values_mut().for_each(|text| plain(text, visit));
            hook.extra.values_mut().for_each(|value| inside(value, visit));
        }
        Op::Capacity(CapacityOp { from: Provider::Kubernetes { kubernetes }, .. }) => {
            kubernetes.namespace.iter_mut().for_each(visit);
        }
        Op::Exec(exec) => {
            exec.argv.iter_mut().for_each(&mut *visit);
            exec.env.values_mut().for_each(|text| plain(text, visit));
            exec.observe.iter_mut().flatten().for_each(visit);
        }
        Op::Http(http) => {
            visit(&mut http.url);
            http.headers.values_mut().for_each(|text| plain(text, visit));
            http.body.iter_mut().for_each(&mut *visit);
            http.observe.iter_mut().for_each(|observe| visit(&mut observe.url));
        }
        Op::Approval(approval) => visit(&mut approval.question),
        Op::Update(update) => visit(&mut update.region),
        Op::Notify(notify) => visit(&mut notify.message),
        Op::Remote(remote) => each_text(&mut remote.op, visit),
        Op::Wait(wait) => {
            for until in std::iter::once(&mut wait.until).chain(wait.holds.as_deref_mut()) {
                match until {
                    Until::Http { url, .. } => visit(url),
                    Until::Prometheus { url, query } => [url, query].into_iter().for_each(&mut *visit),
                    Until::Elapsed(_) | Until::Tcp { .. } => {}
                }
            }
        }
        Op::Bootstrap(_) | Op::Database(_) | Op::Dial(_) | Op::Rejoin(_) => {}
    }
}

fn plain(text: &mut Text, visit: &mut dyn FnMut(&mut String)) {
    if let Text::Plain(text) = text {
        visit(text);
    }
}

fn inside(value: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) => visit(text),
        Value::Array(items) => items.iter_mut().for_each(|item| inside(item, visit)),
        Value::Object(entries) => entries.values_mut().for_each(|entry| inside(entry, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fills_what_is_known_once() {
        let value = |placeholder: &str| match placeholder {
            "stage" => Some("dial".to_owned()),
            // A value that looks like `${…}` is not filled in again.
            "activate" => Some("${stage}".to_owned()),
            _ => None,
        };
        assert_eq!(fill("a ${stage} b ${execution} ${activate}", &value), "a dial b ${execution} ${stage}");
        assert_eq!(fill("$5 ${ ${stage} }", &value), "$5 ${ dial }");
        assert_eq!(fill("", &value), "");
    }

    #[test]
    fn reports_unknown_placeholders() {
        assert_eq!(fault("to ${activate} from ${deactivate}, $HOME, }"), None);
        assert_eq!(fault("${activat}").as_deref(), Some("`${activat}` is not a known placeholder"));
        assert_eq!(fault("${stage} ${").as_deref(), Some("`${` without a `}` after it"));
    }
}
