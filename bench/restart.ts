import { Command } from 'commander'
import { DialedConnection } from '../src/rpc/dialed-connection.ts'
import { startBalsa } from './clusters/balsa.ts'
import type { Cluster } from './clusters/cluster.ts'
import { startEtcd } from './clusters/etcd.ts'
import { wholeNumber } from './option-parsers.ts'
import { threadTimesOf } from './processes.ts'
import { percentileOf } from './statistics.ts'
import { put } from './watch-clients.ts'

const STARTS = 5
const PUTS_PER_REPORT = 100_000
const [KEY, VALUE] = [Buffer.from('node/1'), Buffer.from('alive')]

const { puts, etcd } = new Command('npm run bench -- restart')
  .description(
    'Measure the start of a node that has received small puts one at a time. Set TMPDIR to a tmpfs, or they take hours.',
  )
  .option('--puts <n>', 'number of puts', wholeNumber, 919_000)
  .option('--etcd', 'also measure etcd (set ETCD to choose the binary)')
  .parse()
  .opts<{ puts: number; etcd?: boolean }>()

async function fill({ kv, name, nodes }: Cluster): Promise<void> {
  const connection = new DialedConnection(nodes[0]!.address, { windowBytes: 2 ** 20 })
  for (let count = 1; count <= puts; count++) {
    await put(connection, kv.put.path, KEY, VALUE)
    if (count % PUTS_PER_REPORT === 0) console.error(`${name}: ${count} of ${puts} puts`)
  }
  connection.close()
}

/** Returns the CPU time of all threads from a crash until the node serves a read, in seconds. */
async function restart(system: Cluster): Promise<number> {
  const node = system.nodes[0]!
  await node.stop('SIGKILL')
  system.start(node)
  await node.serving(600_000)
  return threadTimesOf(node.pid).allUs / 1e6
}

await using balsa = await startBalsa({ nodes: 1, flags: ['--min-free-bytes', '0'] })
await using other = etcd ? await startEtcd({ nodes: 1, basePort: 22_001 }) : undefined
const systems: Cluster[] = other === undefined ? [balsa] : [balsa, other]
await Promise.all(systems.map(fill))
const seconds = systems.map(() => new Float64Array(STARTS))
// In turns, so that other load on the machine affects both alike.
for (let round = 0; round < STARTS; round++)
  for (const [i, system] of systems.entries()) seconds[i]![round] = await restart(system)
for (const [i, { name }] of systems.entries())
  console.log(
    `${name}: ${percentileOf(seconds[i]!.sort(), 50).toFixed(2)} s of CPU time, median of ${STARTS} starts`,
  )
