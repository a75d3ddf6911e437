use pointsman_base::SourceText;

use super::*;

#[derive(serde::Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Outer {
    count: u16,
    #[serde(default)]
    kinds: Vec<Kind>,
    #[serde(default)]
    named: Entries<Inner>,
}

#[derive(serde::Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Plain,
    Deep(Inner),
}

#[derive(serde::Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Inner {
    word: Placed<String>,
}

fn load(text: &str) -> (Option<Outer>, Vec<String>) {
    let tree = super::super::yaml::parse(&SourceText::new("f", text)).unwrap();
    let mut diagnostics = Diagnostics::default();
    let value = read(&tree, &mut diagnostics);
    (
        value,
        diagnostics
            .sorted()
            .iter()
            .map(ToString::to_string)
            .collect(),
    )
}

#[test]
fn reads_what_fits() {
    let (outer, diagnostics) =
        load("count: 3\nkinds: [plain, {deep: {word: x}}]\nnamed: {a: {word: y}, b: {word: z}}\n");
    assert_eq!(diagnostics, [""; 0]);
    let outer = outer.unwrap();
    assert_eq!(outer.count, 3);
    assert!(matches!(&outer.kinds[0], Kind::Plain));
    assert!(
        matches!(&outer.kinds[1], Kind::Deep(inner) if inner.word.place.to_string() == "f:2:30")
    );
    assert_eq!(outer.named.0[1].0.value, "b");
}

#[test]
fn reports_every_error_at_once() {
    let (outer, diagnostics) = load(
        "count: many\nconut: 3\nkinds: [plian, {deep: {word: [a], worm: 1}}, plain]\nnamed:\n  \
         a: {}\n  b: {word: ok}\n",
    );
    assert!(outer.is_none(), "the count is required and was wrong");
    assert_eq!(
        diagnostics,
        [
            "f:1:8: expected a whole number from 0 to 65535, found the text `many`",
            "f:2:1: unknown key `conut` (did you mean `count`?)",
            "f:3:9: unknown kind `plian` (did you mean `plain`?)",
            "f:3:30: expected a text, found a list",
            "f:3:35: unknown key `worm` (did you mean `word`?)",
            "f:5:6: `word` is missing",
        ]
    );
}

#[derive(serde::Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
struct Pace {
    rise: Option<u32>,
    fall: Option<u32>,
}

#[test]
fn two_shapes_share_a_mapping() {
    let load = |text: &str| {
        let tree = super::super::yaml::parse(&SourceText::new("f", text)).unwrap();
        let mut diagnostics = Diagnostics::default();
        let value: Option<Beside<Pace, Inner>> = read(&tree, &mut diagnostics);
        (
            value,
            diagnostics
                .sorted()
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>(),
        )
    };

    let (value, diagnostics) = load("rise: 3\nword: x\n");
    let value = value.unwrap();
    assert_eq!(diagnostics, [""; 0]);
    assert_eq!(
        (
            value.shared.rise,
            value.shared.fall,
            value.own.word.value.as_str()
        ),
        (Some(3), None, "x")
    );

    // Each error is reported once, at its place, and the suggestions include the keys of both
    // types.
    let (value, diagnostics) = load("rice: 1\nfall: x\nword: y\nwort: z\n");
    assert_eq!(value.unwrap().own.word.value, "y");
    assert_eq!(
        diagnostics,
        [
            "f:1:1: unknown key `rice` (did you mean `rise`?)",
            "f:2:7: expected a whole number, found the text `x`",
            "f:4:1: unknown key `wort` (did you mean `word`?)",
        ]
    );
    let (value, diagnostics) = load("rise: 3\n");
    assert!(value.is_none());
    assert_eq!(diagnostics, ["f:1:1: `word` is missing"]);
}

#[test]
fn what_can_mean_one_thing_only_is_taken() {
    let (outer, diagnostics) = load("count: \"3\"\nkinds: plain\nnamed: {a: {word: 1.10}}\n");
    assert_eq!(diagnostics, [""; 0]);
    let outer = outer.unwrap();
    assert_eq!(
        (
            outer.count,
            outer.kinds.len(),
            outer.named.0[0].1.word.value.as_str()
        ),
        (3, 1, "1.10")
    );
    let (_, diagnostics) = load("count: 70000\nkinds: a b\nnamed: {a: x}\n");
    assert_eq!(
        diagnostics,
        [
            "f:1:8: expected a whole number from 0 to 65535, found the number 70000",
            "f:2:8: expected a list, found the text `a b`",
            "f:3:12: expected a mapping, found the text `x` (write `{word: …}`)",
        ]
    );
}

#[test]
fn what_is_left_is_usable() {
    let (outer, diagnostics) =
        load("count: 1\nkinds: [what, plain]\nnamed: {a: {}, b: {word: ok}}\n");
    let outer = outer.unwrap();
    assert_eq!(
        (outer.kinds.len(), outer.named.0.len(), diagnostics.len()),
        (1, 1, 2)
    );
}
