import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { exportJWK, generateKeyPair, type JWK, SignJWT } from 'jose'
import { pino } from 'pino'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { type CallerIdentity, nameOf } from '../../src/kv/access/identity.ts'
import { ExternalTokens } from '../../src/requests/issuers/external-tokens.ts'
import { MIN_INTERVAL_MS, REFRESH_MS } from '../../src/requests/issuers/issuer-keys.ts'
import { findSigner } from '../../src/requests/issuers/verify.ts'
import { IssuerKeysFile } from '../../src/storage/issuer-keys-file.ts'
import { type FetchedKeys, type Issuer, NO_ISSUER } from '../../src/wire/access/issuers.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'

const ISSUER: Issuer = { ...NO_ISSUER, name: 'sso', url: 'urn:sso', audience: 'balsa' }
const ACCEPTED = 'sso#web'

interface Signer {
  readonly key: JWK
  readonly token: string
}

/** Its token has expired by any clock but the test's. */
async function newSigner(kid?: string, alg = 'ES256'): Promise<Signer> {
  const { privateKey, publicKey } = await generateKeyPair(alg)
  const jwt = new SignJWT({ iss: ISSUER.url, aud: ISSUER.audience, sub: 'web', exp: 1e8 })
  const token = await jwt.setProtectedHeader({ alg, kid }).sign(privateKey)
  return { key: { ...(await exportJWK(publicKey)), alg, kid }, token }
}

const setOf = (...signers: Signer[]): string => JSON.stringify({ keys: signers.map(({ key }) => key) })
const resultOf = (identity: CallerIdentity) =>
  typeof identity === 'object' ? identity.refusal.code : nameOf(identity)

class WallClock extends ManualClock {
  timeOfDay(): number {
    return this.now()
  }
}

/** The part of a node that checks tokens, with a scripted issuer, disk and peers. */
class Node {
  readonly clock = new WallClock()
  accessControl = AccessControl.NONE
  response: string | Promise<string> = ''
  peers: FetchedKeys[] = []
  saved: Uint8Array | undefined
  isDiskFull = false
  isCaughtUp = true
  tokens!: ExternalTokens

  static async start(response: string): Promise<Node> {
    const node = new Node()
    node.trust(ISSUER)
    await node.restart(response)
    return node
  }

  trust(...issuers: Issuer[]): void {
    this.accessControl = new AccessControl({ ...AccessControl.NONE.table, issuers })
  }

  async restart(response: Node['response']): Promise<void> {
    const file = await IssuerKeysFile.open({
      readFile: async () => this.saved,
      replaceFile: async (_name, bytes) => {
        if (this.isDiskFull) throw new Error('no space')
        this.saved = bytes
      },
    })
    this.tokens = new ExternalTokens(this, {
      clock: this.clock,
      logger: pino({ enabled: false }),
      file,
      findSigner,
      fetchKeySet: async () => this.response,
      fetchFromPeers: async () => this.peers,
      isCaughtUp: () => this.isCaughtUp,
    })
    await this.refresh(response)
  }

  async refresh(response: Node['response']): Promise<void> {
    this.response = response
    await this.clock.advance(REFRESH_MS)
    this.tokens.tick()
    await this.clock.settle()
  }

  immediate({ token }: Signer): string | undefined {
    const identity = this.tokens.identityOf(`Bearer ${token}`, token)
    return identity instanceof Promise ? 'waiting' : resultOf(identity)
  }

  /** Lets time pass, but never starts a periodic fetch. */
  async login({ token }: Signer): Promise<string | undefined> {
    const outcome = new Outcome(Promise.resolve(this.tokens.identityOf(`Bearer ${token}`, token)))
    await until('the verdict', async () => {
      await this.clock.advance(MIN_INTERVAL_MS)
      return outcome.settled
    })
    assert.ifError(outcome.error)
    return resultOf(outcome.value)
  }
}

const [a, b] = [await newSigner('a'), await newSigner('b')]

describe("a change of an issuer's keys", { concurrency: true }, () => {
  for (const kid of ['same', undefined]) {
    for (const alg of ['ES256', 'EdDSA']) {
      it(`is found by the first token, with the id ${kid} and ${alg}`, async () => {
        const [old, next] = [await newSigner(kid), await newSigner(kid, alg)]
        const node = await Node.start(setOf(old))
        assert.equal(await node.login(old), ACCEPTED)
        node.response = setOf(next)
        assert.equal(await node.login(next), ACCEPTED)
        assert.equal(node.immediate(old), 'UNAUTHENTICATED')
      })
    }
  }

  it('decides known tokens without a wait, whether the keys are fetched or stored', async () => {
    const node = await Node.start(setOf(a, b))
    await Promise.all([node.login(a), node.login(b)])
    await node.refresh(setOf(b))
    assert.deepEqual([node.immediate(a), node.immediate(b)], ['UNAUTHENTICATED', ACCEPTED])
    node.trust({ ...ISSUER, jwks: setOf(a) })
    assert.deepEqual([node.immediate(a), node.immediate(b)], [ACCEPTED, 'UNAUTHENTICATED'])
    node.trust({ ...ISSUER, jwks: setOf(a), audience: 'other' })
    assert.equal(node.immediate(a), 'UNAUTHENTICATED')
  })

  it('is not inferred from a garbled response, but from an empty set', async () => {
    const node = await Node.start(setOf(a))
    for (const garbled of ['', '<html>', 'null', '{}', '{"keys":[null,{}]}', '{"keys":[{"kty":"EC"}]}']) {
      await node.restart(garbled)
      assert.equal(await node.login(a), ACCEPTED, garbled)
      assert.equal(node.tokens.keyRing.findings[0]?.hasKeys, true)
    }
    await node.refresh(setOf())
    assert.equal(node.immediate(a), 'UNAUTHENTICATED')
    assert.equal(node.tokens.keyRing.findings[0]?.hasKeys, false)
    await node.restart('')
    assert.equal(await node.login(a), 'UNAUTHENTICATED')
    await node.refresh(setOf(a))
    assert.deepEqual(node.tokens.keyRing.findings, [])
  })

  it('comes from the peer with the latest set during an outage, which restores no withdrawn key', async () => {
    const node = await Node.start('')
    node.peers = [
      { jwks: setOf(b), fetchedAtMs: 1 },
      { jwks: setOf(a, b), fetchedAtMs: 2 },
    ]
    assert.equal(await node.login(a), ACCEPTED)
    await node.refresh(setOf(a))
    node.peers = [{ jwks: setOf(a, b), fetchedAtMs: 1e12 }]
    await node.refresh('')
    assert.equal(await node.login(b), 'UNAUTHENTICATED')
    await node.restart('')
    assert.equal(await node.login(b), 'UNAUTHENTICATED')
    node.peers.push({ jwks: setOf(), fetchedAtMs: node.clock.now() })
    await node.refresh('')
    assert.equal(await node.login(a), 'UNAUTHENTICATED', "the outdated peer hides no other peer's set")
  })
})

describe('saved keys', { concurrency: true }, () => {
  it('are used while the issuer hangs', async () => {
    const node = await Node.start(setOf(a))
    await node.restart(new Promise(() => {}))
    assert.equal(await node.login(a), ACCEPTED)
  })

  it('are kept while the log that adds their issuer is replayed', async () => {
    const node = await Node.start(setOf(a))
    node.isCaughtUp = false
    node.trust()
    await node.restart('')
    node.trust(ISSUER)
    assert.equal(await node.login(a), ACCEPTED)
  })

  it('are dropped with their issuer or their source', async () => {
    for (const change of [undefined, { jwksUrl: 'urn:keys' }, { ca: 'other' }, { kubernetes: true }]) {
      const node = await Node.start(setOf(a))
      node.trust(...(change ? [{ ...ISSUER, ...change }] : []))
      await node.restart('')
      assert.notEqual(await node.login(a), ACCEPTED)
      assert.match(Buffer.from(node.saved!).toString(), /^{}/)
    }
  })

  it('are ignored if damaged, and written again once the disk has space', async () => {
    const node = await Node.start(setOf(a))
    node.saved = node.saved!.subarray(0, -3)
    await node.restart('')
    assert.equal(await node.login(a), 'UNAVAILABLE')
    node.isDiskFull = true
    await node.refresh(setOf(b))
    assert.equal(await node.login(b), ACCEPTED)
    node.isDiskFull = false
    await node.refresh('')
    await node.restart('')
    assert.equal(await node.login(b), ACCEPTED)
  })
})
