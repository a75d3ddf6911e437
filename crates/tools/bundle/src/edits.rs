//! The rules for changing files that people may have edited.

const BEGIN: &str = "# BEGIN pointsman install. That command replaces the lines up to END.\n";
const END: &str = "# END pointsman install\n";

/// What an installation does with one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileChange {
    /// The file is as the bundle wants it.
    None,
    /// The file is missing, or is as the last installation has left it.
    Write,
    /// The bundle no longer has the file, and nobody has edited it.
    Remove,
    /// Somebody has edited the file, and the bundle brings nothing new for it.
    KeepEdit,
    /// The file is not from a bundle, or both it and the bundle have changed.
    ReplaceEdit,
}

impl FileChange {
    /// The arguments are checksums: of the file on the host, in the bundle that was installed last,
    /// and in the new bundle.
    pub fn decide(on_host: Option<&str>, installed: Option<&str>, new: Option<&str>) -> Self {
        let is_edited = on_host.is_some() && on_host != installed;
        match new {
            _ if on_host == new => Self::None,
            None if is_edited => Self::KeepEdit,
            None => Self::Remove,
            Some(_) if !is_edited => Self::Write,
            Some(_) if new == installed => Self::KeepEdit,
            Some(_) => Self::ReplaceEdit,
        }
    }
}

/// Another program's file with `lines` between two markers. A new block goes to the top if
/// `is_first`, or else to the end. A block that somebody has moved stays where it is.
///
/// # Errors
/// The file has only one of the markers.
pub fn with_block(text: &str, lines: &str, is_first: bool) -> Result<String, String> {
    let block = format!("{BEGIN}{lines}{END}");
    let begin = text.find(BEGIN.trim_end());
    let end = text.find(END.trim_end());

    match (begin, end) {
        (Some(begin), Some(end)) if begin < end => {
            let rest = text[end..].split_once('\n').map_or("", |(_, rest)| rest);
            Ok(format!("{}{block}{rest}", &text[..begin]))
        }
        (None, None) if is_first => Ok(format!("{block}\n{text}")),
        (None, None) if text.is_empty() => Ok(block),
        (None, None) => Ok(format!("{}\n\n{block}", text.trim_ascii_end())),
        _ => Err(format!(
            "it has only one of the lines `# BEGIN pointsman install` and `{}`: remove that line",
            END.trim_end()
        )),
    }
}

/// The text without the lines that [`with_block`] has put into it.
pub(crate) fn without_block(text: &str) -> String {
    let block = text.split_once(BEGIN.trim_end());
    let parts = block.and_then(|(before, rest)| Some((before, rest.split_once(END.trim_end())?.1)));
    parts.map_or_else(
        || text.to_owned(),
        |(before, after)| format!("{before}{after}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_is_never_replaced_or_removed_without_a_question() {
        let versions = [None, Some("a"), Some("b"), Some("c")];
        for on_host in versions {
            for installed in versions {
                for new in versions {
                    let change = FileChange::decide(on_host, installed, new);
                    let is_silent = matches!(change, FileChange::Write | FileChange::Remove);
                    let is_ours = on_host.is_none() || on_host == installed;
                    assert_eq!(is_silent, is_ours && on_host != new, "{on_host:?} {new:?}");
                }
            }
        }

        let decide = |new| FileChange::decide(Some("edited"), Some("a"), Some(new));
        assert_eq!(decide("a"), FileChange::KeepEdit);
        assert_eq!(decide("b"), FileChange::ReplaceEdit);
    }

    #[test]
    fn a_block_is_replaced_in_place_and_the_other_lines_stay() {
        let first = with_block("mine\n", "one\n", true).unwrap();
        assert!(first.starts_with(BEGIN) && first.ends_with("\nmine\n"));
        assert_eq!(with_block(&first, "one\n", true).unwrap(), first);

        let moved = format!("above\n{first}");
        let second = with_block(&moved, "two\n", true).unwrap();
        assert_eq!(second, moved.replace("one\n", "two\n"));

        let from_windows = with_block(&first.replace('\n', "\r\n"), "two\n", true).unwrap();
        assert_eq!(from_windows, format!("{BEGIN}two\n{END}\r\nmine\r\n"));
        assert!(with_block(&first.replace(END, ""), "two\n", true).is_err());
    }
}
