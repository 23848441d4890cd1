/** An acknowledged put from the open loop. Both times are in milliseconds on the same clock. */
export interface Acknowledgement {
  readonly began: number
  readonly ended: number
}

/**
 * Returns the longest gap between consecutive acknowledgments that ends after the kill, in milliseconds. Responses
 * that were already in flight when the leader died therefore do not count as a recovery.
 *
 * @throws RangeError if there is no acknowledgment before the kill, or none after it
 */
export function silence(acknowledgements: readonly Acknowledgement[], killedAt: number): number {
  const ends = acknowledgements.map(({ ended }) => ended).toSorted((a, b) => a - b)
  if (ends.length === 0 || ends[0]! > killedAt || ends.at(-1)! <= killedAt) {
    throw new RangeError('expected acknowledged puts both before and after the kill')
  }
  let longest = 0
  for (let i = 1; i < ends.length; i++) {
    if (ends[i]! > killedAt) longest = Math.max(longest, ends[i]! - ends[i - 1]!)
  }
  return longest
}
