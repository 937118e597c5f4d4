//! The availability checks that `crdt-host` runs for a request. See the `Host` methods of the same names.

use crdt_core::codec::Wire;

use super::Hosts;
use crate::host::proto::replica_hosts::absence::{self, AbsenceCheck, Obstacle};
use crate::host::proto::replica_hosts::coverage::{Coverage, coverage};
use crate::host::proto::replica_hosts::lookup::Lookup;
use crate::host::proto::replica_hosts::owner::{self, Owner};
use crate::host::proto::replica_hosts::view::ClusterView;
use crate::proto::Silent;

#[doc(hidden)]
impl<T: Wire> Hosts<T> {
    pub fn check_absence(&mut self, host: usize, check: &mut AbsenceCheck) -> Result<(), Silent> {
        self.drive(host, |host| check.poll(host))
    }

    pub fn begin_attempt(&mut self, host: usize, check: &mut AbsenceCheck) {
        self.drive(host, |host| check.begin_attempt(host));
    }

    pub fn check_copies(&mut self, host: usize, name: &str, count: usize) -> Result<(), (usize, Silent)> {
        self.drive(host, |host| absence::check_copies(host, name, count))
    }

    pub fn look_up(&mut self, host: usize, lookup: &mut Lookup<'_>) -> Result<(), Silent> {
        self.drive(host, |host| lookup.poll(host))
    }

    pub fn owner(&mut self, host: usize, name: &str) -> Owner {
        self.drive(host, |host| owner::find(host, name))
    }

    pub fn withhold_next_update(&mut self, host: usize, name: &str) {
        _ = self
            .drive(host, |host| host.write(name, |machine, _| machine.erased_mut().withhold_next_update()));
    }

    pub fn coverage(&mut self, host: usize, prefix: &str) -> Coverage {
        self.drive(host, |host| coverage(host, prefix))
    }

    pub fn may_report_missing(&mut self, host: usize) -> bool {
        self.coverage(host, "").is_complete()
    }

    pub fn may_report_missing_of(&mut self, host: usize, name: &str) -> bool {
        self.drive(host, |host| absence::may_report_not_found(host, name))
    }

    pub fn may_report_missing_after(&mut self, host: usize, lookup: &Lookup<'_>) -> bool {
        self.drive(host, |host| lookup.may_report_not_found(host))
    }

    pub fn is_isolated(&mut self, host: usize, name: &str) -> bool {
        self.drive(host, |host| absence::is_isolated(host, name))
    }

    pub fn obstacles(&mut self, host: usize) -> Vec<(String, Obstacle)> {
        self.drive(host, |host| absence::obstacles(&ClusterView::capture(host)))
    }

    pub fn all_take_shares(&mut self, host: usize) -> bool {
        self.drive(host, |host| ClusterView::capture(host).all_take_shares())
    }
}
