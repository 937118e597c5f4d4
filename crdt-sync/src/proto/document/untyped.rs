//! Documents whose type this program does not know.

use crdt_core::clock::Stamp;
use crdt_core::codec::{DecodeError, EncodeError, Reader, Wire, Writer};
use crdt_core::view::{At, LocalDot, Look, Opaque, Tx};
use crdt_core::{Crdt, EwFlag};

/// Holds a document of any derived struct. All its entries belong to unknown fields, which are kept, merged and
/// passed on (I10). The one field here has the last tag, which no struct should use.
#[derive(Crdt)]
pub(crate) struct UntypedStruct {
    #[crdt(tag = 4_294_967_295)]
    _nothing: EwFlag,
}

/// Holds a document of any other type. Its entries are opaque bytes, which the writer must length-prefix.
#[derive(Default)]
pub(crate) struct UntypedBytes {
    entries: usize,
}

impl Crdt for UntypedBytes {
    type Entry = Opaque;
    type Slot = ();
    type Scratch = ();
    type Editor<'a> = ();

    const HAS_STAMPS: bool = false;

    fn take_in(&mut self, at: &mut At<'_>, dot: LocalDot, entry: Opaque) {
        self.entries += 1;
        at.keep(dot, entry);
    }

    fn take_out(&mut self, at: &mut At<'_>, dot: LocalDot, (): ()) {
        self.entries -= 1;
        at.release(dot);
    }

    fn entry_at(&self, at: Look<'_>, dot: LocalDot, (): ()) -> Opaque {
        at.kept(dot)
    }

    fn siblings(&self, dot: LocalDot, (): (), each: &mut dyn FnMut(LocalDot)) {
        each(dot);
    }

    fn is_bottom(&self) -> bool {
        self.entries == 0
    }

    fn is_empty(&self) -> bool {
        self.entries == 0
    }

    fn stamp(_: &Opaque) -> Option<Stamp> {
        None
    }

    fn edit<'a>(_: Option<&'a Self>, (): &'a (), _: &'a Tx<'a>) {}

    fn reads_empty((): &()) -> bool {
        true
    }

    fn drain((): &mut (), _: impl FnMut(u64, Opaque)) {}
}

impl Wire for UntypedBytes {
    fn encode_entry(entry: &Opaque, out: &mut Writer) -> Result<(), EncodeError> {
        out.raw(&entry.bytes);
        Ok(())
    }

    fn decode_entry(input: &mut Reader<'_>) -> Result<Opaque, DecodeError> {
        let bytes = input.raw(input.rest().len())?;
        if bytes.is_empty() {
            Err(DecodeError::Truncated)
        } else {
            Ok(Opaque { tag: 0, bytes: bytes.into() })
        }
    }
}
