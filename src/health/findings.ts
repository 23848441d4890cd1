import type { ArchiveProgress, FollowProgress } from './progress.ts'

/**
 * What a source of health reports: a kind and its facts, never a sentence. `CONDITIONS` has the text and the
 * consequences of each kind.
 */
export type Finding<Kind extends FindingKind = FindingKind> = {
  [Each in Kind]: Readonly<{ kind: Each } & Facts[Each]>
}[Kind]

export type FindingKind = keyof Facts

/** A problem with the data that needs an operator's attention. */
export type DataAlarm = Finding<'alarm' | 'two clusters'>

/** Why a node has not caught up or taken its role. */
export type NotReady = Finding<
  'behind' | 'stalled' | 'no commit index' | 'not a voter' | 'probing' | 'two clusters'
>

type NoFacts = object

interface Facts {
  'no leader': { peers: readonly { id: string; connected: boolean; refusal: string }[] }
  unreachable: { detail: string | undefined }
  connected: {
    node: string
    cause: 'noData' | 'notMember' | 'statusRefused' | 'statusPending' | 'notRelayed'
  }
  behind: { entries: number; isRecovering?: true }
  stalled: { store: 'log' | 'state'; entries: number; isRead?: true }
  'disk low': { freeBytes: number }
  'no writes': NoFacts
  'memory low': { node: string; limitBytes: number }
  'disk slow': { writeMs: number; store?: 'state' }
  'link slow': { links: readonly { peer: string; roundTripMs: number }[] }
  quota: NoFacts
  'rate limit': { client: string }
  archive: { archive: ArchiveProgress }
  standby: { follow: FollowProgress }
  /** `offsetMs` is positive if the node's clock is ahead of the majority's. */
  clock: { offsetMs: number }
  certificate: { warning: string }
  issuer: { issuer: string; problem: string; hasKeys: boolean }
  'self-repair': { login: 'missing' | 'invalid' | 'notRoot' }
  alarm:
    | { cause: 'olderCopy'; leftBehind: readonly string[] }
    | { cause: 'diverged'; index: number; others: readonly string[]; wrong: 'own' | 'others' | undefined }
  'two clusters': { rivals: readonly string[] }
  /** `node` is an id or an address. */
  'other cluster': { node: string }
  'stray endpoint': { endpoint: string; nodeId: string; clusterName: string }
  stopping: NoFacts
  replaying: { entries: number }
  'no commit index': NoFacts
  'not a voter': NoFacts
  probing: NoFacts
}
