//! Fills in `${…}` in the texts of a stage.
//!
//! There are five placeholders. All are filled in once, at admission, and the result is stored in
//! the journal. A value that was looked up later could differ for a retry or for another process.

/// The names that may appear between `${` and `}`.
pub(crate) const PLACEHOLDERS: [&str; 5] =
    ["activate", "deactivate", "execution", "stage", "workflow"];

/// Fills in the placeholders that `value` knows, and leaves the others unchanged.
pub(crate) fn fill(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    fill_after(text, &mut |_, placeholder| value(placeholder))
}

/// Like [`fill`], but `value` also gets the result up to the placeholder.
pub(crate) fn fill_after(
    text: &str,
    value: &mut dyn FnMut(&str, &str) -> Option<String>,
) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        out.push_str(before);
        let known = after
            .split_once('}')
            .and_then(|(placeholder, after)| Some((value(&out, placeholder)?, after)));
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
pub(crate) fn fault(text: &str) -> Option<String> {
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
        assert_eq!(
            fill("a ${stage} b ${execution} ${activate}", &value),
            "a dial b ${execution} ${stage}"
        );
        assert_eq!(fill("$5 ${ ${stage} }", &value), "$5 ${ dial }");
        assert_eq!(fill("", &value), "");
    }

    #[test]
    fn reports_unknown_placeholders() {
        assert_eq!(fault("to ${activate} from ${deactivate}, $HOME, }"), None);
        assert_eq!(
            fault("${activat}").as_deref(),
            Some("`${activat}` is not a known placeholder")
        );
        assert_eq!(
            fault("${stage} ${").as_deref(),
            Some("`${` without a `}` after it")
        );
    }
}
