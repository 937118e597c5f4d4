// The wait until a document can be shown.

/**
 * Returns the promise `opened` of a document, and a function that settles it. With an argument, that function rejects it.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} settled
 * @returns {[Promise<void>, (...error: unknown[]) => void]}
 */
export function opening(signal, settled) {
  /** @type {(...error: unknown[]) => void} */
  let settle = () => {};
  /** @type {Promise<void>} */
  const promise = new Promise((resolve, reject) => {
    const abort = () => settle(signal?.reason);
    signal?.addEventListener("abort", abort);
    settle = (...error) => {
      settled();
      signal?.removeEventListener("abort", abort);
      return error.length > 0 ? reject(error[0]) : resolve();
    };
  });
  // A caller of the constructor need not wait.
  promise.catch(() => {});
  return [promise, settle];
}

/**
 * Waits until a document can be shown. If it cannot be opened, its link ends.
 * @template {{ opened: Promise<void>, close(): Promise<void> }} T
 * @param {T} replica
 */
export async function opened(replica) {
  try {
    await replica.opened;
    return replica;
  } catch (error) {
    await replica.close();
    throw error;
  }
}
