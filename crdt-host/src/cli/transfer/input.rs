//! Reads an import file as UTF-8, and tracks line numbers. Decodes gzip, and UTF-16 with a byte order mark.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use flate2::read::MultiGzDecoder;

use crate::cli::error_text;

/// The number of leading bytes that are sampled to detect the format.
pub(super) const SAMPLE_BYTES: usize = 64 << 10;
/// Bounds the memory for a record that never ends.
const MAX_RECORD: usize = 64 << 20;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// A surrogate in the form of UTF-8, where it is invalid. It stands for invalid UTF-16, so that only its record fails.
const HALF_CHARACTER: &[u8] = b"\xed\xa0\x80";

/// The magic bytes of unsupported formats, each with advice for the user.
const SIGNATURES: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet such as .xlsx; unpack it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook; save it as CSV"),
    (b"\xfd7zXZ", "compressed with xz; decompress it"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd; decompress it"),
    (b"BZh91AY", "compressed with bzip2; decompress it"),
    (b"SQLite format 3", "an SQLite database; save a table as CSV"),
];

/// An error while reading a record.
pub(super) enum ReadError {
    /// This record is bad, and the next one can be read.
    Record(String),
    /// The rest of the file cannot be read.
    File(String),
}

type Stream = Box<dyn Read>;

pub(super) struct Input {
    reader: BufReader<Stream>,
    /// The line of the next byte.
    pub(super) line: u64,
    /// The line on which the current record begins.
    pub(super) record_line: u64,
    /// Whether a CR alone ends a line.
    pub(super) counts_cr: bool,
    previous: u8,
}

impl Input {
    /// Decompresses and decodes a stream. Also returns its first bytes, for format detection.
    pub(super) fn open(mut stream: Stream) -> Result<(Self, String), String> {
        if look_ahead(&mut stream, 2)? == b"\x1f\x8b" {
            stream = Box::new(MultiGzDecoder::new(stream));
        }
        let first = look_ahead(&mut stream, 16)?;
        if let Some((_, advice)) = SIGNATURES.iter().find(|(start, _)| first.starts_with(start)) {
            return Err(format!("the file is {advice}"));
        }
        // UTF-8 is checked for each record, so that an invalid byte skips only its own.
        if let Some((encoding, _)) = Encoding::for_bom(&first)
            && encoding != UTF_8
        {
            let decoder = Some(encoding.new_decoder_without_bom_handling());
            stream = Box::new(Decoded { stream, decoder, text: Cursor::default() });
        }
        // A program that reads a mark as text adds another one when it saves the file.
        let start = look_ahead(&mut stream, SAMPLE_BYTES)?;
        let marks = start.chunks(BYTE_ORDER_MARK.len()).take_while(|bytes| *bytes == BYTE_ORDER_MARK).count();
        stream.read_exact(&mut vec![0; marks * BYTE_ORDER_MARK.len()]).map_err(error_text)?;
        let head = look_ahead(&mut stream, SAMPLE_BYTES)?;
        if head.trim_ascii().is_empty() {
            return Err("the file is empty".to_owned());
        }
        // Only NUL indicates a binary file, because MySQL prints other control bytes for `BIT` columns.
        if head.iter().take(256).filter(|byte| **byte == 0).count() > 2 {
            return Err(
                "the file is binary, or its text is not UTF-8; save text as UTF-8; a backup needs `crdt-host recover`, and BSON needs `bsondump` first"
                    .to_owned(),
            );
        }
        Ok((Self::new(stream), String::from_utf8_lossy(&head).into_owned()))
    }

    pub(super) fn from_text(text: &str) -> Self {
        Self::new(Box::new(Cursor::new(text.to_owned())))
    }

    fn new(stream: Stream) -> Self {
        let reader = BufReader::with_capacity(SAMPLE_BYTES, stream);
        Self { reader, line: 1, record_line: 1, counts_cr: true, previous: 0 }
    }

    /// Peeks at the start of the file, up to the maximum record size. Must be called before the first read.
    pub(super) fn long_sample(&mut self) -> Result<Vec<u8>, ReadError> {
        look_ahead(self.reader.get_mut(), MAX_RECORD).map_err(ReadError::File)
    }

    /// Returns the buffered bytes without consuming them. The slice is empty only at the end of the file.
    pub(super) fn buffer(&mut self) -> Result<&[u8], ReadError> {
        self.reader
            .fill_buf()
            .map_err(|error| ReadError::File(format!("cannot read the rest of the file: {error}")))
    }

    pub(super) fn peek(&mut self) -> Result<Option<u8>, ReadError> {
        Ok(self.buffer()?.first().copied())
    }

    pub(super) fn is_after_lone_cr(&mut self) -> Result<bool, ReadError> {
        Ok(self.previous == b'\r' && self.peek()?.is_some_and(|byte| byte != b'\n'))
    }

    /// Consumes the LF of a CR LF.
    pub(super) fn finish_line(&mut self) -> Result<(), ReadError> {
        if self.previous == b'\r' {
            self.eat(b'\n')?;
        }
        Ok(())
    }

    /// Consumes the next byte if it satisfies the predicate.
    pub(super) fn take_if(&mut self, is_wanted: impl FnOnce(u8) -> bool) -> Result<Option<u8>, ReadError> {
        let Some(byte) = self.peek()?.filter(|byte| is_wanted(*byte)) else { return Ok(None) };
        let is_cr = |byte| self.counts_cr && byte == b'\r';
        self.line += u64::from(is_cr(byte) || byte == b'\n' && !is_cr(self.previous));
        self.previous = byte;
        self.reader.consume(1);
        Ok(Some(byte))
    }

    pub(super) fn eat(&mut self, wanted: u8) -> Result<bool, ReadError> {
        Ok(self.take_if(|byte| byte == wanted)?.is_some())
    }

    pub(super) fn skip(&mut self, is_wanted: impl Fn(u8) -> bool) -> Result<(), ReadError> {
        while self.take_if(&is_wanted)?.is_some() {}
        Ok(())
    }

    /// Appends the next `count` bytes.
    pub(super) fn copy_count(&mut self, to: &mut Vec<u8>, count: usize) -> Result<(), ReadError> {
        let mut left = 0..count;
        self.copy_while(to, |_| left.next().is_some())
    }

    /// Appends bytes to `to` while they satisfy the predicate.
    pub(super) fn copy_while(
        &mut self,
        to: &mut Vec<u8>,
        mut is_wanted: impl FnMut(u8) -> bool,
    ) -> Result<(), ReadError> {
        while let Some(byte) = self.take_if(&mut is_wanted)? {
            if to.len() >= MAX_RECORD {
                return Err(ReadError::File(format!(
                    "the record does not end within {} MiB",
                    MAX_RECORD >> 20
                )));
            }
            to.push(byte);
        }
        Ok(())
    }
}

pub(super) fn is_line_end(byte: u8) -> bool {
    byte == b'\n' || byte == b'\r'
}

/// Validates UTF-8. Other encodings are rejected, because a code page cannot be detected from the bytes.
pub(super) fn utf8(bytes: &[u8]) -> Result<&str, ReadError> {
    str::from_utf8(bytes).map_err(|error| {
        if let [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] = bytes[error.valid_up_to()..] {
            return ReadError::Record(
                "the record has half a character, such as an unpaired surrogate of UTF-16; remove it, and save the file as UTF-8"
                    .to_owned(),
            );
        }
        let byte = bytes[error.valid_up_to()];
        ReadError::Record(format!("the byte 0x{byte:02X} is not UTF-8; if the encoding is another one, such as Windows-1252, save the file as UTF-8; mysql needs --default-character-set=utf8mb4 and --binary-as-hex"))
    })
}

/// Returns the next bytes, and leaves them in the stream.
fn look_ahead(stream: &mut Stream, count: usize) -> Result<Vec<u8>, String> {
    let mut head = Vec::new();
    stream
        .take(count as u64)
        .read_to_end(&mut head)
        .map_err(|error| format!("cannot read the file: {error}"))?;
    *stream = Box::new(Cursor::new(head.clone()).chain(std::mem::replace(stream, Box::new(io::empty()))));
    Ok(head)
}

/// A stream as UTF-8. The reader of `encoding_rs_io` would silently replace invalid characters.
struct Decoded {
    stream: Stream,
    /// `None` after the end of the stream.
    decoder: Option<Decoder>,
    text: Cursor<Vec<u8>>,
}

impl Read for Decoded {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.text.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let mut bytes = Vec::new();
            let is_last = self.stream.by_ref().take(8 << 10).read_to_end(&mut bytes)? < 8 << 10;
            self.text = Cursor::new(decode(decoder, &bytes, is_last));
            self.decoder.take_if(|_| is_last);
        }
        self.text.read(to)
    }
}

/// Decodes the next bytes of a stream. Each invalid sequence becomes a [`HALF_CHARACTER`].
fn decode(decoder: &mut Decoder, mut bytes: &[u8], is_last: bool) -> Vec<u8> {
    let mut text = Vec::new();
    let mut part = [0; 4 << 10];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, &mut part, is_last);
        bytes = &bytes[read..];
        text.extend_from_slice(&part[..written]);
        match result {
            DecoderResult::InputEmpty => return text,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => text.extend_from_slice(HALF_CHARACTER),
        }
    }
}
