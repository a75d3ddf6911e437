//! Fills in `${…}` in the texts of a stage.
//!
//! There are five placeholders. All are filled in once, at admission, and the result is stored in
//! the journal. A value that was looked up later could differ for a retry or for another process.

/// The names that may appear between `${` and `}`.
pub(crate) const PLACEHOLDERS: [&str; 5] =
    ["activate", "deactivate", "execution", "stage", "workflow"];

/// Fills in the placeholders that `value` knows, and leaves the others unchanged.
pub(crate) fn fill(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    fill_in_context(text, &mut |_, placeholder| value(placeholder))
}

/// Like [`fill`], but `value` also gets the result up to the placeholder.
pub(crate) fn fill_in_context(
    text: &str,
    value: &mut dyn FnMut(&str, &str) -> Option<String>,
) -> String {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after_opening)) = rest.split_once("${") {
        filled.push_str(before);

        if let Some((placeholder, after_closing)) = after_opening.split_once('}')
            && let Some(replacement) = value(&filled, placeholder)
        {
            filled.push_str(&replacement);
            rest = after_closing;
        } else {
            filled.push_str("${");
            rest = after_opening;
        }
    }

    filled.push_str(rest);
    filled
}

/// Describes the first `${…}` in a text that is unclosed or unknown, if there is one.
pub(crate) fn find_error(text: &str) -> Option<String> {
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
        assert_eq!(
            find_error("to ${activate} from ${deactivate}, $HOME, }"),
            None
        );
        assert_eq!(
            find_error("${activat}").as_deref(),
            Some("`${activat}` is not a known placeholder")
        );
        assert_eq!(
            find_error("${stage} ${").as_deref(),
            Some("`${` without a `}` after it")
        );
    }
}
