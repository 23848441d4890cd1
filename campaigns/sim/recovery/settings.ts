import type { Settings } from '../settings.ts'

/**
 * The sites where clusters run. A cluster replaces the previous one at its site, with the same members and addresses.
 */
export const SITES: readonly string[] = Object.freeze(['east', 'west', 'north'])

/** The part of a recovery plan that clusters and checks see: all but the faults. */
export interface RecoverySettings extends Settings {
  /** The number of nodes at each site. */
  readonly sizes: ReadonlyMap<string, number>
  /** The wall-clock time at the start, in milliseconds since the Unix epoch. */
  readonly epochMs: number
  /** Client operations per simulated second, for each application. */
  readonly rate: number
  readonly lagMs: number
  readonly keepMs: number
  /** If true, the first site stands in for etcd: it cannot prove its identity, and can be rewound. */
  readonly isEtcd: boolean
  /** If true, the operator turns encryption on and off and rotates keys, and the target damages some objects. */
  readonly encrypts: boolean
  /** If true, clusters also grow, lose disks and are partly restored. */
  readonly changesMachines: boolean
}
