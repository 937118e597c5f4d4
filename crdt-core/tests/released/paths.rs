//! Each public path of release 0.1.8 still exists, even if rustdoc hides it. If one is lost, this file does not compile.
#![expect(unused_imports, reason = "the imports are the check")]

mod root {
    use crdt_core::{
        Anchor, BoundedCounter, BoundedCounterEditor, Changes, Conflict, CounterScratch, Crdt, Delta, Digest,
        DisabledFirst, Disagreement, Doc, Dot, DwFlag, DwFlagEditor, EwFlag, EwFlagEditor, Fork, GCounter,
        GCounterEditor, GSet, GSetEditor, Garbage, Highest, Holder, IdGen, InsufficientRights, Journal, Json,
        JsonEditor, JsonEntry, JsonScratch, JsonSlot, Latest, List, ListChange, ListEditor, ListEntry,
        ListScratch, ListSlot, Listed, LwwMap, LwwMapEditor, LwwRegister, LwwRegisterEditor, Max, MaxEditor,
        Min, MinEditor, MvRegister, MvRegisterEditor, Objection, Observed, Offered, OrMap, OrMapEditor,
        OrSet, OrSetEditor, ParseDotError, ParseIdError, Past, Pending, PnCounter, PnCounterEditor, Ranked,
        RankedRegister, RankedRegisterEditor, Replica, ReplicaId, Resolve, ResolvedRegister,
        ResolvedRegisterEditor, RightsEntry, RightsScratch, RunEntry, RwSet, RwSetEditor, SetFrom, Side,
        Span, Stamped, Stats, Tally, Text, TextChange, TextEditor, TextEntry, TextScratch, TextSlot, Tree,
        UndoLog, UndoStep, UniqueId, Until, Walk, WalkOverflow, crdt_laws, crdt_subject,
    };
}

mod clock {
    use crdt_core::clock::{CausalContext, Clock, Hlc, Intervals, Stamp, SystemClock};
}

mod codec {
    use crdt_core::codec::{
        DecodeError, EncodeError, Group, HiddenRecords, InitialError, Limits, Migrations, NewText, Reader,
        Route, Scale, Shape, Step, Texts, Trace, Tree, Unreadable, Wire, WireOrder, Writer, checked_update,
        stem_of,
    };
}

mod named {
    use crdt_core::codec::named::{deserialize, serialize};
}

mod guest {
    use crdt_core::guest::{LEDGER_TAG, Ledger, Screened};
}

mod json {
    use crdt_core::json::{
        Conflict, Content, Conversion, Error, Growth, Json, JsonEditor, JsonEntry, JsonScratch, JsonSlot,
        Kind, Kinds, Layout, Length, MAX_DEPTH, MAX_KEY_BYTES, MAX_STRING_BYTES, Number, Patch, Path,
        PathPattern, Reason, Request, SetFrom, SizeMeter, Step, Taker, Touched, TreeError, TreeId, Value,
        Write, escape_key, pointer_steps, step_index, to_serde, unescape_step,
    };
}

mod laws {
    use crdt_core::laws::{
        Act, BoundedEdit, Broken, Case, CounterEdit, Coverage, Event, FlagEdit, Histories, JsonChange,
        JsonEdit, Law, ListEdit, LwwMapEdit, MapEdit, Past, RegisterEdit, Sample, SampleKey, SetEdit,
        Specified, Subject, TextEdit, check, check_all, check_coverage, check_values, proptest,
        without_small_forms,
    };
}

mod view {
    use crdt_core::view::{
        At, Change, Characters, Checked, Container, Crdt, Flaw, Frozen, Ids, Keyed, LocalDot, Look, Opaque,
        Order, Place, PlaceEditor, PlaceScratch, Positioned, Renames, Reset, Rights, Standing, Tx, Vetting,
        is_crdt,
    };
}

mod editor {
    use crdt_core::editor::{
        BoundedCounterEditor, DwFlagEditor, EwFlagEditor, GCounterEditor, GSetEditor, JsonEditor, ListEditor,
        LwwMapEditor, LwwRegisterEditor, MaxEditor, MinEditor, MvRegisterEditor, OrMapEditor, OrSetEditor,
        PnCounterEditor, RankedRegisterEditor, ResolvedRegisterEditor, RwSetEditor, TextEditor,
    };
}

mod entry {
    use crdt_core::entry::{
        DisabledFirst, Highest, JsonEntry, Latest, ListEntry, Listed, RightsEntry, RunEntry, Stamped, Tally,
        TextEntry,
    };
}

mod error {
    use crdt_core::error::{InsufficientRights, ParseDotError, ParseIdError};
}

mod inspect {
    use crdt_core::inspect::{
        Conflict, Disagreement, Holder, Journal, ListChange, Objection, Offered, Stats, TextChange, UndoStep,
    };
}

mod transfer {
    use crdt_core::transfer::{Digest, Past, Span, Walk, WalkOverflow};
}

mod value {
    use crdt_core::value::{Anchor, Ranked, Resolve, Side, Until};
}
