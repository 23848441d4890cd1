import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { type Level, NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { startNode } from '../../../src/server/node.ts'
import { oldestReleaseAt } from '../../../src/health/releases.ts'
import { balsa, balsaOk, realWorld } from '../../cli/support/balsa.ts'
import { allFeatures, LiveCluster, peersOf, startLiveNode, launchMember } from '../../support/live-cluster.ts'
import { BalsaClient } from '../../../src/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

describe('--max-feature-level', () => {
  it('holds the level while any node has it, and cannot lower it afterward', async () => {
    const [dir, peers] = [temporaryDirectory(), await peersOf(2)]
    let log = ''
    const start = (id: string, maxFeatureLevel: string) =>
      launchMember(
        { id, dir: join(dir, id), peers, clusterName: 'held' },
        { maxFeatureLevel, logLevel: 'warn' },
        { write: (line) => void (log += line) },
      )
    await using free = await start('n1', '0')
    await using client = new BalsaClient({ endpoints: [free.clientAddress], timeoutMs: 20_000 })
    {
      await using _holding = await start('n2', '9')
      await until('level 9', async () => (await client.status()).nodes[0]!.featureLevel === 9)
      await client.put('count', '1')
      await assert.rejects(client.increment('count', 1), {
        code: 'UNAVAILABLE',
        reason: 'FEATURE_LEVEL_HELD',
        message: /": this feature requires feature level 10, .* held by n2 with/,
      })
      assert.match(
        (await balsa('status', '--endpoints', free.clientAddress)).text,
        /level is 9, held by n2[^]*Oldest release that can run this cluster: 0\.2\.0/,
      )
      assert.doesNotMatch(log, /has risen/)
    }
    {
      await using released = await start('n2', '0')
      await allFeatures([free, released])
      await client.increment('count', 1)
    }
    assert.doesNotMatch(log, /cannot hold/)
    const rise = `has risen from 9 to ${NEWEST_LEVEL}: releases before ${oldestReleaseAt(NEWEST_LEVEL)} can no longer`
    assert.equal(log.split(rise).length - 1, 2, 'once by each node')
    await using _late = await start('n2', '9')
    await client.increment('count', 1)
    assert.equal((await client.status()).nodes[0]!.featureLevel, NEWEST_LEVEL)
    await until('the warning', () => log.includes('cannot hold feature level 9'))
    assert.match((await balsa('status', '--endpoints', free.clientAddress)).text, /already passed .*9 on n2/)
  })

  it('is named by every command that needs a higher level, through the leader or a follower', async () => {
    const [dir, peers] = [temporaryDirectory(), await peersOf(2)]
    const start = (id: string) =>
      launchMember({ id, dir: join(dir, id), peers, clusterName: 'held' }, { maxFeatureLevel: '1' })
    await using n1 = await start('n1')
    await using n2 = await start('n2')
    await using source = await startLiveNode()
    // An empty store has no changes whose times could be missing.
    await balsaOk('put', 'a', '1', '--endpoints', n1.clientAddress, '--timeout', '1h')
    const recipient = await identityToRecipient(await generateX25519Identity())
    // A level without commands changes only how the cluster works by itself, or which limits apply.
    const commands: Record<keyof typeof Level, readonly string[][]> = {
      First: [],
      Members: [],
      FastWrites: [],
      Rights: [['role', 'add', 'reader']],
      Lineage: [],
      LargeDeletions: [],
      EtcdRules: [
        ['archive', 'start', temporaryDirectory()],
        ['follow', source.clientAddress],
      ],
      Identity: [],
      Limits: [
        ['quota', 'set', 'a/', '--keys', '1'],
        ['rate-limit', 'set', 'web', '--requests', '1'],
      ],
      Encryption: [['archive', 'start', temporaryDirectory(), '--encrypt-to', recipient]],
      Counters: [['incr', 'hits']],
      Issuers: [['issuer', 'rm', 'sso']],
      IdleSessions: [],
      WriteChecksums: [],
      Times: [
        ['changes', '--since', '1s'],
        ['get', 'a', '--at', '1s'],
        ['export', '', '-', '--at', '1s'],
      ],
      SignedTokens: [['auth', 'refuse-old-tokens']],
      Bounds: [
        ['incr', 'seats', '--max', '5'],
        ['transaction', '{"if":[{"key":"seats","value":0}]}'],
      ],
      Segments: [],
      Reserves: [],
    }
    for (const command of Object.values(commands).flat())
      for (const { clientAddress } of [n1, n2]) {
        // A command that kept retrying would outlast the test.
        const { exitCode, errors } = await balsa(...command, '--endpoints', clientAddress, '--timeout', '1h')
        assert.match(errors, /held by n1, n2 .*restart each node/s, `${command.join(' ')}: ${errors}`)
        assert.equal(exitCode, 3)
      }
  })

  it('keeps a new node from joining a cluster that is past the level', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 1, 'held')
    await allFeatures(cluster.nodes)
    const world = realWorld({ startNode })
    const exited = world.run(
      ...['serve', '--id', 'n2', '--data', temporaryDirectory(), '--min-free-bytes', '0'],
      ...['--listen', '127.0.0.1:0', '--peer-listen', '127.0.0.1:0'],
      ...['--join', cluster.addresses[0]!, '--max-feature-level', '9'],
    )
    try {
      await until('the refusal', () => /n2 .*too old.*without --max-feature-level/.test(world.stdout.text), {
        evidence: () => world.stdout.text,
      })
    } finally {
      world.signals.emit('SIGTERM')
      await exited
    }
    assert.equal((await cluster.client.status()).nodes.length, 1)
  })
})
