//! The validity period of certificate chains.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::provider;

/// The latest time that X.509 can represent: the end of the year 9999.
const LAST: Duration = Duration::from_secs(253_402_300_799);

/// The period in which all certificates of a chain are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::net) struct Validity {
    pub(in crate::net) from: SystemTime,
    pub(in crate::net) until: SystemTime,
}

impl Validity {
    /// Returns the intersection of the chain's validity periods, or `None` if a certificate cannot be parsed.
    pub(in crate::net) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let times = chain.iter().map(|cert| {
            let (_, cert) = X509Certificate::from_der(cert).ok()?;
            let validity = cert.validity();
            Some((validity.not_before.timestamp(), validity.not_after.timestamp()))
        });
        let times: Vec<(i64, i64)> = times.collect::<Option<_>>()?;
        let from = times.iter().map(|(from, _)| *from).max()?;
        let until = times.iter().map(|(_, until)| *until).min()?;
        Some(Self { from: at(from), until: at(until) })
    }

    pub(in crate::net) fn contains(&self, time: SystemTime) -> bool {
        (self.from..=self.until).contains(&time)
    }

    /// Returns whether a peer with these authorities would accept the chain during this period, for both client and
    /// server authentication.
    pub(in crate::net) fn allows(
        &self,
        chain: &[CertificateDer<'_>],
        authorities: &[CertificateDer<'_>],
    ) -> bool {
        let [node, others @ ..] = chain else { return false };
        let Ok(cert) = EndEntityCert::try_from(node) else { return false };
        let anchors: Vec<_> =
            authorities.iter().filter_map(|cert| anchor_from_trusted_cert(cert).ok()).collect();
        let time = UnixTime::since_unix_epoch(self.from.duration_since(UNIX_EPOCH).unwrap_or_default());
        let algorithms = provider().signature_verification_algorithms.all;
        [KeyUsage::client_auth(), KeyUsage::server_auth()]
            .into_iter()
            .all(|usage| cert.verify_for_usage(algorithms, &anchors, others, time, usage, None, None).is_ok())
    }
}

fn at(unix: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(unix).unwrap_or(0)).min(LAST)
}

/// Clamps a time to the range from the Unix epoch to the year 9999. `None` means overflow, and yields the maximum.
pub(in crate::net) fn nameable(time: Option<SystemTime>) -> SystemTime {
    let since = time.map_or(LAST, |time| time.duration_since(UNIX_EPOCH).unwrap_or_default());
    UNIX_EPOCH + since.min(LAST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_that_no_certificate_can_name_becomes_the_nearest_one() {
        let last = UNIX_EPOCH + LAST;
        assert_eq!(nameable(None), last);
        assert_eq!(nameable(Some(last + Duration::from_secs(1))), last);
        assert_eq!(nameable(Some(UNIX_EPOCH - Duration::from_secs(1))), UNIX_EPOCH);
        let now = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        assert_eq!(nameable(Some(now)), now);
    }
}
