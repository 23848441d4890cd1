import type { Finding } from './findings.ts'

/** A node that does not report its status to another node within this time is considered unreachable. */
export const PEER_STATUS_TIMEOUT_MS = 1000

export type MissingStatus = Finding<'unreachable' | 'connected'>

/** These rows of `CONDITIONS` stand apart, so that the client library does not have to bundle the others. */
export const MISSING_NODE_ROWS = {
  unreachable: {
    shownIn: 'cluster',
    text: ({ detail }: Finding<'unreachable'>) =>
      detail === undefined ? 'unreachable' : `unreachable: ${detail}`,
    effect: 'The cluster tolerates one failure less.',
    remedy:
      'Check the log of each unreachable node, and restart it. If it is permanently lost, replace it: see `balsa help members`.',
  },
  connected: {
    shownIn: 'health',
    fails: 'state',
    text: (finding: Finding<'connected'>) => `connected, but ${describeNotServing(finding)}`,
    reason: describeNotServing,
    effect: 'The node serves nothing until it is a member and has the data.',
  },
  'other cluster': {
    shownIn: 'cluster',
    text: ({ node }: Finding<'other cluster'>) => `unreachable: ${node} belongs to another cluster`,
    effect: 'The node is lost to this cluster.',
    remedy:
      'Decide which cluster to keep. Stop the nodes of the other one, and start them with empty data directories and `--join`: see `balsa help members`.',
  },
} as const

function describeNotServing({ node, cause }: Finding<'connected'>): string {
  switch (cause) {
    case 'noData':
      return `${node} does not have the cluster's data yet: use another node`
    case 'notMember':
      return `${node} is not a member of the cluster: use another node`
    case 'statusRefused':
      return 'does not report its status'
    case 'notRelayed':
      return `not reachable from here: add an address of ${node} to the endpoints`
    case 'statusPending':
      return 'has not responded yet'
  }
}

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
