import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { NO_TOKENS } from '../../src/kv/access/tokens.ts'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { EMPTY_META, type Meta } from '../../src/kv/layout.ts'
import { assignIdentity, revisionOfNow } from '../../src/kv/succession.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { type InheritOptions, successorOf } from '../../src/storage/state/inherited-state.ts'
import {
  type ArchiveOrStandbyChange,
  archiveOrStandbyChange,
  NO_ARCHIVE_OR_STANDBY,
} from '../../src/wire/recovery/archive-and-standby.ts'
import type { Issuer } from '../../src/wire/access/issuers.ts'
import { isTokenLease } from '../../src/wire/access/token.ts'
import { bytes, Replica, succeeded } from './support.ts'

const NOW = revisionOfNow(Date.UTC(2027, 0))
const identityOf = (name: string): Buffer => Buffer.alloc(16, name)
const mirror = (replica: Replica, change: ArchiveOrStandbyChange) =>
  succeeded(replica.apply(EntryKind.ArchiveOrStandby, archiveOrStandbyChange.encode(change)))
const identify = (replica: Replica, name: string) =>
  mirror(replica, { type: 'identify', identity: identityOf(name), clockRevision: NOW })

/** The first revision of a restored cluster, once its first leader has given it an identity. */
function beginning(meta: Partial<Meta>, from: Partial<InheritOptions>, clockRevision: number): number {
  const { lineage, revision } = successorOf(
    { ...EMPTY_META, featureLevel: OldLevel.Identity, ...meta },
    { clusterId: bytes('old'), ...from },
  )
  return assignIdentity(lineage, revision, identityOf('new'), clockRevision).revision
}

describe('a cluster that succeeds another', () => {
  it("starts from its first leader's clock if its members were restored separately", () => {
    for (const featureLevel of [OldLevel.EtcdRules, OldLevel.Identity])
      for (const clock of [NOW, NOW + 1000])
        assert.equal(beginning({ revision: 50, featureLevel }, {}, clock), clock)
  })

  it('starts from that clock even if the old cluster started less than a second ago', () => {
    assert.equal(beginning({ revision: NOW }, { reached: NOW + 5 }, NOW + 500_000), NOW + 500_000)
  })

  it('starts far above all known revisions if the clocks are behind or were never set', () => {
    for (const featureLevel of [OldLevel.EtcdRules, OldLevel.Identity])
      for (const clock of [0, NOW - 1000])
        for (const firstRevision of [undefined, clock])
          for (const known of [{ revision: NOW }, { revision: 50 }])
            assert.ok(
              beginning({ ...known, featureLevel }, { firstRevision, reached: NOW }, clock) >= NOW + 2 ** 40,
            )
  })

  it('keeps a first revision chosen by an operator', () => {
    for (const firstRevision of [1000, 50 + 2 ** 20, 50 + 2 ** 41])
      assert.equal(beginning({ revision: 50 }, { firstRevision }, NOW), firstRevision)
  })

  it('is restored as by 0.7.0 below the feature level for identities', () => {
    const meta = { ...EMPTY_META, revision: 50, featureLevel: OldLevel.EtcdRules }
    assert.equal(successorOf(meta, { clusterId: bytes('old'), reached: 90 }).revision, 50 + 2 ** 40)
  })

  it('starts at the level of the issuers or token keys that an archive has added to an older base', () => {
    const issuers = [{ name: 'sso', url: 'urn:sso', audience: 'balsa', bindings: [] } as unknown as Issuer]
    const levels = [{}, { issuers }, { issuers, tokens: NO_TOKENS }].map((added) => {
      const accessControl = new AccessControl({ ...AccessControl.NONE.table, ...added })
      const meta = { ...EMPTY_META, featureLevel: OldLevel.Counters, accessControl }
      return successorOf(meta, { clusterId: bytes('old') }).featureLevel
    })
    assert.deepEqual(levels, [OldLevel.Counters, OldLevel.Issuers, OldLevel.SignedTokens])
  })

  it("records a standby's source and its ancestors, and has no identity of its own yet", () => {
    const sourceAncestors = [{ clusterId: bytes('first'), identity: identityOf('1') }]
    const following = {
      source: 'a:1',
      sourceId: bytes('second'),
      sourceIdentity: identityOf('2'),
      sourceAncestors,
      prefix: bytes(''),
      copyingAfter: undefined,
    }
    const meta = {
      ...EMPTY_META,
      revision: 50,
      featureLevel: OldLevel.Identity,
      lineage: new Lineage([], identityOf('3')),
      archiveAndStandby: { ...NO_ARCHIVE_OR_STANDBY, following },
    }
    const lineage = Lineage.decode(
      successorOf(meta, { clusterId: bytes('third'), firstRevision: 100 }).lineage.encoded,
    )
    assert.deepEqual(
      lineage.reportedAncestors.map(({ identity }) => Buffer.from(identity!)),
      ['3', '2', '1'].map(identityOf),
    )
    assert.equal(lineage.identity, undefined)
    assert.deepEqual(
      [50, 51, 100].map((revision) => lineage.beyondGap(revision)),
      [50, 100, 100],
    )
    assert.equal(lineage.revisionOf(lineage.ordinal(101) - 1), 50)
  })

  it('records only the newest 64 ancestors', () => {
    const ancestors = Array.from({ length: 100 }, (_, i) => ({
      clusterId: Uint8Array.of(i),
      lastRevision: i,
      firstRevision: i + 1,
    }))
    assert.deepEqual(new Lineage(ancestors).reportedAncestors, ancestors.slice(36).reverse())
  })
})

describe('the cluster identity', () => {
  it('is the first one in its log', async () => {
    const replica = await Replica.create()
    for (const name of 'ab') identify(replica, name)
    assert.deepEqual(Buffer.from(replica.machine.lineage.identity!), identityOf('a'))
    assert.equal(replica.machine.revision, 1)
  })

  it('keeps the lease and session IDs of a standby and its source distinct, even across a restart', async () => {
    const [source, standby] = [await Replica.create(), await Replica.create()]
    identify(source, 'source')
    identify(standby, 'standby')
    mirror(standby, { type: 'follow', source: 'a:1', sourceId: bytes('id'), prefix: bytes('') })
    const ids = new Set<bigint>([BigInt(standby.open())])
    mirror(standby, { type: 'promote', firstRevision: NOW, force: true })
    standby.checkpoint()
    const restarted = await Replica.restored(standby)
    assert.equal(restarted.machine.leases.salt, standby.machine.leases.salt)
    for (const replica of [source, standby]) {
      for (let i = 0; i < 100; i++) {
        const lease = succeeded(replica.run({ type: 'grantLease', lease: 0n, ttlMs: 1000 })).lease!
        assert.ok(lease > 2n ** 40n && lease < 2n ** 62n && !isTokenLease(lease))
        ids.add(lease).add(BigInt(replica.open()))
      }
    }
    assert.equal(ids.size, 401)
  })
})
