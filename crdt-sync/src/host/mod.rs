//! Arguments, results and errors of a [`Host`](crate::Host): access control, data placement, deletion and the change feed.

// This folder has the code for named documents. The node reaches it through `net/seam.rs`.
//
// The layers. Each one uses only those above it.
// - `proto`: the protocol for named documents
// - `net`: its driver, and `Host`
// - `sim`: its simulator

#[cfg(feature = "quic")]
pub(crate) mod net;
pub(crate) mod proto;
#[cfg(feature = "sim")]
pub(crate) mod sim;

#[cfg(feature = "quic")]
#[doc(hidden)]
pub use self::net::link::calls::{CallError, IncomingCall};
#[cfg(feature = "quic")]
pub use self::net::{
    api::feed::{Feed, FeedEntry, FeedPage},
    api::pass::{RestingCopy, SingleUse},
    document::access::Access,
    error::{DeleteError, OpenError},
    tasks::feed::{FeedError, FeedPosition},
    tasks::stock::ReclaimReport,
};
#[doc(hidden)]
pub use self::proto::deletion::DeletionMark;
#[cfg(all(fuzzing, feature = "quic", feature = "redb"))]
pub use self::proto::fuzzing;
pub use self::proto::placement::{Placement, PlacementError};
#[doc(hidden)]
pub use self::proto::replica_hosts::absence::{AbsenceCheck, Need, Obstacle};
#[doc(hidden)]
pub use self::proto::replica_hosts::coverage::Coverage;
#[doc(hidden)]
pub use self::proto::replica_hosts::lookup::{Dependence, Lookup};
#[doc(hidden)]
pub use self::proto::replica_hosts::owner::Owner;
#[cfg(feature = "quic")]
pub use crate::net::status::report::DrainReport;
pub use crate::store::ChangeKind;
