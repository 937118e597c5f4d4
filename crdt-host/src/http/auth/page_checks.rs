//! Validates the changes of browser clients against rules and quotas.

use std::sync::Arc;

use crdt_core::Json;
use crdt_core::inspect::Objection;
use crdt_sync::Checks;

use crate::access::User;
use crate::http::app::App;
use crate::http::options::Guests;

/// Returns the checks for a browser client of this user and document, or `None` if validation is off.
pub(crate) fn for_client(app: &Arc<App>, user: &Arc<User>, document: &str) -> Option<Checks<Json>> {
    // A program that sets one of these limits must not lose it to the default of another option.
    let has_quota = app.quotas.limits.bytes.is_some() || app.quotas.limits.changes.is_some();
    if app.options.guests == Guests::Open && !has_quota {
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
            // A shrinking value costs one byte, so that it fits near the quota but still counts toward the rate limit.
            usize::try_from(change.growth(doc).bytes).unwrap_or(0).max(1)
        };
        app.quotas.admit_change(&user, &document, bytes).map_err(Objection::Later)
    }))
}
