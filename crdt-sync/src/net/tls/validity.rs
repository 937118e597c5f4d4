//! The validity period of certificate chains.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::provider;

/// The latest time that X.509 can represent: the end of the year 9999.
const MAX_X509_TIME: Duration = Duration::from_secs(253_402_300_799);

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
        Some(Self { from: from_unix_seconds(from), until: from_unix_seconds(until) })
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
        let [node, intermediates @ ..] = chain else { return false };
        let Ok(cert) = EndEntityCert::try_from(node) else { return false };
        let anchors: Vec<_> =
            authorities.iter().filter_map(|cert| anchor_from_trusted_cert(cert).ok()).collect();
        let time = UnixTime::since_unix_epoch(self.from.duration_since(UNIX_EPOCH).unwrap_or_default());
        let algorithms = provider().signature_verification_algorithms.all;
        [KeyUsage::client_auth(), KeyUsage::server_auth()].into_iter().all(|usage| {
            cert.verify_for_usage(algorithms, &anchors, intermediates, time, usage, None, None).is_ok()
        })
    }
}

fn from_unix_seconds(unix: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(unix).unwrap_or(0)).min(MAX_X509_TIME)
}

/// Clamps a time to the range from the Unix epoch to the year 9999. `None` means overflow, and yields the maximum.
pub(in crate::net) fn clamp_cert_time(time: Option<SystemTime>) -> SystemTime {
    let since = time.map_or(MAX_X509_TIME, |time| time.duration_since(UNIX_EPOCH).unwrap_or_default());
    UNIX_EPOCH + since.min(MAX_X509_TIME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn out_of_range_times_are_clamped() {
        let last = UNIX_EPOCH + MAX_X509_TIME;
        assert_eq!(clamp_cert_time(None), last);
        assert_eq!(clamp_cert_time(Some(last + Duration::from_secs(1))), last);
        assert_eq!(clamp_cert_time(Some(UNIX_EPOCH - Duration::from_secs(1))), UNIX_EPOCH);
        let now = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        assert_eq!(clamp_cert_time(Some(now)), now);
    }
}
