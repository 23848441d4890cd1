import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { gunzipSync, gzipSync } from 'node:zlib'
import { systemClock } from '../../../src/common/clock.ts'
import { OldLevel } from '../../../src/kv/old-levels.ts'
import { KvStateMachine } from '../../../src/kv/state-machine.ts'
import { FIRST_STATE } from '../../../src/storage/data-directory.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { LevelStateStore } from '../../../src/storage/state/level-state-store.ts'
import { balsa, balsaIn, balsaOk, realWorld } from '../../cli/support/balsa.ts'
import { LiveCluster, startLiveNode } from '../../support/live-cluster.ts'
import { run } from '../../support/programs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { zipOf } from '../../support/zip.ts'
import { byGrpc, withToken } from './support/etcd-client.ts'
import { hashPassword } from '../../../src/wire/access/access-control.ts'
import { forgedToken } from '../../support/forged-token.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')
const PASSWORD = ['--root-password', 'new']

function recorded(version: string): Buffer {
  return gunzipSync(readFileSync(new URL(`../../recorded/etcd/${version}.db.gz`, import.meta.url)))
}

/** Replaces bytes throughout a snapshot, and recomputes its hash. */
function altered(from: string, to: string): Buffer {
  const pages = Buffer.from(
    recorded('3.7').subarray(0, -32).toString('latin1').replaceAll(from, to),
    'latin1',
  )
  return Buffer.concat([pages, createHash('sha256').update(pages).digest()])
}

function saved(bytes: Uint8Array): string {
  const file = join(temporaryDirectory(), 'snapshot.db')
  writeFileSync(file, bytes)
  return file
}

function member(id: string, members: string, data: string): string[] {
  return ['--node', id, '--members', members, '--data', data, '--cluster-name', 'moved']
}

async function stateIn(data: string) {
  const disk = await NodeDisk.open(data)
  const store = new LevelStateStore({
    disk,
    name: FIRST_STATE,
    clock: systemClock({ keepAlive: true }),
    createIfMissing: false,
  })
  await store.open()
  try {
    const machine = await KvStateMachine.restore(store)
    const { accessControl, applied, featureLevel, revision } = machine
    return { hash: machine.stateHash(), applied, featureLevel, revision, tokens: accessControl.table.tokens }
  } finally {
    await store.close()
  }
}

describe('restoring an etcd snapshot', () => {
  for (const version of ['3.4', '3.7']) {
    it(`keeps the history, leases and permissions of etcd ${version}, and continues at the next revision`, async () => {
      const data = temporaryDirectory()
      const flags = ['--final', '--root-password', '-', ...member('n1', 'n1', data)]
      const { text, errors } = await balsaIn(
        realWorld({ stdin: 'new\n' }),
        'restore',
        saved(recorded(version)),
        ...flags,
      )
      assert.match(text, /etcd snapshot at revision 9: 103 keys, 1 lease, 2 users, 1 role,/, errors)
      assert.match(errors, /balsa user password .* for "ann"\n$/)

      await using node = await startLiveNode({ data, clusterName: 'moved' })
      using anybody = byGrpc(node.clientAddress)
      const logIn = async (name: string, password: string) =>
        ((await anybody('Auth.Authenticate', { name, password })) as { token?: string }).token
      let token: string | undefined
      await until('a login', async () => (token = await logIn('root', 'new')) !== undefined)
      assert.equal(await logIn('ann', ''), undefined)
      assert.ok('code' in (await anybody('KV.Range', { key: b('a') })))

      using root = withToken(node.clientAddress, token!)
      const ask = async (method: string, request: object) =>
        (await root(method, request)) as Record<string, Record<string, string>[] | undefined>
      const get = async (key: string, revision = 0) =>
        (await ask('KV.Range', { key: b(key), revision })).kvs?.[0]
      assert.deepEqual(await get('a', 4), {
        key: b('a'),
        value: b('2'),
        create_revision: '2',
        mod_revision: '3',
        version: '2',
      })
      assert.equal((await get('gone', 5))?.value, b('x'))
      assert.equal(await get('gone'), undefined)
      assert.equal((await get('large'))?.value, b('0'.repeat(20_000)))
      const lease = await ask('Lease.LeaseTimeToLive', { ID: (await get('leased'))?.lease, keys: true })
      assert.deepEqual([lease.grantedTTL, lease.keys], ['3600', [b('leased')]])
      const { perm } = await ask('Auth.RoleGet', { role: 'reader' })
      assert.deepEqual(
        perm?.map(({ permType = 'READ', key, range_end }) => [permType, key, range_end]),
        [['READ', b('many/'), b('many0')]],
      )
      await ask('KV.Put', { key: b('a') })
      assert.equal((await get('a'))?.mod_revision, '10')
    })
  }

  it('gives members the same state, from a file or a pipe, far above the old revisions', async () => {
    const [one, other] = [temporaryDirectory(), temporaryDirectory()]
    const stdin = recorded('3.7')
    // Use the built program, which must be able to find its lazily loaded modules.
    const main = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
    await run(process.execPath, [main, 'restore', saved(stdin), ...PASSWORD, ...member('n1', 'n1,n2', one)])
    const piped = await balsaIn(
      realWorld({ stdin }),
      'restore',
      '-',
      ...PASSWORD,
      ...member('n2', 'n1,n2', other),
    )
    assert.equal(piped.exitCode, 0, piped.errors)
    const state = await stateIn(one)
    assert.equal(state.revision, 9 + 2 ** 40)
    assert.deepEqual(await stateIn(other), state)
  })

  it('never accepts a token that was forged from a password hash', async () => {
    const snapshot = recorded('3.7')
    const hash = await hashPassword('new', snapshot.subarray(-32))
    for (const flags of [[], ['--final']]) {
      const data = temporaryDirectory()
      await balsaOk('restore', saved(snapshot), ...flags, ...PASSWORD, ...member('n1', 'n1', data))
      // From this state, nodes of 0.7.0 do not accept it either.
      const { featureLevel, tokens } = await stateIn(data)
      assert.deepEqual([featureLevel, tokens?.acceptsOld], [OldLevel.SignedTokens, false])
      await using node = await startLiveNode({ data, clusterName: 'moved' })
      const token = forgedToken('root', hash, Date.now() + 3600_000)
      const { errors } = await balsa(
        'get',
        'a',
        '--endpoints',
        node.clientAddress,
        '--token',
        token,
        '--timeout',
        '20s',
      )
      assert.match(errors, /the token is invalid/)
    }
  })

  it('lets every node read the newest revision of a snapshot that was compacted up to it', async () => {
    const [file, dir] = [join(temporaryDirectory(), 'compacted.db'), join(temporaryDirectory(), 'new')]
    {
      await using node = await startLiveNode()
      const at = ['--endpoints', node.clientAddress]
      for (const line of ['put a 1', 'put a 2', 'compact 3', `backup ${file} --format etcd`])
        assert.equal((await balsa(...line.split(' '), ...at)).exitCode, 0)
    }
    await balsaOk('restore', file, '--final', '--dir', dir, '--cluster-name', 'moved')
    await using cluster = await LiveCluster.start(dir, 3, 'moved')
    await cluster.client.get('a')
    for (const address of cluster.addresses) {
      using ask = byGrpc(address)
      const read = async (revision: number) =>
        JSON.stringify(await ask('KV.Range', { key: b('a'), revision }))
      assert.match(await read(3), /"version":"2"/)
      assert.match(await read(2), /has been compacted/)
    }
  })

  const whole = recorded('3.7')
  const database = whole.subarray(0, -32)
  const zipped = zipOf({ db: database })

  it('restores the same state from the database file, with a warning, and from gzip and zip', async () => {
    const states = []
    const inFolder = zipOf({
      'etcd/': Buffer.alloc(0),
      'etcd/snapshot': whole,
      '__MACOSX/etcd/._snapshot': Buffer.of(1),
    })
    for (const [stdin, isWarned] of [
      [whole, false],
      [database, true],
      [gzipSync(whole), false],
      [inFolder, false],
      [zipped, true],
    ] as const) {
      for (const file of [saved(stdin), '-']) {
        const data = temporaryDirectory()
        const args = ['restore', file, ...PASSWORD, ...member('n1', 'n1,n2', data)]
        const { exitCode, errors } = await balsaIn(realWorld({ stdin }), ...args)
        assert.equal(exitCode, 0, errors)
        assert.equal(errors.includes('has no checksum'), isWarned)
        states.push(await stateIn(data))
      }
    }
    for (const state of states) assert.deepEqual(state, states[0])
  })

  /** The zip file with a field of its index overwritten. */
  function zipWith(offset: number, ...bytes: number[]): Buffer {
    const zip = Buffer.from(zipped)
    zip.set(bytes, zip.lastIndexOf('PK\x01\x02') + offset)
    return zip
  }

  for (const [what, bytes, flags, exitCode, message] of [
    ['a cut file', whole.subarray(0, 16_384), PASSWORD, 4, /is truncated \(/],
    ['a file cut within its hash', whole.subarray(0, -1), PASSWORD, 4, /is truncated \(/],
    ['a cut gzip file', gzipSync(whole).subarray(0, -4), PASSWORD, 4, /incomplete gzip file/],
    ['a cut zip file', zipped.subarray(0, -30), PASSWORD, 4, /incomplete zip file/],
    ['damage in a zip file', Buffer.from(zipped).fill(255, 32, 64), PASSWORD, 4, /incomplete zip file/],
    ['a wrong checksum in a zip file', zipWith(16, 0, 0, 0, 0), PASSWORD, 4, /CRC-32/],
    ['a zip file that understates its size', zipWith(24, 0, 1, 0, 0), PASSWORD, 4, /too many bytes/],
    ['an encrypted zip file', zipWith(8, 1), PASSWORD, 2, /is encrypted/],
    ['a zip file with two files', zipOf({ a: whole, b: whole }), PASSWORD, 2, /more than one file/],
    ['an empty zip file', zipOf({}), PASSWORD, 2, /is an empty zip file/],
    ['changed bytes', Buffer.from(whole).fill(7, 9000, 9004), PASSWORD, 4, /SHA-256 does not match/],
    ["another program's database", altered('meta', 'mete'), PASSWORD, 4, /another program/],
    ['a tree out of order', altered('lease', 'zease'), PASSWORD, 4, /out of order/],
    ['a damaged record', altered('\x06leased', '\x7fleased'), PASSWORD, 4, /not a usable etcd snapshot/],
    ['a negative lease', altered('iM\xa2\xab', '\xe9M\xa2\xab'), PASSWORD, 4, /lease -\d+ has a negative ID/],
    ['an invisible name', altered('ann', 'a\x1bn'), PASSWORD, 2, /user or role "a\\u001bn"/],
    ['to lock root out', whole, [], 2, /--root-password/],
    ['--final for other files', Buffer.from('balsa backup 2\n'), ['--final'], 2, /--final requires/],
  ] as const) {
    it(`refuses ${what}, and writes nothing`, async () => {
      const [file, dir] = [saved(bytes), join(temporaryDirectory(), 'new')]
      const refusal = await balsa('restore', file, '--dir', dir, ...flags)
      assert.match(refusal.errors, message)
      assert.ok(refusal.errors.includes(file))
      assert.equal(refusal.exitCode, exitCode)
      assert.ok(!existsSync(dir))
    })
  }
})
