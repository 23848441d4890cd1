import assert from 'node:assert/strict'
import { open, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { BalsaCluster, startBalsa } from '../clusters/balsa.ts'
import { eventually, type Pair } from '../clusters/cluster.ts'
import { startEtcd } from '../clusters/etcd.ts'
import { ETCD_KV, type NodeProcess } from '../clusters/node.ts'
import { runBalsa } from '../command.ts'
import { followerOf, TIMEOUT_MS } from '../large/steps.ts'
import { keyOf, linkTo, load, PREFIX, run, secondsOf, type Trial, verify } from './trial.ts'

/** Each returns its seconds. Those that add keys come last, so that the others transfer the same data. */
export const STREAMS = {
  scan: { title: 'Scan with the library', measure: scan },
  forwarded: { title: "Page through a nearby follower's API", measure: forwarded },
  watch: { title: 'Replay a watch', measure: watch },
  export: { title: '`balsa export`', measure: exportKeys },
  backup: { title: '`balsa backup`', measure: backup },
  standby: { title: "A standby's copy", measure: standbyOfBalsa },
  'standby-etcd': { title: "A standby's copy from etcd", measure: standbyOfEtcd },
  replace: { title: 'Replace a node', measure: replace },
  'catch-up': { title: 'Start a follower that is behind', measure: catchUp },
  'standby-catch-up': { title: 'Start a standby that is behind', measure: standbyCatchUp },
  import: { title: '`balsa import`', measure: importKeys },
  copy: { title: '`balsa copy`', measure: copy },
  delete: { title: '`balsa delete --batches`', measure: deleteKeys },
} satisfies Record<string, { title: string; measure: (trial: Trial) => Promise<number> }>

export type StreamName = keyof typeof STREAMS

async function scan(trial: Trial): Promise<number> {
  await using client = new trial.Client({ endpoints: trial.cluster.endpoints })
  return await secondsOf(() => verify(trial, client.scan({ prefix: PREFIX })))
}

async function forwarded(trial: Trial): Promise<number> {
  const { cluster } = trial
  const { client } = await followerOf(cluster)
  const read = async (from: Buffer, to: Buffer) => {
    const request = cluster.rangeOf(from, to, 1000)
    const { entries } = await client.call<{ entries: { entry: Pair }[] }>(cluster.kv.range, request)
    return entries.map(({ entry }) => entry)
  }
  return secondsOf(() => verify(trial, inPages(trial, PREFIX, read)))
}

async function watch(trial: Trial): Promise<number> {
  await using client = new trial.Client({ endpoints: trial.cluster.endpoints })
  async function* entries() {
    let count = 0
    for await (const change of client.watch({ prefix: PREFIX }, { fromRevision: 2 })) {
      assert.ok(change.type === 'put')
      yield change.entry
      if (++count === trial.keys) return
    }
  }
  return await secondsOf(() => verify(trial, entries()))
}

async function exportKeys(trial: Trial): Promise<number> {
  const path = join(trial.scratch, 'export')
  const seconds = await run(trial, ['export', PREFIX, path])
  await using file = await open(path)
  const pairs: Pair[] = []
  for await (const line of file.readLines()) {
    const { key, value, encoding } = JSON.parse(line) as { key: string; value: string; encoding?: 'base64' }
    pairs.push({ key: Buffer.from(key, encoding), value: Buffer.from(value, encoding) })
  }
  await verify(trial, pairs)
  return seconds
}

async function backup(trial: Trial): Promise<number> {
  const path = join(trial.scratch, 'backup')
  const seconds = await run(trial, ['backup', path])
  const flags = ['--cluster-name', 'restored']
  await using restored = await BalsaCluster.create({ ...trial.build, nodes: 1, flags })
  const { id, dataDir } = restored.nodes[0]!
  await runBalsa(
    ['restore', path, '--node', id, '--members', id, '--data', dataDir, ...flags],
    trial.build.cli,
  )
  await restored.startAll()
  await verifyNode(trial, restored.nodes[0]!, PREFIX)
  return seconds
}

async function standbyOfBalsa(trial: Trial): Promise<number> {
  return copyToStandby(trial, trial.cluster.endpoints.join(), await trial.cluster.revision())
}

async function standbyOfEtcd(trial: Trial): Promise<number> {
  await using etcd = await startEtcd({ nodes: 1 })
  await load(trial, PREFIX, etcd)
  await using link = await linkTo(trial, etcd)
  return await copyToStandby(trial, `etcd://${link.address}`, await etcd.revision())
}

async function copyToStandby(trial: Trial, source: string, revision: number): Promise<number> {
  await using standby = await startStandby(trial)
  const seconds = await secondsOf(async () => {
    await run(trial, ['follow', source], standby)
    await untilFollowed(standby, revision)
  })
  await verifyNode(trial, standby.nodes[0]!, PREFIX)
  return seconds
}

async function standbyCatchUp(trial: Trial): Promise<number> {
  const { cluster } = trial
  await using standby = await startStandby(trial)
  await run(trial, ['follow', cluster.endpoints.join(), '--prefix', 'followed/'], standby)
  await untilFollowed(standby, await cluster.revision())
  await standby.stopAll('SIGTERM')
  await load(trial, 'followed/')
  const revision = await cluster.revision()
  const seconds = await secondsOf(async () => untilFollowed(await standby.startAll(), revision))
  await verifyNode(trial, standby.nodes[0]!, 'followed/')
  return seconds
}

function startStandby({ build }: Trial): Promise<BalsaCluster> {
  return startBalsa({ ...build, nodes: 1, flags: ['--cluster-name', 'standby'] })
}

function untilFollowed({ client, nodes }: BalsaCluster, revision: number): Promise<void> {
  return nodes[0]!.until(async () => {
    const { follow } = (await client.status()).nodes[0]!
    assert.ok(follow?.copying === false && follow.revision >= revision, 'the standby is behind')
  }, TIMEOUT_MS)
}

async function replace(trial: Trial): Promise<number> {
  const node = await followerOf(trial.cluster)
  await node.stop('SIGKILL')
  await rm(node.dataDir, { recursive: true })
  const seconds = await secondsOf(() => trial.cluster.rebuild(node))
  await verifyNode(trial, node, PREFIX)
  return seconds
}

async function catchUp(trial: Trial): Promise<number> {
  const { cluster } = trial
  const node = await followerOf(cluster)
  await node.stop('SIGTERM')
  await load(trial, 'missed/')
  const target = await cluster.revision()
  cluster.start(node)
  const caughtUp = async () =>
    (await cluster.client.status()).nodes.find(
      ({ id, revision }) => id === node.id && (revision ?? 0) >= target,
    )
  const seconds = await secondsOf(() => eventually(caughtUp, TIMEOUT_MS))
  await verifyNode(trial, node, 'missed/')
  return seconds
}

async function importKeys(trial: Trial): Promise<number> {
  const path = join(trial.scratch, 'import.jsonl')
  const lines = trial.values.map((value, i) => {
    const record = { key: btoa(keyOf('imported/', i)), value: value.toString('base64'), encoding: 'base64' }
    return `${JSON.stringify(record)}\n`
  })
  await writeFile(path, lines)
  const seconds = await run(trial, ['import', path])
  await verifyNode(trial, await trial.cluster.leader(), 'imported/')
  return seconds
}

async function copy(trial: Trial): Promise<number> {
  const seconds = await run(trial, ['copy', PREFIX, 'copied/'])
  await verifyNode(trial, await trial.cluster.leader(), 'copied/')
  return seconds
}

async function deleteKeys(trial: Trial): Promise<number> {
  const seconds = await run(trial, ['delete', '--prefix', PREFIX, '--batches'])
  assert.equal(await trial.cluster.client.count({ prefix: PREFIX }), 0)
  return seconds
}

/** Reads the node's own state, without the link. */
function verifyNode(trial: Trial, { client }: NodeProcess, prefix: string): Promise<void> {
  const read = async (key: Buffer, rangeEnd: Buffer) =>
    (await client.call<{ kvs: Pair[] }>(ETCD_KV.Range!, { key, rangeEnd, serializable: true })).kvs
  return verify(trial, inPages(trial, prefix, read))
}

async function* inPages(
  { keys, valueBytes }: Trial,
  prefix: string,
  read: (from: Buffer, to: Buffer) => Promise<Pair[]>,
): AsyncIterable<Pair> {
  const size = Math.min(1000, Math.ceil(1e6 / valueBytes))
  for (let i = 0; i < keys; i += size)
    yield* await read(Buffer.from(keyOf(prefix, i)), Buffer.from(keyOf(prefix, i + size)))
}
