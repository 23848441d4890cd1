// etcd's own tests start this in place of etcd, with etcd's flags. It runs a Balsa node.
import { parseArgs } from 'node:util'

const { values } = parseArgs({ strict: false })

if (values.version) {
  console.log('etcd Version: 3.7.4')
  process.exit()
}

/** @param {string} flag */
const text = (flag) => String(values[flag])
/** @param {string} urls only the first is used */
const addressOf = (urls) => `127.0.0.1:${new URL(/** @type {string} */ (urls.split(',')[0])).port}`
/** Ids are stable across restarts. @param {string} urls */
const idOf = (urls) => `n${addressOf(urls).split(':')[1]}`

const client = addressOf(text('listen-client-urls'))
const members = text('initial-cluster')
  .split(',')
  .map((member) => member.slice(member.indexOf('=') + 1))
const flags = {
  '--id': idOf(text('initial-advertise-peer-urls')),
  '--data': text('data-dir'),
  '--listen': client,
  '--peer-listen': addressOf(text('listen-peer-urls')),
  '--peers': members.map((url) => `${idOf(url)}=${addressOf(url)}`).join(','),
  // A test has only ten seconds to start three nodes.
}
process.argv.splice(2, Infinity, 'serve', ...Object.entries(flags).flat())
void reportWhenReady()
// Run in this process, because the tests send signals to it.
await import(new URL('../../dist/cli/main.js', import.meta.url).href)

/** The tests wait for this line, which etcd prints once it has a leader. */
async function reportWhenReady() {
  for (;;) {
    const body = JSON.stringify({ key: btoa('ready') })
    const signal = AbortSignal.timeout(1000)
    const isReady = await fetch(`http://${client}/v3/kv/range`, { method: 'POST', body, signal }).then(
      ({ ok }) => ok,
      () => false,
    )
    if (isReady) break
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
  console.log('{"msg":"ready to serve client requests"}')
}
