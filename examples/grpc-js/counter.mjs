// Adds 1 to a counter for each line of input, exactly once, and prints the sum.
import { createInterface } from 'node:readline'
import { connect, exit } from './cluster.mjs'

const kv = connect('Kv')
const { session } = await kv('OpenSession', {})
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
for (let sequence = 1; !(await lines.next()).done; sequence++) {
  // Every attempt has the same header, by which the cluster recognizes a duplicate.
  const header = { session, sequence, firstUnacked: sequence }
  const { counter } = await kv('Increment', { key: Buffer.from('examples/counter'), amount: 1, header })
  console.log(counter)
}
await kv('CloseSession', { session })
exit()
