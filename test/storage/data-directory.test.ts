import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { DamagedDataError, OlderCopyError, WrongDirectoryError } from '../../src/common/errors.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { LOG_START } from '../../src/raft/types.ts'
import { decodeChecked, encodeChecked } from '../../src/storage/checked-file.ts'
import { checkAnchor, openDataDirectory, type DataDirectory } from '../../src/storage/data-directory.ts'
import type { Disk } from '../../src/storage/disk.ts'
import { clusterIdOf, directoryFormat } from '../../src/storage/identity.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { commands, endOf, write } from '../support/entries.ts'
import { CrashHere, FailingDisk } from '../support/failing-disk.ts'
import { MemoryDisk } from '../support/memory-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const N1 = { nodeId: 'n1', clusterName: 'balsa', members: ['n1', 'n2', 'n3'], clock: systemClock() }
const ALL = { tailBytes: 1 << 20, anchorIndex: 0 }

async function opened<T>(
  disk: Disk,
  use: (directory: DataDirectory) => Promise<T>,
  options: Partial<typeof N1> = {},
): Promise<T> {
  const directory = await openDataDirectory(disk, { ...N1, ...options })
  try {
    return await use(directory)
  } finally {
    await directory.close()
  }
}

describe('data directory', () => {
  it('is created on first start and reopened later', async () => {
    const disk = new MemoryDisk()
    const first = await opened(disk, async (directory) => {
      assert.equal(directory.firstStart, true)
      return directory.identity
    })
    assert.ok(Number.isSafeInteger(first.incarnation) && first.incarnation > 0)
    assert.deepEqual(Buffer.from(first.clusterId), Buffer.from(clusterIdOf('balsa', ['n3', 'n2', 'n1'])))
    const again = await opened(disk, async (directory) => {
      assert.equal(directory.firstStart, false)
      return directory.identity
    })
    assert.deepEqual(again, { ...first, clusterId: again.clusterId })
    assert.deepEqual(Buffer.from(again.clusterId), Buffer.from(first.clusterId))
  })

  it('is created in format 4, and gets that format instead of 3 only once a start holds the lock', async () => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const identity = async () => decodeChecked((await disk.readFile('identity'))!) as object
    const created = await opened(disk, async () => {
      const fields = await identity()
      assert.equal(await directoryFormat(disk), 4)
      // As if a node of 0.7.0 still ran on it.
      await disk.replaceFile('identity', encodeChecked({ ...fields, formatVersion: 3 }))
      await assert.rejects(openDataDirectory(disk, N1), WrongDirectoryError)
      assert.equal(await directoryFormat(disk), 3)
      return fields
    })
    await opened(disk, async (directory) => {
      assert.equal(directory.identity.formatVersion, 4)
      assert.deepEqual(await identity(), created)
    })
  })

  it('gives a wiped directory a new incarnation', async () => {
    const incarnations = new Set<number>()
    for (let i = 0; i < 5; i++) {
      incarnations.add(await opened(new MemoryDisk(), async ({ identity }) => identity.incarnation))
    }
    assert.equal(incarnations.size, 5)
  })

  it('remembers the incarnations of peers', async () => {
    const disk = new MemoryDisk()
    await opened(disk, async (directory) => {
      assert.equal(directory.peerIncarnations().size, 0)
      await Promise.all([directory.rememberPeer('n2', 22), directory.rememberPeer('n3', 33)])
      await directory.rememberPeer('__proto__', 5)
      assert.equal(directory.peerIncarnations().size, 3)
    })
    await opened(disk, async (directory) => {
      const known = [...directory.peerIncarnations()].sort()
      assert.deepEqual(known, [
        ['__proto__', 5],
        ['n2', 22],
        ['n3', 33],
      ])
    })
  })

  for (const [outcome, isFound, isUsed, known] of [
    ['forgets its peers if it is unused and joins a cluster', true, false, []],
    ['remembers its peers if it is unused and finds no cluster', false, false, ['n2']],
    ['remembers its peers if it has entries', true, true, ['n2']],
  ] as const)
    it(outcome, async () => {
      const disk = new MemoryDisk()
      const { clusterId } = await opened(disk, async (directory) => {
        await directory.rememberPeer('n2', 22)
        await directory.starts.remember('n2', { count: 1, random: 7, logBatch: 1 })
        await directory.logStore.open(ALL)
        if (isUsed) await directory.logStore.append([write(commands(LOG_START, 1, 1))])
        return directory.identity
      })
      const cluster = { clusterId, clusterName: 'balsa', configuration: configurationOf(N1.members) }
      const join = async () => (isFound ? cluster : undefined)
      for (const options of [{ join, joinWhileUnused: true }, {}]) {
        const directory = await openDataDirectory(disk, { ...N1, ...options })
        await directory.close()
        assert.deepEqual([...directory.peerIncarnations().keys()], known)
        assert.deepEqual([...directory.starts.peers.keys()], known)
      }
    })

  it('gives each start a count and a unique number, and keeps the most recent starts', async () => {
    const disk = new MemoryDisk()
    const start = () =>
      opened(disk, async ({ logStore, starts }) => {
        await logStore.open(ALL)
        return starts.recordStart(logStore.batchNumber)
      })
    const first = await start()
    assert.deepEqual(first, [{ count: 1, random: first[0]!.random, logBatch: 1 }])
    for (let i = 2; i < 70; i++) await start()
    const last = await start()
    assert.deepEqual(
      last.map(({ count }) => count),
      Array.from({ length: 64 }, (_, i) => i + 7),
    )
    assert.equal(new Set(last.map(({ random }) => random)).size, 64)
  })

  it('remembers the starts of peers, and can roll one back', async () => {
    const disk = new MemoryDisk()
    const at = (count: number) => ({ count, random: 10 * count, logBatch: 3 })
    await opened(disk, async ({ starts }) => {
      await Promise.all(['n2', 'n3', '__proto__'].map((id) => starts.remember(id, at(1))))
      await starts.remember('n2', at(2))
      await starts.remember('n2', { ...at(2), logBatch: 4 })
      await starts.remember('n3', at(2))
      await starts.forget('n3')
      await starts.rememberLeftBehind(['n3'])
    })
    await opened(disk, async ({ starts }) => {
      assert.deepEqual(starts.peers.get('n2'), { ...at(2), logBatch: 4 })
      assert.deepEqual([starts.peers.get('n3'), starts.peers.get('__proto__')], [at(1), at(1)])
      assert.deepEqual(starts.leftBehind, ['n3'])
    })
  })

  it('opens if an earlier build recorded no starts, but not if they are corrupt', async () => {
    const disk = new MemoryDisk()
    await opened(disk, async ({ starts }) => starts.remember('n2', { count: 1, random: 1, logBatch: 1 }))
    await disk.replaceFile('starts', Buffer.from('{"own":[]}\ncrc32 00000000\n'))
    await assert.rejects(
      opened(disk, async () => {}),
      DamagedDataError,
    )
    disk.removeFile('starts')
    await opened(disk, async ({ starts }) => assert.equal(starts.peers.size, 0))
  })

  it('does not reopen once it has been abandoned, and reports why', async () => {
    const disk = new MemoryDisk()
    const why = new OlderCopyError('It is an older copy.', { leftBehind: true })
    await opened(disk, async (directory) => directory.retire(why))
    const refused = (error: unknown) =>
      error instanceof OlderCopyError && error.leftBehind && error.finding === 'It is an older copy.'
    await assert.rejects(
      opened(disk, async () => {}),
      refused,
    )
    await disk.replaceFile('verdict', Buffer.from('broken'))
    await assert.rejects(
      opened(disk, async () => {}),
      OlderCopyError,
    )
    disk.removeFile('verdict')
    await opened(disk, async () => {})
  })

  it('can have only one user at a time', async () => {
    const disk = new MemoryDisk()
    await opened(disk, () => assert.rejects(openDataDirectory(disk, N1), WrongDirectoryError))
  })

  it('resumes a first start that was interrupted at any point', async () => {
    let ended = 0
    for (let steps = 0; ; steps++) {
      const disk = new MemoryDisk()
      const crashed = await openDataDirectory(new FailingDisk(disk, steps), N1).then(
        () => false,
        (error: unknown) => {
          assert.ok(error instanceof CrashHere, String(error))
          return true
        },
      )
      disk.crash()
      const hadIdentity = (await disk.list()).includes('identity')
      const entries = commands(LOG_START, 1, 3)
      await opened(disk, async ({ firstStart, logStore }) => {
        assert.equal(firstStart, !hadIdentity, `after ${steps} steps`)
        const { last, hardState } = await logStore.open(ALL)
        assert.deepEqual([last, hardState.currentTerm], [LOG_START, 0])
        await logStore.append([write(entries, { currentTerm: 1, votedFor: 'n1' })])
      })
      await opened(disk, async ({ logStore }) => {
        assert.deepEqual((await logStore.open(ALL)).last, endOf(entries))
      })
      if (!crashed) break
      ended++
    }
    assert.ok(ended >= 14, `only ${ended} steps`)
  })

  it('does not mistake a used directory without an identity for a new one', async () => {
    for (const alsoLost of [[], ['mark']]) {
      const disk = new MemoryDisk()
      await opened(disk, async ({ logStore }) => {
        await logStore.open(ALL)
        await logStore.append([write([], { currentTerm: 1, votedFor: 'n1' })])
      })
      for (const name of ['identity', ...alsoLost]) disk.removeFile(name)
      await assert.rejects(openDataDirectory(disk, N1), isDamage(/identity in memory is missing/))
    }
    const withoutLog = new MemoryDisk()
    await opened(withoutLog, async ({ logStore }) => {
      await logStore.open(ALL)
      await logStore.append([write([], { currentTerm: 1, votedFor: 'n1' })])
    })
    await withoutLog.removeDatabase('log')
    withoutLog.removeFile('identity')
    await assert.rejects(openDataDirectory(withoutLog, N1), isDamage(/identity in memory is missing/))
    const withState = new MemoryDisk()
    await opened(withState, ({ stateStore }) => stateStore.write([[Buffer.from('k'), Buffer.from('v')]]))
    withState.removeFile('identity')
    await assert.rejects(openDataDirectory(withState, N1), isDamage(/the state is not empty/))
  })

  it('rejects a directory from another node, cluster or format', async () => {
    const disk = new MemoryDisk()
    await opened(disk, async () => {})
    const refused = (options: Partial<typeof N1>, message: RegExp) =>
      assert.rejects(openDataDirectory(disk, { ...N1, ...options }), (error: unknown) => {
        assert.ok(error instanceof WrongDirectoryError, String(error))
        assert.match(error.message, message)
        return true
      })
    await refused({ nodeId: 'n2' }, /belongs to node n1, not to n2/)
    await refused({ clusterName: 'other' }, /cluster "balsa" of n1, n2, n3, not to "other" of n1, n2, n3/)
    await opened(disk, async () => {}, { members: ['n2', 'n3', 'n1'] })
    await disk.replaceFile('identity', encodeChecked({ formatVersion: 5, somethingNew: true }))
    await refused(
      {},
      /has format version 5; this version of Balsa reads versions 3 and 4.* wrote it, or a newer one\.$/,
    )
    await disk.replaceFile('identity', encodeChecked({ formatVersion: 2, somethingOld: true }))
    await refused({}, /has format version 2; this version of Balsa reads versions 3 and 4.* to migrate it\.$/)
  })

  it('rejects missing or corrupt files next to the log', async () => {
    for (const [damage, message] of [
      [(disk) => flip(disk, 'identity', 30), /identity in memory is corrupt/],
      [(disk) => flip(disk, 'peers', 1), /peers file in memory is corrupt/],
      [async (disk) => disk.removeFile('peers'), /peers file in memory is missing/],
      [(disk) => disk.removeDatabase('log'), /memory\/log is missing/],
      [(disk) => disk.removeDatabase('state-1'), /memory\/state-1 is missing/],
    ] satisfies [(disk: MemoryDisk) => Promise<void>, RegExp][]) {
      const disk = new MemoryDisk()
      await opened(disk, (directory) => directory.rememberPeer('n2', 22))
      await damage(disk)
      await assert.rejects(openDataDirectory(disk, N1), isDamage(message))
    }
  })

  it('checks the state against the log', async () => {
    const disk = new MemoryDisk()
    const entries = commands(LOG_START, 3, 5)
    await opened(disk, async ({ logStore }) => {
      await logStore.open(ALL)
      await logStore.append([write(entries)])
    })
    await opened(disk, async ({ logStore, path }) => {
      for (const state of [
        LOG_START,
        { index: 2, term: 3, checksum: entries[1]!.checksum },
        endOf(entries),
      ]) {
        checkAnchor(state, await logStore.open({ tailBytes: 0, anchorIndex: state.index }), path)
      }
      for (const [state, message] of [
        [{ index: 6, term: 3, checksum: 1 }, /up to entry 6, but the log ends at entry 5/],
        [
          { index: 2, term: 2, checksum: entries[1]!.checksum },
          /entry 2 of term 2 .* log entry 2 has term 3/,
        ],
        [{ index: 2, term: 3, checksum: 1 }, /checksum 00000001/],
      ] as const) {
        const recovered = await logStore.open({ tailBytes: 0, anchorIndex: state.index })
        assert.throws(() => checkAnchor(state, recovered, path), isDamage(message))
      }
      const recovered = await logStore.open(ALL)
      const cut = { ...recovered, boundary: endOf(entries), anchor: undefined }
      assert.throws(() => checkAnchor(LOG_START, cut, path), isDamage(/the log starts after entry 5/))
    })
  })
})

describe('clusterIdOf', () => {
  it('depends on the name and IDs but not their order, and keeps their boundaries unambiguous', () => {
    const id = (name: string, members: string[]) => Buffer.from(clusterIdOf(name, members)).toString('hex')
    assert.equal(id('balsa', ['n1', 'n2']), id('balsa', ['n2', 'n1']))
    assert.equal(id('balsa', ['n1']).length, 32)
    const others = [
      id('balsa', ['n1', 'n2']),
      id('balsa', ['n1,n2']),
      id('balsan1', ['n2']),
      id('b', ['n1', 'n2']),
    ]
    assert.equal(new Set(others).size, 4)
  })
})

async function flip(disk: Disk, name: string, position: number): Promise<void> {
  const content = (await disk.readFile(name))!
  content[position]! ^= 1
  await disk.replaceFile(name, content)
}

function isDamage(message: RegExp): (error: unknown) => true {
  return (error) => {
    assert.ok(error instanceof DamagedDataError, String(error))
    assert.match(error.message, message)
    assert.match(error.message, /keep the directory for inspection/)
    return true
  }
}
