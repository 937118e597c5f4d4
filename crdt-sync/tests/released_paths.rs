//! Each public path of release 0.1.8 still exists, even if rustdoc hides it. If one is lost, this file does not compile.
#![expect(unused_imports, reason = "the imports are the check")]

mod root {
    use crdt_sync::{
        Access, Blocker, Builder, ChangeKind, Checks, Config, ConflictCounts, ConflictKind, ConflictRecord,
        Congestion, Connections, DeleteError, DeletionMark, DocumentCounts, DrainReport, Event, Feed,
        FeedEntry, FeedError, FeedPage, FeedPosition, GoneForGood, Health, Host, HostBuilder, HostState,
        Identity, InboundStatus, KnownPeer, LinkError, LinkState, LinkStatus, Member, MemberState, NetConfig,
        Node, NodeError, NodeStatus, Notice, OpenError, PeerState, PeerStatus, Pipe, PipeError, Placement,
        PlacementError, Presence, PresenceChange, PresenceError, Readiness, Reason, ReclaimReport,
        ReloadError, Replicated, RetireError, Silent, StartError, Status, Subscription, Token, Traffic,
        TryError, UpdateError, WaitError, Watch, Written, certs,
    };
}

mod certs {
    use crdt_sync::certs::{Ca, CertError, Identity};
}

mod proto {
    use crdt_sync::proto::{
        AbsenceCheck, AbsentPeer, Answer, Batch, Blocker, Checks, Config, ConfigError, Counters, Coverage,
        DeletionMark, Dependence, Engine, Event, Fault, FrameError, GoneForGood, GroupRoom, GuestKey,
        HostState, LimitUse, Lookup, MAX_UNANSWERED, Member, MemberState, Need, Now, Obstacle, PeerError,
        PeerId, PeerState, PeerStatus, Placement, PlacementError, Record, RecoverError, RetireError, Silent,
        Snapshot, Status, Stored, Token, TryUpdateError, UpdateError, WalkOutcome, WalkRole, Written,
    };
}

mod sim {
    use crdt_sync::sim::{
        Act, Cluster, Failure, HostDisk, HostEvent, Hosts, HostsConfig, LinkSpeed, Links, NameRecord,
        NotConverged, Plan, Report, SimConfig, SimError, SimRng, Step, Traffic, explore, play, rand,
    };
}

mod store {
    use crdt_sync::store::{
        Backup, ChangeKind, Compacted, DeletionBatch, Difference, DifferenceKind, DiskFault, DocumentCheck,
        DocumentInfo, FaultyStore, MemoryStore, NamedBatch, PartFile, RedbOptions, RedbStore, Store,
        StoreError, StoreFault, StoreFile, StoredChanges, TombstoneRow,
    };
}

mod error {
    use crdt_sync::error::{LinkError, ReadyError, ReloadError, RetireError, UpdateEachError, UpdateError};
}

mod host {
    use crdt_sync::host::{
        Access, ChangeKind, DeleteError, DeletionMark, DrainReport, Feed, FeedEntry, FeedError, FeedPage,
        FeedPosition, OpenError, Placement, PlacementError, ReclaimReport, RestingCopy, SingleUse,
    };
}

mod options {
    use crdt_sync::options::{Congestion, GoneForGood};
}

mod pipe {
    use crdt_sync::pipe::{Checks, PipeError, Presence, PresenceChange, PresenceError};
}

mod status {
    use crdt_sync::status::{
        Blocker, ConflictCounts, ConflictKind, ConflictRecord, Connections, DocumentCounts, Event, Health,
        HostState, InboundStatus, KnownPeer, LinkState, LinkStatus, Member, MemberState, NodeStatus, Notice,
        PeerState, PeerStatus, Readiness, Reason, Silent, Status, Traffic,
    };
}
