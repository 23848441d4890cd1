/** An acknowledged put from the open loop. Both times are in milliseconds on the same clock. */
export interface Acknowledgment {
  readonly began: number
  readonly ended: number
}

/**
 * Returns the longest gap between consecutive acknowledgments that ends after the kill, in milliseconds. Responses
 * that were already in flight when the leader died therefore do not count as a recovery.
 *
 * @throws RangeError if there is no acknowledgment before the kill, or none after it
 */
export function longestGap(acknowledgments: readonly Acknowledgment[], killedAt: number): number {
  const ackTimes = acknowledgments.map(({ ended }) => ended).toSorted((a, b) => a - b)
  if (ackTimes.length === 0 || ackTimes[0]! > killedAt || ackTimes.at(-1)! <= killedAt) {
    throw new RangeError('expected acknowledged puts both before and after the kill')
  }
  let longest = 0
  for (let i = 1; i < ackTimes.length; i++) {
    if (ackTimes[i]! > killedAt) longest = Math.max(longest, ackTimes[i]! - ackTimes[i - 1]!)
  }
  return longest
}
