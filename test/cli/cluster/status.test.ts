import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ClusterStatus, NodeRole, NodeStatus } from '../../../src/client/admin/status.ts'
import { fakeWorld } from '../support/fake-context.ts'

function node(id: string, role: NodeRole, port: number): NodeStatus {
  return {
    id,
    clientAddress: `127.0.0.1:${port}`,
    peerAddress: `127.0.0.1:${port + 1000}`,
    reachable: true,
    role,
    term: 4,
    commitIndex: 120,
    lastApplied: 119,
    firstIndex: 1,
    lastIndex: 121,
    revision: 77,
    health: 'serving',
    stateHash: 'ab',
    pid: 1234,
    version: '1.2.3',
    dataDir: '/data',
    compactedRevision: 7,
    checkpointIndex: 100,
    featureLevel: 1,
    disk: {
      logBytes: 5 * 2 ** 20,
      stateBytes: 999,
      freeBytes: 300 * 2 ** 30,
      totalBytes: 2 ** 40,
      lowOnSpace: id === 'n2',
      checkpointAgeMs: 1234,
      // n2 does not report this.
      stateSpace: id === 'n2' ? null : { liveBytes: 500, historyBytes: 300, reclaimableBytes: 199 },
    },
    cache: { bytes: 2 ** 20, hits: 9, misses: 1 },
    fastWrites: { held: 5, refused: 1, pending: 0 },
    certificates: [],
  }
}

function lost(id: string, clientAddress: string): NodeStatus {
  const unknown = { role: null, term: null, commitIndex: null, lastApplied: null, firstIndex: null }
  const more = { lastIndex: null, revision: null, stateHash: null, pid: null, version: null, dataDir: null }
  const health = 'unreachable: connection refused'
  const disk = { compactedRevision: null, checkpointIndex: null, featureLevel: null, disk: null }
  const memory = { cache: null, fastWrites: null, certificates: null }
  return {
    id,
    clientAddress,
    peerAddress: '',
    reachable: false,
    health,
    ...unknown,
    ...more,
    ...disk,
    ...memory,
  }
}

const led: ClusterStatus = {
  leader: 'n2',
  term: 4,
  nodes: [node('n1', 'follower', 7001), node('n2', 'leader', 7002), lost('n3', '127.0.0.1:7003')],
}
const leaderless: ClusterStatus = { ...led, leader: null, nodes: [node('n1', 'preCandidate', 7001)] }

const withStatus = (status: ClusterStatus) => ({ methods: { status: () => Promise.resolve(status) } })

describe('balsa status', () => {
  it('shows a row for every node and marks the leader', async () => {
    const world = fakeWorld(withStatus(led))
    assert.equal(await world.run('status', '--wide'), 0)
    const lines = world.stdout.text.split('\n')
    const rows = lines.filter((line) => /^[* ]*n\d  /.test(line))
    const cells = rows.map((row) => row.split(/  +/))
    assert.deepEqual(cells, [
      ['', 'n1', 'follower', '4', '120', '119', '121', '77', '127.0.0.1:7001', 'serving', '1.2.3'],
      ['*', 'n2', 'leader', '4', '120', '119', '121', '77', '127.0.0.1:7002', 'serving', '1.2.3'],
      ['', 'n3', '-', '-', '-', '-', '-', '-', '127.0.0.1:7003', 'unreachable', '-'],
    ])
    assert.match(world.stdout.text, /n2 is the leader in term 4; 2 of 3 nodes reachable\.\n$/)
  })

  it('shows the transport of the nodes that report one, only with --wide', async () => {
    const nodes = led.nodes.with(0, { ...led.nodes[0]!, peerTransport: 'grpc-js' })
    const [wide, usual] = [fakeWorld(withStatus({ ...led, nodes })), fakeWorld(withStatus({ ...led, nodes }))]
    await Promise.all([wide.run('status', '--wide'), usual.run('status')])
    assert.match(wide.stdout.text, / transport\n.* n1 .* grpc-js\n.* n2 .* -\n/)
    assert.doesNotMatch(usual.stdout.text, /transport/)
  })

  it('shows used and free space with --disk', async () => {
    const world = fakeWorld(withStatus(led))
    assert.equal(await world.run('status', '--disk', '--wide'), 0)
    const rows = world.stdout.text.split('\n').filter((line) => /^[* ]*n\d  /.test(line))
    const cells = rows.map((row) => row.split(/  +/))
    const data = ['1–121', '5.00 MiB', '999 B']
    const rest = ['100', '1.2 s', '7', '300 GiB', '1.00 TiB']
    assert.deepEqual(cells, [
      ['n1', ...data, '500 B', '300 B', '199 B', ...rest, 'ok'],
      ['n2', ...data, '-', '-', '-', ...rest, 'low: no writes'],
      ['n3', ...Array.from({ length: 11 }, () => '-'), 'unreachable'],
    ])
  })

  it('shows the parts of the memory with --memory', async () => {
    const memory = {
      memoryLimit: { bytes: 2 ** 28, source: '--memory' },
      memoryUse: [{ name: 'keys', bytes: 2 ** 20 }],
    }
    const world = fakeWorld(withStatus({ ...led, nodes: led.nodes.with(0, { ...led.nodes[0]!, ...memory }) }))
    assert.equal(await world.run('status', '--memory'), 0)
    assert.match(world.stdout.text, /limit +keys\nn1 +256 MiB +1\.00 MiB\nn2 +- +-\n/)
  })

  it('fits 80 columns, and lists problems and fixes below the table', async () => {
    const cure = '`balsa recover --data DIR --rebuild --yes`'
    const diskLow = { kind: 'disk low', message: 'low on disk space, 3 MiB left: no writes' } as const
    const large = {
      lastApplied: 123_456_789_012,
      clientAddress: 'balsa-0.balsa.production.svc.cluster.local:7001',
    }
    const nodes = [
      {
        ...node('balsa-0', 'preCandidate', 1),
        ...large,
        health: `its state differs from that of the others: stop it, and run ${cure}`,
      },
      { ...node('n2', 'leader', 7002), health: diskLow.message, conditions: [diskLow], version: '1.3.0' },
      lost('n3', '127.0.0.1:7003'),
    ]
    const world = fakeWorld(withStatus({ ...led, nodes }))
    await world.run('status')
    await world.run('status', '--disk')
    const { text } = world.stdout
    assert.deepEqual(
      text.split('\n').filter((line) => line.length > 80),
      [],
    )
    assert.match(text, /123456789012 .* alarm .* disk low .* unreachable .*\n\nbalsa-0: its state differs/s)
    for (const part of [
      cure,
      'n3: unreachable: connection refused',
      'restart it',
      'Free space',
      '199 B',
      '1.00 TiB',
    ])
      assert.ok(text.includes(part), part)
  })

  it('shows versions only while they differ', async () => {
    const same = fakeWorld(withStatus(led))
    await same.run('status')
    assert.doesNotMatch(same.stdout.text, /version/)
    const mixed = fakeWorld(
      withStatus({
        ...led,
        nodes: led.nodes.with(0, { ...led.nodes[0]!, version: '1.3.0', buildCommit: 'c0' }),
      }),
    )
    await mixed.run('status')
    assert.match(mixed.stdout.text, / n1 .*7001 .* 1\.3\.0\+c0\n.* n2 .* 1\.2\.3\n/)
    assert.match(mixed.stdout.text, /different versions \(1\.3\.0\+c0, 1\.2\.3\), at feature level 1\./)
  })

  it('reports when the number of voters differs from the setting', async () => {
    const ids = led.nodes.filter(({ reachable }) => reachable).map(({ id }) => id)
    const outputWith = async (configured: number, voters = ids): Promise<string> => {
      const nodes = led.nodes.map((node) => ({ ...node, voters: { ids: voters, configured } }))
      const world = fakeWorld(withStatus({ ...led, nodes }))
      await world.run('status', '--wide')
      return world.stdout.text
    }
    assert.doesNotMatch(await outputWith(ids.length), /mismatch/)
    assert.match(await outputWith(1), /--voters is 1; .* remove the extra nodes/)
    assert.match(
      await outputWith(ids.length + 1, [...ids, 'n9']),
      /Size mismatch: .* Start the missing nodes/,
    )
  })

  it('exits with 3 if there is no leader, as text and as JSON', async () => {
    const world = fakeWorld(withStatus(leaderless))
    assert.equal(await world.run('status'), 3)
    assert.match(world.stdout.text, /There is no leader; 1 of 1 nodes reachable\./)
    const json = fakeWorld(withStatus(leaderless))
    assert.equal(await json.run('status', '--json'), 3)
    assert.equal((JSON.parse(json.stdout.text) as ClusterStatus).leader, null)
  })

  it('exits with 3 if there is a second cluster', async () => {
    const strayEndpoints = [{ endpoint: 'a:1', nodeId: 'n1', clusterName: 'restored' }]
    const world = fakeWorld(withStatus({ ...led, strayEndpoints }))
    assert.equal(await world.run('status'), 3)
    assert.match(world.stdout.text, /a:1 belongs to another cluster/)
  })

  it('prints JSON with the documented fields', async () => {
    const world = fakeWorld(withStatus(led))
    assert.equal(await world.run('--json', 'status'), 0)
    assert.deepEqual(JSON.parse(world.stdout.text), led)
  })

  it('shows the endpoints if no node responds', async () => {
    const world = fakeWorld(withStatus({ leader: null, term: 0, nodes: [lost('', '127.0.0.1:7001')] }))
    assert.equal(await world.run('status'), 3)
    assert.match(world.stdout.text, / \? .*127\.0\.0\.1:7001 .*unreachable/)
    assert.match(world.stdout.text, /0 of 1 nodes reachable/)
  })

  it('waits at most two seconds for an unresponsive node, or --timeout if that is less', async () => {
    const patient = fakeWorld(withStatus(led))
    await patient.run('status', '--timeout', '1m')
    const hasty = fakeWorld(withStatus(led))
    await hasty.run('status', '--timeout', '300ms')
    assert.deepEqual([patient.calls[0]![1], hasty.calls[0]![1]], [{ timeoutMs: 2000 }, { timeoutMs: 300 }])
  })

  it('uses color only on a terminal, and not with NO_COLOR', async () => {
    const escape = '\u001b['
    const outputs = []
    for (const [isTTY, env] of [
      [true, {}],
      [true, { NO_COLOR: '1' }],
      [false, {}],
    ] as const) {
      const world = fakeWorld({ ...withStatus(led), env })
      world.stdout.isTTY = isTTY
      await world.run('status')
      outputs.push(world.stdout.text.includes(escape))
    }
    assert.deepEqual(outputs, [true, false, false])
  })
})
