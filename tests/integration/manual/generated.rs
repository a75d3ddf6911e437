//! What the generators of pages have in common.

use super::root;

/// A Markdown table.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut lines = vec![
        format!("| {} |\n", header.join(" | ")),
        format!("|{}\n", "---|".repeat(N)),
    ];
    for row in rows {
        lines.push(format!(
            "| {} |\n",
            row.map(|cell| cell.replace('|', "\\|").replace('\n', " "))
                .join(" | ")
        ));
    }

    lines.concat()
}

/// Compares a page below `docs` with its generated text. With `POINTSMAN_BLESS=1` it writes
/// the page first.
#[track_caller]
pub(super) fn assert_current(name: &str, title: &str, body: &str) {
    let page = format!(
        "# {title}\n\n<!-- Generated: see docs/development/manual.md before you edit. -->\n\n\
         {body}"
    );
    let file = root().join("docs").join(name);
    if std::env::var_os("POINTSMAN_BLESS").is_some_and(|bless| bless == "1") {
        std::fs::write(&file, &page).unwrap();
    }

    let is_current = std::fs::read_to_string(&file).is_ok_and(|text| text == page);
    assert!(
        is_current,
        "{} is stale: run this test with POINTSMAN_BLESS=1",
        file.display()
    );
}
