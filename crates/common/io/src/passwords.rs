//! The passwords that a database login tries while its password changes.
//!
//! The server and the sites cannot change a password at the same instant. A site may therefore be
//! behind the server, and need the file `NAME.next`, or ahead of it, and need `NAME.previous`.

use std::path::{Path, PathBuf};

use pointsman_base::SecretRef;

use crate::{Deadline, read_secret};

/// A file beside a password file, whose password a refused login tries too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OtherPassword {
    /// The password that the user is about to get.
    Next,
    /// The password that the user has until the server gets the present one.
    Previous,
}

impl OtherPassword {
    /// Ends the file's name.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Next => ".next",
            Self::Previous => ".previous",
        }
    }

    /// The path of this file for a password file.
    pub fn beside(self, password: &Path) -> PathBuf {
        let mut name = password.as_os_str().to_owned();
        name.push(self.suffix());
        name.into()
    }
}

/// The files that one login has not tried yet.
pub(crate) struct UntriedPasswords<'a> {
    configured: Option<&'a SecretRef>,
    left: std::array::IntoIter<OtherPassword, 2>,
}

impl<'a> UntriedPasswords<'a> {
    pub fn beside(configured: Option<&'a SecretRef>) -> Self {
        Self {
            configured,
            left: [OtherPassword::Next, OtherPassword::Previous].into_iter(),
        }
    }

    /// The next file that can be read.
    pub async fn take(&mut self, deadline: Deadline) -> Option<SecretRef> {
        let Some(SecretRef::File(path)) = self.configured else {
            return None;
        };

        for other in &mut self.left {
            let place = SecretRef::File(other.beside(path));
            if read_secret(&place, deadline).await.is_ok() {
                return Some(place);
            }
        }
        None
    }
}
