//! The server's identity: TXT records of class CHAOS at `id.server` and `version.server`, and at
//! the names that BIND uses for them (RFC 4892). If the operator has configured no text, the
//! question is refused.

use pointsman_config::Chaos;
use pointsman_wire::{Class, Question, RecordType};

/// The text that answers such a question; `None` for other questions, or if no text is configured.
#[cold]
pub(super) fn identity<'t>(question: &Question<'_>, chaos: &'t Chaos) -> Option<&'t str> {
    let asks_for_text = matches!(question.rtype, RecordType::TXT | RecordType::ANY);
    if question.class != Class::CH || !asks_for_text {
        return None;
    }

    let is = |name: &[u8]| question.name.eq_ignore_ascii_case(name);
    if is(b"\x02id\x06server\0") || is(b"\x08hostname\x04bind\0") {
        chaos.id.as_deref()
    } else if is(b"\x07version\x06server\0") || is(b"\x07version\x04bind\0") {
        chaos.version.as_deref()
    } else {
        None
    }
}
