// Runs in a pod: writes numbered keys and holds a lock, with the library's default timeouts and no retries of its own.
// The campaign reads its findings over HTTP. The old release's library runs it too.
import { createServer } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import { BalsaClient, type ClientOptions } from 'balsa'

/** What happened since the previous report. */
export interface Report {
  readonly writes: number
  /** The revision of the last acknowledged write, even if it was before that report. */
  readonly revision: number
  readonly slowestMs: number
  readonly failures: readonly string[]
}

export interface Audit {
  readonly revision: number
  /** Acknowledged writes that are missing or have the wrong value. */
  readonly lost: readonly { readonly key: string; readonly revision: number }[]
  readonly holdsLock: boolean
}

const client = new BalsaClient(JSON.parse(process.env['CLIENT_OPTIONS']!) as ClientOptions)
const acknowledged: { key: string; value: string; revision: number }[] = []
let report = { writes: 0, slowestMs: 0, failures: [] as string[] }

function fail(what: string, error: unknown): void {
  const failure = `${new Date().toISOString()} ${what}: ${String(error)}`
  console.log(failure)
  report.failures.push(failure)
}

async function timed<T>(call: Promise<T>): Promise<T> {
  const start = performance.now()
  const result = await call
  report.slowestMs = Math.max(report.slowestMs, Math.round(performance.now() - start))
  return result
}

async function audit(): Promise<Audit> {
  const expected = [...acknowledged]
  const stored = new Map<string, string>()
  for await (const entry of client.scan({ prefix: 'numbers/' })) stored.set(entry.keyText, entry.text())
  const { succeeded, revision } = await client.transaction({
    if: [{ key: lock.key, createRevision: lock.token }],
    then: [{ put: 'fenced', value: `${lock.token}` }],
  })
  const lost = expected.filter(({ key, value }) => stored.get(key) !== value)
  return { revision, lost, holdsLock: succeeded && !lock.signal.aborted }
}

function takeReport(): Report {
  const finished = { ...report, revision: acknowledged.at(-1)?.revision ?? 0 }
  report = { writes: 0, slowestMs: 0, failures: [] }
  return finished
}

client.on('leader', ({ id, term }) => console.log(`${new Date().toISOString()} ${id} leads in term ${term}`))
const lock = await client.lock('campaign')
lock.signal.addEventListener('abort', () => fail('lock', lock.signal.reason))

createServer((request, response) => {
  Promise.resolve(request.url === '/audit' ? audit() : takeReport()).then(
    (result) => response.end(JSON.stringify(result)),
    (error) => response.writeHead(500).end(String(error)),
  )
}).listen(8080)

for (let number = 0; ; number++) {
  const [key, value] = [`numbers/${number}`, `${lock.token}:${number}`]
  try {
    const { revision } = await timed(client.put(key, value))
    acknowledged.push({ key, value, revision })
    report.writes++
    const found = (await timed(client.get(key)))?.text()
    if (found !== value) fail(key, `read ${found} after writing ${value}`)
  } catch (error) {
    fail(key, error)
  }
  await setTimeout(50)
}
