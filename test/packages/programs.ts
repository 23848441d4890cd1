// User programs, kept as text because they import packages that this clone does not have.

/** Follows a line that loads `BalsaClient` and `InvalidArgumentError`. */
export const PROGRAM = `
async function main() {
  const client = new BalsaClient({ endpoints: process.argv.slice(2) })
  await client.put('greeting', 'hello')
  const entry = await client.get('greeting')
  const error = await client.get('').catch((error) => error)
  console.log(\`\${entry.text()}, \${error instanceof InvalidArgumentError && error.code}\`)
  await client.close()
}
main()
`

/** Uses the types of all entry points, some of which are ESM-only. */
export function typedProgram(format: 'mts' | 'cts'): string {
  const others = `
import { startNode, type RunningNode } from 'balsa/server'
import { check, kvModel } from 'balsa/check'
import { ChaosRun } from 'balsa/chaos'
console.log(startNode, check, kvModel, ChaosRun)
export let node: RunningNode`
  return `${format === 'mts' ? others : ''}
import { BalsaClient, type Entry } from 'balsa'
import { BalsaClient as LightClient, TimeoutError } from 'balsa-client'
import { BalsaClient as GrpcJsClient } from 'balsa/grpc-js'
import { BalsaClient as LightGrpcJsClient } from 'balsa-client/grpc-js'
import { startTestCluster } from 'balsa/testing'

export async function main(): Promise<void> {
  const client: BalsaClient = new LightClient({ endpoints: ['127.0.0.1:7001'] })
  const light: LightClient = client
  new GrpcJsClient({ endpoints: [] }) satisfies LightClient
  new LightGrpcJsClient({ endpoints: [] }) satisfies BalsaClient
  await using cluster = await startTestCluster({ nodes: 3 })
  cluster.client() satisfies LightClient

  const { results } = await light.transaction({ then: [{ get: 'a' }, { put: 'b', value: 'c' }, { delete: { prefix: 'd' } }] })
  const found: Entry | undefined = results[0].entry
  console.log(found?.text(), results[1].previous?.text(), results[2].deleted.toFixed())
  const either = await client.transaction({ if: [{ key: 'a', exists: true }], then: [{ get: 'a' }], else: [{ scan: { prefix: 'b' } }] })
  if (either.succeeded) console.log(either.results[0].entry)
  else console.log(either.results[0].entries.length)
  // @ts-expect-error a misspelt option
  await client.transaction({ then: [{ put: 'a', value: 'b', previos: true }] })

  const mirror = await client.mirror({ prefix: 'a' })
  mirror.on('change', ({ entry }) => console.log(entry?.text()))
  for (const [key, entry] of mirror) console.log(key, entry.text())
  for await (const { key } of client.watch({ prefix: 'a' })) console.log(key)
  await using lease = await client.lease({ ttlMs: 10_000 })
  try {
    await client.put('a', 'b', { leaseId: lease.id })
  } catch (error) {
    if (error instanceof TimeoutError) console.log(error.outcomeUnknown)
  }
}
`
}

/** Compiled against the release before operations had their own types. */
export const OLDER_PROGRAM = `
import { BalsaClient, type Entry, type Operation, type TransactionBody, type TransactionResult } from 'balsa'

type Store = Pick<BalsaClient, 'transaction'>
export const wrapper = (client: BalsaClient): Store => ({
  transaction: (body, options) => client.transaction(body, options),
})
export const fake: Store = { transaction: async () => ({ revision: 1, succeeded: true, results: [] }) }

export async function main(client: BalsaClient, operations: Operation[], body: TransactionBody): Promise<void> {
  const move = await client.transaction({
    if: [{ key: 'from', value: '5' }],
    then: [{ put: 'from', value: '4' }, { delete: 'to', previous: true }],
    else: [{ get: 'from' }],
  })
  const kept: TransactionResult = move
  const { entry } = kept.results[0] as { entry?: Entry }
  const second = move.results[1] as { deleted: number }
  for (const result of move.results) if ('entry' in result) console.log(result.entry?.text())
  let any: TransactionResult = await client.transaction({ then: operations })
  any = await client.transaction(body)
  console.log(entry, second, any)
}
`
