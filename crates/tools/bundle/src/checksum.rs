//! The checksums in bundles and in the records of their installation.

use pointsman_base::hex;
use ring::digest;

/// The checksum of a file.
pub fn sha256(content: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, content).as_ref())
}
