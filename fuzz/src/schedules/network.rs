//! Simulated connections. Each exists until both ends have noticed that it is closed.

use std::collections::VecDeque;

use crdt_sync::proto::PeerId;

/// The maximum number of datagrams that may arrive again.
const KEPT: usize = 4;

/// One connection between two nodes. Its first end is side 0.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) ends: [usize; 2],
    /// The id of the connection at each end.
    pub(super) peers: [PeerId; 2],
    /// Whether each end considers the connection open.
    pub(super) up: [bool; 2],
    /// In-flight frames, by sending side.
    pub(super) frames: [VecDeque<Vec<u8>>; 2],
    /// Whether each side has sent its hello, which the connection cannot work without.
    greeted: [bool; 2],
    datagrams: [Vec<Vec<u8>>; 2],
}

impl Link {
    pub(super) fn new(ends: [usize; 2], peers: [PeerId; 2]) -> Self {
        Self {
            ends,
            peers,
            up: [true; 2],
            frames: Default::default(),
            greeted: [false; 2],
            datagrams: Default::default(),
        }
    }

    /// Whether both ends consider the connection open.
    pub(super) fn is_whole(&self) -> bool {
        self.up == [true; 2]
    }

    /// Whether no frame is in flight.
    pub(super) fn is_silent(&self) -> bool {
        self.frames.iter().all(VecDeque::is_empty)
    }

    /// The side of a node.
    pub(super) fn side_of(&self, node: usize) -> Option<usize> {
        self.ends.iter().position(|end| *end == node)
    }

    /// Sends a frame of this side. If the other end is gone, the frame is lost.
    pub(super) fn send(&mut self, side: usize, frame: Vec<u8>) {
        if self.is_whole() {
            self.frames[side].push_back(frame);
            self.greeted[side] = true;
        }
    }

    /// Drops this frame, unless it is the hello.
    pub(super) fn lose(&mut self, side: usize, frame: Vec<u8>) {
        if !std::mem::replace(&mut self.greeted[side], true) {
            self.send(side, frame);
        }
    }

    pub(super) fn send_datagram(&mut self, side: usize, datagram: Vec<u8>) {
        let waiting = &mut self.datagrams[side];
        waiting.truncate(KEPT - 1);
        waiting.insert(0, datagram);
    }

    /// Returns the in-flight datagram `which` of this side, counted from the latest. With `again`, it stays in flight
    /// as a duplicate.
    pub(super) fn arriving(&mut self, side: usize, which: usize, again: bool) -> Option<Vec<u8>> {
        let waiting = &mut self.datagrams[side];
        match waiting.get(which) {
            Some(datagram) if again => Some(datagram.clone()),
            Some(_) => Some(waiting.remove(which)),
            None => None,
        }
    }
}
