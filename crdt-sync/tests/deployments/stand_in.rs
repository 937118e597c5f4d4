//! Stands in for `Node::host` in a build without the feature `host`, so that one harness drives nodes and hosts.

use std::ops::Deref;

use crdt_sync::status::{Member, NodeStatus};
use crdt_sync::{Node, Replicated};

use crate::model::App;

pub(crate) trait AsHost<T: Replicated> {
    fn host(&self) -> Host<T>;
}

impl<T: Replicated> AsHost<T> for Node<T> {
    fn host(&self) -> Host<T> {
        Host(self.clone())
    }
}

/// A node with the signatures of a host.
pub(crate) struct Host<T: Replicated = App>(Node<T>);

impl Host {
    pub(crate) fn status(&self) -> NodeStatus {
        self.0.status().unwrap()
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.0.members().unwrap()
    }

    pub(crate) fn abort(self) {
        self.0.abort();
    }
}

impl Clone for Host {
    fn clone(&self) -> Self {
        self.0.host()
    }
}

impl<T: Replicated> Deref for Host<T> {
    type Target = Node<T>;

    fn deref(&self) -> &Node<T> {
        &self.0
    }
}
