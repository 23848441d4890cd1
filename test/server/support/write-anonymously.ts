// Usage: write-anonymously.ts HOST:PORT CA_FILE. Keeps writing through two APIs, until the node says that logins are off.
import { readFileSync } from 'node:fs'
import { Agent, request } from 'node:https'
import { text } from 'node:stream/consumers'
import { BalsaClient } from '../../../src/index.ts'

const [address, ca] = process.argv.slice(2) as [string, string]
const agent = new Agent({ ca: readFileSync(ca), keepAlive: true })
const client = new BalsaClient({ endpoints: [address], tls: { ca } })

function putAsJson(): Promise<string> {
  return new Promise((resolve, reject) => {
    request(`https://${address}/v3/kv/put`, { agent, method: 'POST' }, (response) => resolve(text(response)))
      .on('error', reject)
      .end(JSON.stringify({ key: btoa('json') }))
  })
}

let isOff = false
await Promise.all([
  ...Array.from({ length: 8 }, async () => {
    for (let count = 0; !isOff; count++) {
      isOff ||= (await putAsJson()).includes('which is off')
      if (count === 20) process.stdout.write('writing\n')
    }
  }),
  (async () => {
    while (!isOff) await client.put('library', '').catch(() => {})
  })(),
])
await client.close()
agent.destroy()
