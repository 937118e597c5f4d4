//! The checks for the changes of pages.

use std::sync::Arc;

use crdt_core::{Json, Objection};
use crdt_sync::Checks;

use crate::access::User;
use crate::http::app::App;
use crate::http::options::Guests;

/// Returns the checks for a page of this user and document, or `None` if the host is open.
pub(crate) fn of_page(app: &Arc<App>, user: &Arc<User>, document: &str) -> Option<Checks<Json>> {
    if app.options.guests == Guests::Open {
        return None;
    }
    let quota = if user.is_unlimited() { u64::MAX } else { app.options.guest_quota };
    let app = app.clone();
    let user = user.clone();
    let document = document.to_owned();
    Some(Checks::new().quota(quota).rule(move |change, doc| {
        app.rules.check(&document, &user, change, doc)?;
        let bytes = if change.only_removes() {
            0
        } else {
            // A smaller value fits at the limit, and still counts as a change.
            usize::try_from(change.growth(doc).bytes).unwrap_or(0).max(1)
        };
        app.quotas.admit_change(&user, &document, bytes).map_err(Objection::Later)
    }))
}
