//! Parses the data of a single record.

use pointsman_wire::{self as wire, RecordType};

use super::lex::Lexer;

/// Parses the data of a record as a zone file writes it. Returns its wire form, with names
/// uncompressed and in lower case.
///
/// # Errors
/// A message that describes the syntax error.
pub fn parse_rdata(rtype: RecordType, text: &str, origin: &[u8]) -> Result<Vec<u8>, String> {
    let mut lexer = Lexer::new(text.as_bytes());
    let mut rdata = Vec::new();
    lexer.next_entry();
    wire::parse_rdata(rtype, &mut lexer, origin, &mut rdata)?;
    match lexer.next_entry() {
        None => Ok(rdata),
        Some(_) => Err("this is more than one record".to_owned()),
    }
}
