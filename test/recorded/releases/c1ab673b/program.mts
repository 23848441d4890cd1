import assert from 'node:assert/strict'
import { generateKeyPairSync, sign } from 'node:crypto'
import {
  type AnyTransactionBody,
  BalsaClient,
  type BatchProgress,
  type IssuerChange,
  type IssuerInfo,
  LockedError,
  type OnceResult,
  type RenewingLogin,
  type UpdateMany,
} from 'balsa'
import type { Watch } from 'balsa'

const endpoints = [process.argv[2]!]
const client = new BalsaClient({ endpoints, timeoutMs: 30_000 })

// Counters
const small: number = await client.increment('visits')
const large: bigint = await client.increment('visits', 2n ** 60n)
assert.deepEqual([small, large], [1, 2n ** 60n + 1n])
const body: AnyTransactionBody = { then: [{ increment: 'stock', by: -2 }] }
await client.transaction(body)
assert.equal((await client.get('stock'))?.text(), '-2')

// Updates of one key and of several
assert.equal((await client.update('p/a', () => 'one')).value, 'one')
const move: UpdateMany = ([from]) => [null, from!.value]
await client.updateMany(['p/a', 'p/b'], move)
assert.deepEqual(await client.keyTexts({ prefix: 'p/' }).toArray(), ['p/b'])

// Deletes in batches
await client.putMany({ 'p/c': '', 'p/d': '' })
const steps: BatchProgress[] = []
const { deleted } = await client.deleteInBatches(
  { prefix: 'p/' },
  { batchSize: 2, onProgress: (step) => steps.push(step) },
)
assert.deepEqual([deleted, steps.length], [3, 2])

// Jobs and semaphores
const first: OnceResult<number> = await client.runOnce('invoices', () => 7, { rememberMs: 600_000 })
assert.deepEqual([first.ran, first.result], [true, 7])
assert.equal((await client.runOnce('invoices', () => assert.fail('ran again'))).ran, false)
const permits = [await client.lock('pool', { permits: 2 }), await client.lock('pool', { permits: 2 })]
await assert.rejects(client.lock('pool', { permits: 2, waitMs: 0 }), LockedError)
for (const permit of permits) await permit.release()

// The leaders of an election
await client.elect('scheduler', { value: 'me' })
for await (const leader of client.watchLeader('scheduler')) {
  assert.equal(leader?.text(), 'me')
  break
}

// External identities
const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 })
const [url, jwks] = ['https://issuer.invalid', JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] })]
const changes: IssuerChange[] = [
  { action: 'setIssuer', issuer: 'ci', url, audience: 'balsa', jwks },
  { action: 'bind', issuer: 'ci', role: 'root', claims: [{ name: 'sub', value: 'ops/', isPrefix: true }] },
]
await client.changeAccessControl({ action: 'addUser', user: 'root', password: 'secret' })
for (const change of changes) await client.changeAccessControl(change)
await client.changeAccessControl({ action: 'enable' })
const signed = [{ alg: 'RS256' }, { iss: url, aud: 'balsa', sub: 'ops/deploy', exp: Date.now() / 1000 + 600 }]
  .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
  .join('.')
const login: RenewingLogin = {
  getToken: () => `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`,
}
const external = new BalsaClient({ endpoints, login, timeoutMs: 30_000 })
const issuers: readonly IssuerInfo[] | undefined = (await external.accessControl()).issuers
assert.equal(issuers?.[0]?.bindings[0]?.role, 'root')

await Promise.all([client.close(), external.close()])

export async function* textsOf(watch: Watch): AsyncGenerator<string> {
  for await (const { type, entry } of watch) if (type === 'put') yield entry.text()
  for await (const [first] of watch.byRevision()) if (first?.type === 'put') yield first.entry.text()
}
