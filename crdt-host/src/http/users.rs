//! The users of the interface, from a token file and from signed tokens.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use crate::access::{Right, Tokens, User};

/// The users of the interface.
#[derive(Debug)]
pub enum Users {
    /// Every program on this machine may do everything. The interface listens on a loopback address only.
    Local(Arc<User>),
    /// Each request needs a token of this file, or a signed one: see [`App::with_jwt`](super::App::with_jwt).
    File {
        /// The path of the file. It is empty if there is no file.
        path: PathBuf,
        /// Its current content.
        tokens: RwLock<Tokens>,
    },
}

impl Users {
    /// Returns the users of a host that accepts only signed tokens.
    #[must_use]
    pub fn without_file() -> Self {
        Self::File { path: PathBuf::new(), tokens: RwLock::default() }
    }

    /// Returns the user of a token in the file.
    #[must_use]
    pub fn find(&self, token: Option<&str>) -> Option<Arc<User>> {
        match self {
            Self::Local(user) => Some(user.clone()),
            Self::File { tokens, .. } => read(tokens).user(token?),
        }
    }

    /// Reloads the token file. Keeps the old tokens on failure.
    pub(crate) fn reload(&self) -> Result<(), String> {
        if let Self::File { path, tokens } = self
            && !path.as_os_str().is_empty()
        {
            let new = Tokens::load(path)?;
            *tokens.write().unwrap_or_else(PoisonError::into_inner) = new;
        }
        Ok(())
    }

    /// Returns the user's permission for a document, according to the current token file.
    pub(crate) fn right(&self, user: &User, document: &str) -> Right {
        match self {
            Self::Local(user) => user.right(document),
            Self::File { .. } if user.has_jwt() && self.has_name(&user.name) => Right::None,
            Self::File { .. } if user.has_jwt() => user.right(document),
            Self::File { tokens, .. } => {
                read(tokens).renewed(user).map_or(Right::None, |user| user.right(document))
            }
        }
    }

    /// Returns whether a user may still read the same documents.
    pub(crate) fn has_same_read_access(&self, user: &User) -> bool {
        match self {
            Self::Local(_) => true,
            Self::File { .. } if user.has_jwt() => !self.has_name(&user.name),
            Self::File { tokens, .. } => {
                read(tokens).renewed(user).is_some_and(|now| now.read_scope() == user.read_scope())
            }
        }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        matches!(self, Self::File { tokens, .. } if read(tokens).count_of(name) > 0)
    }
}

fn read(tokens: &RwLock<Tokens>) -> RwLockReadGuard<'_, Tokens> {
    tokens.read().unwrap_or_else(PoisonError::into_inner)
}
