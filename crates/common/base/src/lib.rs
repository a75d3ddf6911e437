//! Types that every other crate uses: ids, time, source locations, diagnostics and references to
//! secrets.
//!
//! The crate depends on no other Pointsman crate and does no I/O. The current time is always an
//! argument. A [`Secret`] is never printed, and the results of [`stable_hash`] never change between
//! releases.

mod diagnostic;
mod encoding;
mod execution_id;
mod failure;
mod file_stamp;
mod hash;
mod health;
mod id;
mod legible;
mod names;
mod place;
mod prefix;
mod redact;
mod saved_text;
mod secret;
mod time;
mod time_limit;
mod token;

pub use diagnostic::{Diagnostic, Diagnostics, Located, Severity};
pub use encoding::{base64, from_base64, hex, percent_encoded};
pub use execution_id::ExecutionId;
pub use failure::{Failure, FailureClass};
pub use file_stamp::FileStamp;
pub use hash::{mix, stable_hash};
pub use health::Health;
pub use id::{
    CheckId, ClusterId, Generation, GroupId, IdSet, Index, Named, PoolId, RegionId, ScopeId,
    ServiceId,
};
pub use legible::{
    legible, legible_in_full, legible_lines, listed, marked_lines, no_such, push_escaped, shortened,
};
pub use names::nearest;
pub use place::{SourceSpan, SourceText};
pub use prefix::{Prefix, PrefixError};
pub use redact::{
    SECRET_STARTS, contains_secret, is_secret_key, masked, may_be_secret_key, written_secrets,
};
pub use saved_text::{plain_text, utf_16};
pub use secret::{Secret, SecretRef};
pub use time::{
    Expiry, Mono, Now, Timestamp, is_span_unit, parse_span, rounded_span, rounded_up_span,
    show_measured, show_span,
};
pub use time_limit::{Late, TimeLimit, Timer};
pub use token::Token;
