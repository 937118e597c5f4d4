//! Verifies the certificate of a PostgreSQL server.
//!
//! rustls accepts only the kind of certificate that public CAs issue. The PostgreSQL manual creates other kinds:
//! self-signed CA certificates, X.509 version 1, and a host name only in the subject. These are accepted if the user
//! has configured their CA.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};

/// The maximum number of intermediate certificates in a server's chain.
const MAX_INTERMEDIATES: usize = 6;

#[derive(Debug)]
pub(super) struct Verifier {
    /// The CA certificates that the user configured.
    pub(super) custom_roots: Vec<CertificateDer<'static>>,
    /// Whether a certificate from a custom CA must match the host name.
    pub(super) checks_name: bool,
    /// The system's roots. Anyone can get a certificate from them, so the host name is always verified.
    pub(super) system: Option<RootCertStore>,
    /// Whether any certificate is accepted.
    pub(super) accepts_any: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn verify_custom(
        &self,
        der: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = parse(der)?;
        let custom_roots: Vec<_> = self.custom_roots.iter().flat_map(parse).collect();
        let intermediates: Vec<_> = sent.iter().take(MAX_INTERMEDIATES).flat_map(parse).collect();
        let is_authority = self.custom_roots.contains(der);
        if is_authority || leaf.version().0 == 0 || leaf.is_ca() {
            check_dates(&leaf, now)?;
            if !extensions_allow(&leaf, None) {
                return Err(CertificateError::InvalidPurpose.into());
            }
            if !is_authority && !self.has_chain(&leaf, &intermediates, &custom_roots, now) {
                return Err(CertificateError::UnknownIssuer.into());
            }
        } else {
            let usable = self.custom_roots.iter().filter(|der| is_within_limits(der, &intermediates, now));
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(usable.cloned());
            verify_server_cert_signed_by_trust_anchor(
                &der.try_into()?,
                &roots,
                sent,
                now,
                self.algorithms.all,
            )?;
        }
        // rustls does not apply a CA's name constraints to the subject, so trust the subject only if there are none.
        let is_unconstrained = sent.len() == intermediates.len()
            && custom_roots
                .iter()
                .chain(&intermediates)
                .all(|issuer| matches!(issuer.name_constraints(), Ok(None)));
        if !self.checks_name || (is_unconstrained && subject_matches(&leaf, name)) {
            return Ok(());
        }
        let leaf = ParsedCertificate::try_from(der).map_err(|_| CertificateError::NotValidForName)?;
        verify_server_name(&leaf, name)
    }

    /// Returns whether a chain of signatures leads from a certificate to a custom CA.
    fn has_chain<'a>(
        &self,
        mut last: &'a X509Certificate<'a>,
        intermediates: &'a [X509Certificate<'a>],
        custom_roots: &[X509Certificate<'_>],
        now: UnixTime,
    ) -> bool {
        for depth in 0..=intermediates.len() {
            let has_signed = |issuer: &X509Certificate<'_>| self.has_signed(issuer, last, depth, now);
            if custom_roots
                .iter()
                .any(|issuer| (issuer.is_ca() || issuer.version().0 == 0) && has_signed(issuer))
            {
                return true;
            }
            let Some(issuer) = intermediates.iter().find(|issuer| issuer.is_ca() && has_signed(issuer))
            else {
                break;
            };
            last = issuer;
        }
        false
    }

    /// Returns whether `issuer` has signed a certificate, is valid now, and allows `depth` authorities below itself.
    fn has_signed(
        &self,
        issuer: &X509Certificate<'_>,
        certificate: &X509Certificate<'_>,
        depth: usize,
        now: UnixTime,
    ) -> bool {
        let key = &issuer.public_key().subject_public_key.data;
        let content = certificate.tbs_certificate.as_ref();
        let signature = &certificate.signature_value.data;
        let mut algorithms = self.algorithms.all.iter();
        issuer.subject().as_raw() == certificate.issuer().as_raw()
            && check_dates(issuer, now).is_ok()
            && extensions_allow(issuer, Some(depth))
            && algorithms.any(|algorithm| algorithm.verify_signature(key, content, signature).is_ok())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let check_public = |roots| {
            let leaf = ParsedCertificate::try_from(der)?;
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, sent, now, self.algorithms.all)?;
            verify_server_name(&leaf, name)
        };
        match &self.system {
            _ if self.accepts_any => {}
            Some(roots) if self.custom_roots.is_empty() => check_public(roots)?,
            Some(roots) if check_public(roots).is_ok() => {}
            _ => self.verify_custom(der, sent, name, now)?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(der)?;
        let key = &leaf.public_key().subject_public_key.data;
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if algorithms.any(|it| it.verify_signature(key, message, signed.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &parse(der)?.public_key().raw.into(),
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    Ok(x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), CertificateError> {
    match (now.as_secs() as i64, certificate.validity()) {
        (now, dates) if now < dates.not_before.timestamp() => Err(CertificateError::NotValidYet),
        (now, dates) if now > dates.not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// Returns whether a CA meets its validity period and path length constraint. libpq checks both, and rustls neither.
fn is_within_limits(
    authority: &CertificateDer<'_>,
    intermediates: &[X509Certificate<'_>],
    now: UnixTime,
) -> bool {
    let Ok(authority) = parse(authority) else { return true };
    // A server can also send the authority, and those above it.
    let depth = intermediates.iter().take_while(|sent| sent.subject() != authority.subject()).count();
    let max_depth = authority.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint);
    check_dates(&authority, now).is_ok() && max_depth.is_none_or(|most| depth <= most as usize)
}

/// Returns whether the extensions suit a server, or an issuer with `below` intermediates under it.
fn extensions_allow(certificate: &X509Certificate<'_>, below: Option<usize>) -> bool {
    certificate.extensions().iter().all(|extension| match (extension.parsed_extension(), below) {
        (ParsedExtension::ExtendedKeyUsage(usage), _) => usage.server_auth,
        (ParsedExtension::KeyUsage(usage), Some(_)) => usage.key_cert_sign(),
        (ParsedExtension::BasicConstraints(limits), Some(below)) => {
            limits.path_len_constraint.is_none_or(|most| below <= most as usize)
        }
        (ParsedExtension::NameConstraints(_), Some(_)) | (ParsedExtension::ParseError { .. }, _) => false,
        (ParsedExtension::KeyUsage(_) | ParsedExtension::BasicConstraints(_), None) => true,
        (ParsedExtension::SubjectAlternativeName(_), _) => true,
        _ => !extension.critical,
    })
}

/// Returns whether the subject's common name matches the server. As in libpq, it is ignored if there is a subject
/// alternative name of the same type.
fn subject_matches(leaf: &X509Certificate<'_>, name: &ServerName<'_>) -> bool {
    let Ok(alternatives) = leaf.subject_alternative_name() else { return false };
    let is_address = matches!(name, ServerName::IpAddress(_));
    let has_kind =
        alternatives.iter().flat_map(|names| &names.value.general_names).any(|other| match other {
            GeneralName::DNSName(_) => !is_address,
            GeneralName::IPAddress(_) => is_address,
            _ => false,
        });
    let common = leaf.subject().iter_common_name().next().and_then(|common| common.as_str().ok());
    let name = name.to_str();
    let wildcard =
        if is_address { None } else { name.split_once('.').map(|(_, domain)| format!("*.{domain}")) };
    let is_equal = |name: &str| common.is_some_and(|common| common.eq_ignore_ascii_case(name));
    !has_kind && (is_equal(&name) || wildcard.is_some_and(|wildcard| is_equal(&wildcard)))
}
