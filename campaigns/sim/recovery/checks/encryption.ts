import { posix } from 'node:path'
import type { SetArchiveRequest } from '../../../../src/wire/recovery/archive.ts'
import type { ArchiveSettings } from '../../../../src/wire/recovery/archive-and-standby.ts'
import { identityOf, recipientOf, recipientsIn } from '../cipher.ts'
import { LOCATION, type Target } from '../target.ts'
import type { Step, ClusterView, RecoveryView } from '../views.ts'

/** What a command does to the recipients. Each new key is used by only one command. */
export type KeyChange = 'new key' | 'two new keys' | 'keep' | 'plaintext'

/** The values that applications write in runs with encryption. */
const VALUE = /app\d+\.\d+;/g

/** What is known about one cluster. */
interface Secrets {
  readonly seen: Set<string>
  /** The values that it first had while encryption was on, unless encryption was turned off afterward. */
  readonly values: Set<string>
}

interface EncryptionHost extends RecoveryView {
  readonly target: Target
  readonly archives: { ownerOf(dir: string): ClusterView | undefined }
}

/** Checks that recipients change only on request, and that nothing reaches the target in plaintext while they are set. */
export class EncryptionChecks {
  /** The operator's private keys, old and new. */
  readonly identities: string[] = []
  readonly #world: EncryptionHost
  /** The commands by `keepMs`, which is unique so that an entry can be traced to its command. */
  readonly #requests = new Map<number, SetArchiveRequest>()
  readonly #applied = new Set<number>()
  readonly #secrets = new Map<ClusterView, Secrets>()

  constructor(world: EncryptionHost) {
    this.#world = world
  }

  /** Builds and records a command. */
  request(change: KeyChange, lagMs: number): SetArchiveRequest {
    const count = { 'new key': 1, 'two new keys': 2, keep: 0, plaintext: 0 }[change]
    const recipients = Array.from({ length: count }, (_, i) => recipientOf(this.identities.length + i))
    this.identities.push(...recipients.map(identityOf))
    const keepMs = this.#world.plan.keepMs + this.#requests.size
    const request = { location: LOCATION, lagMs, keepMs, recipients, plaintext: change === 'plaintext' }
    this.#requests.set(keepMs, request)
    return request
  }

  stepped(cluster: ClusterView, before: Step, after: Step): void {
    if (!this.#world.plan.encrypts) return
    const { seen, values } = this.#secretsOf(cluster, before)
    const settings = after.archiveAndStandby.archive
    if (settings !== undefined && settings !== before.archiveAndStandby.archive)
      this.#changed(cluster, before.archiveAndStandby.archive, settings)
    const isOn = settings !== undefined && settings.recipients.length > 0
    if (!isOn) values.clear()
    for (const { value } of after.state.keys) {
      if (isOn && !seen.has(value)) values.add(value)
      seen.add(value)
    }
  }

  #changed(cluster: ClusterView, before: ArchiveSettings | undefined, after: ArchiveSettings): void {
    // The archiver also proposes settings, when it changes the directory.
    const request = this.#applied.has(after.keepMs) ? undefined : this.#requests.get(after.keepMs)
    this.#applied.add(after.keepMs)
    const old = before?.recipients.join() ?? ''
    const expected = request?.plaintext ? '' : request?.recipients?.join() || old
    const found = after.recipients.join()
    if (found !== expected) cluster.broken('encryption', `its recipients are [${found}], not [${expected}]`)
    if (found === old && found === '') return
    const kind = found === old ? 'kept' : found === '' ? 'turned off' : old !== '' ? 'rotated' : 'turned on'
    this.#world.count(`encryption: ${before === undefined ? 'from the start' : kind}`)
  }

  /** Forced recovery has turned one cluster into another. */
  recovered(
    cluster: ClusterView,
    before: ArchiveSettings | undefined,
    after: ArchiveSettings | undefined,
  ): void {
    if (!this.#world.plan.encrypts || before === undefined || before.keepMs !== after?.keepMs) return
    if (before.recipients.join() !== after.recipients.join())
      cluster.broken('encryption', 'forced recovery changed the recipients')
    if (before.recipients.length > 0) this.#world.count('encryption: forced recoveries')
  }

  /** An object has reached the target. */
  stored(name: string, content: Buffer): void {
    const cluster = this.#world.archives.ownerOf(posix.dirname(name))
    const secrets = cluster && this.#secrets.get(cluster)
    const leaked = secrets && valuesIn(content).find((value) => secrets.values.has(value))
    if (leaked !== undefined) cluster!.broken('encryption', `${name} contains ${leaked} in plaintext`)
  }

  /** Describes an object that is in plaintext or for an old key, which retention must delete in the end. */
  leftover({ folder, recipients }: ArchiveSettings): string | undefined {
    for (const [name, content] of this.#world.target.objectsIn(folder)) {
      const old = recipientsIn(content).find((recipient) => !recipients.includes(recipient))
      if (old !== undefined) return `${name} is still encrypted to ${old}`
      if (recipients.length > 0 && recipientsIn(content).length === 0) return `${name} is still in plaintext`
    }
    return undefined
  }

  #secretsOf(cluster: ClusterView, { state }: Step): Secrets {
    if (!this.#secrets.has(cluster))
      this.#secrets.set(cluster, { seen: new Set(state.keys.map(({ value }) => value)), values: new Set() })
    return this.#secrets.get(cluster)!
  }
}

function valuesIn(content: Buffer): string[] {
  return content.toString('latin1').match(VALUE) ?? []
}
