// Only measures. `npm run campaign -- compat kube-faults` runs the same faults on Balsa, and checks the results.
import { join } from 'node:path'
import { Command } from 'commander'
import { startBalsa } from '../../bench/clusters/balsa.ts'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { clusterOptions, FAULTS, FULL, observe, QUICK } from './apiserver/faults.ts'
import type { Observations } from './apiserver/load.ts'
import { summaryOf, tableOf } from './apiserver/report.ts'
import { apiServerProgram } from './apiserver/server.ts'
import { etcdPrograms } from './go.ts'

const { json, quick } = new Command('kubernetes-faults')
  .description(
    'Compares what the clients of kube-apiserver see during faults of Balsa and of etcd. Needs strace.',
  )
  .option('--json', 'print the table as {"markdown": ...}')
  .option('--quick', 'run fewer and shorter faults')
  .parse()
  .opts<{ json?: boolean; quick?: boolean }>()

// Exit explicitly so that child processes and temporary files are cleaned up.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const apiServer = await apiServerProgram()
const etcd = join(etcdPrograms(), 'etcd')
const runs = new Map<string, Observations>()
for (const fault of FAULTS) {
  for (const store of ['Balsa', 'etcd']) {
    const name = `${store}, ${fault}`
    console.error(name)
    const options = clusterOptions()
    await using cluster = await (store === 'etcd'
      ? startEtcd({ ...options, program: etcd })
      : startBalsa(options))
    const seen = await observe(apiServer, cluster, fault, quick ? QUICK : FULL)
    console.error(summaryOf(seen))
    runs.set(name, seen)
  }
}
const markdown = tableOf(runs)
console.log(json ? JSON.stringify({ markdown }) : markdown)
