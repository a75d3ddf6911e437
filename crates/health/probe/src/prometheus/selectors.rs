//! Finds the series selectors in a PromQL expression, as they are written there.
//!
//! This is not a full parser: Prometheus has already accepted the expression, so it is enough to
//! recognize what is not a selector.

/// One selector of an expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Selector<'q> {
    /// Metric name and matchers.
    pub(super) series: &'q str,
    /// The range that it reads, as in `5m`; `None` for an instant selector.
    pub(super) range: Option<&'q str>,
    /// Its time modifiers: `offset` and `@`.
    pub(super) shift: &'q str,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Word,
    Number,
    /// Braces with their content.
    Braces,
    /// Brackets with their content.
    Brackets,
    Text,
    Sign,
}

#[derive(Clone, Copy, Debug)]
struct Token<'q> {
    kind: Kind,
    at: usize,
    text: &'q str,
}

impl Token<'_> {
    fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    fn end(&self) -> usize {
        self.at + self.text.len()
    }
}

/// Keywords that are followed by a list of labels.
const GROUPING: [&str; 6] = [
    "by",
    "without",
    "on",
    "ignoring",
    "group_left",
    "group_right",
];
/// Other words that do not name a series.
const KEYWORDS: [&str; 10] = [
    "and", "or", "unless", "atan2", "bool", "offset", "inf", "nan", "anchored", "smoothed",
];

/// All selectors of an expression, in order.
pub(super) fn selectors(query: &str) -> Vec<Selector<'_>> {
    let tokens = tokens(query);
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        at += 1;
        let next = tokens.get(at);
        let is_call = next.is_some_and(|next| next.text == "(");
        let is_any = |words: &[&str]| words.iter().any(|word| token.is(word));
        match token.kind {
            Kind::Word if is_any(&GROUPING) => {
                if is_call {
                    at += tokens[at..]
                        .iter()
                        .take_while(|token| token.text != ")")
                        .count();
                }
            }
            // Calls and aggregations: `sum(…)` and `sum by (…) (…)`.
            Kind::Word if is_call || is_any(&KEYWORDS) => {}
            Kind::Word if next.is_some_and(|next| next.is("by") || next.is("without")) => {}
            Kind::Word | Kind::Braces => {
                let mut end = token.end();
                if let Some(matchers) =
                    next.filter(|next| next.kind == Kind::Braces && token.kind == Kind::Word)
                {
                    at += 1;
                    end = matchers.end();
                }

                let series = &query[token.at..end];
                let brackets = tokens.get(at).filter(|next| next.kind == Kind::Brackets);
                let range =
                    brackets.map(|brackets| &brackets.text[1..brackets.text.len().max(2) - 1]);
                if range.is_some_and(|range| range.contains(':')) {
                    // A subquery: the modifiers that follow belong to it, not to the selector.
                    found.push(Selector {
                        series,
                        range: None,
                        shift: "",
                    });
                    continue;
                }

                at += usize::from(range.is_some());
                let shifts = shifts(&tokens[at..]);
                let shift = match (tokens.get(at), tokens[at..].get(shifts.wrapping_sub(1))) {
                    (Some(first), Some(last)) => &query[first.at..last.end()],
                    _ => "",
                };
                at += shifts;
                found.push(Selector {
                    series,
                    range,
                    shift,
                });
            }
            Kind::Number | Kind::Brackets | Kind::Text | Kind::Sign => {}
        }
    }

    found
}

/// How many of the leading tokens are time modifiers (`offset` and `@`).
fn shifts(tokens: &[Token<'_>]) -> usize {
    let mut at = 0;
    while tokens
        .get(at)
        .is_some_and(|token| token.is("offset") || token.text == "@")
    {
        at += 1;
        at += tokens[at..]
            .iter()
            .take_while(|token| matches!(token.text, "-" | "+"))
            .count();

        // `start()` and `end()` consist of three tokens.
        at += if tokens.get(at).is_some_and(|token| token.kind == Kind::Word) {
            3
        } else {
            1
        };
    }

    at.min(tokens.len())
}

fn tokens(query: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(first) = query[at..].chars().next() {
        let rest = &query[at..];
        let while_any =
            |is: fn(char) -> bool| rest.find(|letter| !is(letter)).unwrap_or(rest.len());
        let (kind, len) = match first {
            '#' => {
                at += rest.find('\n').unwrap_or(rest.len());
                continue;
            }
            first if first.is_whitespace() => {
                at += first.len_utf8();
                continue;
            }
            '"' | '\'' | '`' => (Kind::Text, text_len(rest)),
            '{' => (Kind::Braces, enclosed_len(rest, '}')),
            '[' => (Kind::Brackets, enclosed_len(rest, ']')),
            '0'..='9' | '.' => (
                Kind::Number,
                while_any(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_')),
            ),
            'a'..='z' | 'A'..='Z' | '_' | ':' => (
                Kind::Word,
                while_any(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '_' | ':')),
            ),
            other => (Kind::Sign, other.len_utf8()),
        };

        tokens.push(Token {
            kind,
            at,
            text: &rest[..len],
        });
        at += len;
    }

    tokens
}

/// Length of the quoted string at the start of `text`.
fn text_len(text: &str) -> usize {
    let mut letters = text.char_indices();
    let Some((_, quote)) = letters.next() else {
        return 0;
    };

    while let Some((at, letter)) = letters.next() {
        match letter {
            '\\' if quote != '`' => drop(letters.next()),
            letter if letter == quote => return at + 1,
            _ => {}
        }
    }

    text.len()
}

/// Length up to and including the closing bracket, ignoring brackets within quotes.
fn enclosed_len(text: &str, close: char) -> usize {
    let mut at = 0;
    while let Some(letter) = text[at..].chars().next() {
        match letter {
            '"' | '\'' | '`' => at += text_len(&text[at..]),
            letter if letter == close => return at + 1,
            letter => at += letter.len_utf8(),
        }
    }

    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_what_an_expression_reads() {
        for (query, expected) in [
            ("up", "up||"),
            ("up == 0", "up||"),
            ("{job=\"a}b\"}", "{job=\"a}b\"}||"),
            (
                "max by (shard) (queue_seconds{region=\"eu\"})",
                "queue_seconds{region=\"eu\"}||",
            ),
            ("max (queue_seconds) by (shard)", "queue_seconds||"),
            (
                "sum(rate(errors{code=~\"5..\"}[5m])) / sum(rate(all[5m]))",
                "errors{code=~\"5..\"}|5m| all|5m|",
            ),
            ("a / on (x, y) group_left (z) b", "a|| b||"),
            ("a * ignoring(x) group_right b or vector(1e3)", "a|| b||"),
            (
                "x offset 5m - x{a='1'}[1h] @ end() offset -1d",
                "x||offset 5m x{a='1'}|1h|@ end() offset -1d",
            ),
            ("x @ 1609746000 > bool -Inf", "x||@ 1609746000"),
            (
                "max_over_time(job:rate5m[1h:1m] offset 1d) # not this",
                "job:rate5m||",
            ),
            ("max_over_time(sum(x)[1h:])", "x||"),
            ("label_replace(up, \"sum\", '$1', `in`, \"(.*)\")", "up||"),
            ("time() - 0x1f", ""),
            (
                "histogram_quantile(0.99, sum by (le) (rate(b_bucket[5m])))",
                "b_bucket|5m|",
            ),
        ] {
            let found = selectors(query);
            let found: Vec<_> = found
                .iter()
                .map(
                    |Selector {
                         series,
                         range,
                         shift,
                     }| {
                        format!("{series}|{}|{shift}", range.unwrap_or_default())
                    },
                )
                .collect();
            assert_eq!(found.join(" "), expected, "{query}");
        }
    }

    #[test]
    fn what_makes_no_sense_does_no_harm() {
        for query in [
            "{", "[", "\"", "x[", "x{", "x offset", "x @ end", "by(", "x[]", "é{ü}", "x['",
        ] {
            let _ = selectors(query);
        }
    }
}
