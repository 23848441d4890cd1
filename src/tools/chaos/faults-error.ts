/** An invalid or unsupported fault, scenario or target. The message says what to change. */
export class FaultsError extends Error {
  override readonly name = 'FaultsError'
}
