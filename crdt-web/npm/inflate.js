// Inflates the compressed messages of a server.

/** The largest message that a server compresses, in bytes. */
const MAX_BYTES = 4 << 20;

export const canInflate = () => typeof DecompressionStream === "function";

/**
 * Returns the message. It stops as soon as there are more bytes than the server has announced.
 * @param {Uint8Array[]} pieces in the zlib format
 * @param {number} length
 */
export async function inflate(pieces, length) {
  const invalid = () => new Error("a compressed message of the server has an invalid length");
  if (!Number.isInteger(length) || length < 0 || length > MAX_BYTES) {
    throw invalid();
  }
  const source = new ReadableStream({ pull: (to) => (pieces.length > 0 ? to.enqueue(pieces.shift()) : to.close()) });
  const reader = source.pipeThrough(new DecompressionStream("deflate")).getReader();
  const message = new Uint8Array(length);
  let at = 0;
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    if (at + next.value.length > length) {
      await reader.cancel();
      throw invalid();
    }
    message.set(next.value, at);
    at += next.value.length;
  }
  if (at < length) {
    throw invalid();
  }
  return message;
}
