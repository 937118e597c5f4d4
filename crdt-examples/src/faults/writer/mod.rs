//! Nodes for tests that kill processes or inject network faults. Each node is a process that writes continuously and
//! reports every write. A record of the reports gives the expected result.

mod cluster;
mod messages;
mod node;
mod oracle;
mod process;

pub use cluster::{Cluster, RANGE};
pub use messages::{Order, Place, Said, Start, Update, View};
pub use node::serve;
pub use oracle::{Record, Sums};
pub use process::{AS_MEMBER, Process};
