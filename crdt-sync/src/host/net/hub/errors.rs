//! Reports the errors of single named documents. The link and its other documents are unaffected.

use std::fmt::Display;
use std::net::SocketAddr;

use crate::net::document::loaded::{Loaded, PeerSink};
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::status::notice::Notice;
use crate::net::status::warnings::Warning;
use crate::net::transport::link_error::LinkError;
use crate::proto::PeerError;

impl Hub {
    /// Stops replicating a document with a peer that its engine has rejected.
    pub(crate) fn reject_substream(&self, document: &Loaded, sink: &dyn PeerSink, error: &PeerError) {
        if matches!(error, PeerError::Undecodable { .. }) {
            self.host.documents.record_type_mismatch(self.key_of(&document.name));
        }
        if let Some(peer) = sink.reject(error) {
            self.report_document_error(document, peer, LinkError::Protocol(error.clone()));
        }
    }

    /// Records that a document cannot be replicated with a peer.
    pub(crate) fn report_document_error(
        &self,
        document: &Loaded,
        (name, address): (String, SocketAddr),
        error: LinkError,
    ) {
        self.log_document_error(&document.name, &name, address, &error);
        document.named.rejections.lock().insert(name.clone(), (error.clone(), env::instant()));
        document.notify(Notice::Refused { name, address, error });
    }

    fn log_document_error(&self, document: &str, peer: &str, address: SocketAddr, error: &LinkError) {
        // One wrong type can affect thousands of documents. The readiness warning `not_received` lists them.
        match self.warnings.admit(Warning::DocumentRejected, (peer, error.to_string())) {
            Some(count) => tracing::warn!(
                %document,
                %peer,
                %address,
                %error,
                count,
                hint = "this document does not replicate with this peer; other documents do",
                "document refused"
            ),
            None => tracing::debug!(%document, %peer, %address, %error, "document refused"),
        }
    }

    pub(crate) fn log_not_loaded(&self, document: &str, error: &dyn Display) {
        if let Some(count) = self.warnings.admit(Warning::DocumentNotLoaded, document) {
            tracing::error!(
                node = %self.name,
                document,
                %error,
                count,
                hint = "if the store is corrupt, stop the host and restore a backup",
                "document not loaded"
            );
        }
    }
}
