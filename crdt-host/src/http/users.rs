//! The users of the interface, from a token file and from signed tokens.

use std::future::pending;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use super::App;
use crate::access::{Credential, Right, Tokens, User};
use crate::jwt::Rejection;

/// The users of the interface.
#[derive(Debug)]
pub enum Users {
    /// Every program on this machine may do everything. The interface listens on a loopback address only.
    Local(Arc<User>),
    /// Each request needs a token of this file, or a signed one: see [`App::with_jwt`].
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

    /// Reads the token file again. Keeps the old tokens if that fails.
    pub(crate) fn reload(&self) -> Result<(), String> {
        if let Self::File { path, tokens } = self
            && !path.as_os_str().is_empty()
        {
            let new = Tokens::load(path)?;
            *tokens.write().unwrap_or_else(PoisonError::into_inner) = new;
        }
        Ok(())
    }

    /// Returns the current right of a user.
    fn right(&self, user: &User, document: &str) -> Right {
        match self {
            Self::Local(user) => user.right(document),
            Self::File { .. } if user.is_signed_in() && self.has_name(&user.name) => Right::None,
            Self::File { .. } if user.is_signed_in() => user.right(document),
            Self::File { tokens, .. } => {
                read(tokens).renewed(user).map_or(Right::None, |user| user.right(document))
            }
        }
    }

    /// Returns whether a user may still read the same documents.
    fn reads_the_same(&self, user: &User) -> bool {
        match self {
            Self::Local(_) => true,
            Self::File { .. } if user.is_signed_in() => !self.has_name(&user.name),
            Self::File { tokens, .. } => {
                read(tokens).renewed(user).is_some_and(|now| now.reading() == user.reading())
            }
        }
    }

    fn has_name(&self, name: &str) -> bool {
        matches!(self, Self::File { tokens, .. } if read(tokens).count_of(name) > 0)
    }
}

fn read(tokens: &RwLock<Tokens>) -> RwLockReadGuard<'_, Tokens> {
    tokens.read().unwrap_or_else(PoisonError::into_inner)
}

impl App {
    /// Returns the user of a token. The error is `None` for a token that is neither in the file nor has the form of a JWT.
    pub(crate) async fn authenticate(&self, token: Option<&str>) -> Result<Arc<User>, Option<Rejection>> {
        if let Some(user) = self.users.find(token) {
            return Ok(user);
        }
        let (Some(jwt), Some(token)) = (&self.jwt, token.filter(|token| token.contains('.'))) else {
            return Err(None);
        };
        let user = jwt.user(token).await?;
        // Documents, limits and presence go by the name, and strangers can often choose theirs.
        if self.users.has_name(&user.name) {
            let text = "the name in the token belongs to a user of the token file";
            return Err(Some(Rejection::Invalid(text.to_owned())));
        }
        Ok(Arc::new(user))
    }

    /// Waits until the token of a user ends or gives another right to a document, or until the document moves to other hosts.
    /// Rights above `most` are equal. Returns the reason.
    pub(crate) async fn access_ends(&self, user: &User, document: &str, most: Right) -> &'static str {
        let right_changes = async {
            let mut reloads = self.reloads.subscribe();
            while self.users.right(user, document).min(most) == user.right(document).min(most) {
                if !self.documents.host().holds(document) {
                    return "the document has moved to other hosts";
                }
                // The channel cannot close, because `self` owns the sender.
                let _ = reloads.changed().await;
            }
            "your rights have changed"
        };
        tokio::select! {
            reason = right_changes => reason,
            reason = self.token_ends(user) => reason,
        }
    }

    /// Waits until the token of a user ends, or lets the user read other documents.
    pub(crate) async fn reading_ends(&self, user: &User) {
        let rights_change = async {
            let mut reloads = self.reloads.subscribe();
            while self.users.reads_the_same(user) {
                // The channel cannot close, because `self` owns the sender.
                let _ = reloads.changed().await;
            }
        };
        tokio::select! {
            () = rights_change => {}
            _ = self.token_ends(user) => {}
        }
    }

    async fn token_ends(&self, user: &User) -> &'static str {
        match (&self.jwt, user.credential) {
            (Some(jwt), Credential::Signed { key, ends }) => jwt.ended(key, ends).await,
            _ => pending().await,
        }
    }
}
