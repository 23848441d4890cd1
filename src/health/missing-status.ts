import type { Finding } from './findings.ts'

/** A node that does not report its status to another node within this time is considered unreachable. */
export const PEER_STATUS_TIMEOUT_MS = 1000

export type MissingStatus = Finding<'unreachable' | 'connected'>

/** Explains why a peer has not reported its status to the node `observer`. */
export function explainMissingStatus(
  { id, connected, refusal }: { readonly id: string; readonly connected: boolean; readonly refusal: string },
  failure: 'late' | 'refused' | undefined,
  observer: string,
): MissingStatus {
  if (!connected) return { kind: 'unreachable', detail: refusal || `${observer} has no connection to it` }
  if (failure === 'late') return { kind: 'unreachable', detail: `it did not respond to ${observer} in time` }
  return { kind: 'connected', node: id, cause: failure ? 'statusRefused' : 'statusPending' }
}

/** True if a node has reported its status, or if the cluster is connected to it. */
export function isRunning(node: { readonly reachable: boolean; readonly condition?: string }): boolean {
  return node.reachable || node.condition === 'connected'
}
