import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { after, before, describe, it, mock, type TestContext } from 'node:test'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import { BalsaClient, UnauthenticatedError } from '../../src/index.ts'
import { parseToken } from '../../src/wire/access/token.ts'
import { decodeClientFrame, decodeServerFrame, type ServerFrame } from '../../src/wire/exchange/frames.ts'
import { balsa } from '../cli/support/balsa.ts'
import { jobsUnder } from '../support/jobs-under.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { ISSUER_PORT, ROOT } from './installation.ts'
import type { Samples } from './record-samples.ts'
import { recorded, RECORDED_RELEASES, unpackDirectory } from './recording.ts'
import { DAY_MS } from '../../src/common/units.ts'

/** Earlier releases have no signed tokens, job details or undo files. */
const RELEASES = RECORDED_RELEASES.slice(RECORDED_RELEASES.indexOf('af3f5300'))

/** Starts a node on a recorded directory, and waits until it leads. */
async function start(t: TestContext, release: string, name: string, login?: typeof ROOT) {
  const data = temporaryDirectory()
  unpackDirectory(release, data, name)
  const node = await startLiveNode({ data, clusterName: 'recorded', minFreeBytes: '0' })
  const address = node.clientAddress
  const client = new BalsaClient({ endpoints: [address], login, timeoutMs: 20_000 })
  t.after(() => client.close().finally(() => node.stop()))
  await client.get('greeting')
  return { address, client }
}

async function greetingFor(token: string, address: string): Promise<string | undefined> {
  await using client = new BalsaClient({ endpoints: [address], login: { token } })
  return (await client.get('greeting'))?.text()
}

function responseTo(id: number, frames: readonly ServerFrame[]) {
  return frames.flatMap(({ responses }) => responses).find((response) => response.id === id)?.body
}

const unavailableIssuer = createServer((_request, response) => response.writeHead(503).end())
// The same test may be running in another clone.
before(() =>
  until(`port ${ISSUER_PORT} to be free`, () =>
    once(unavailableIssuer.listen(ISSUER_PORT, '127.0.0.1'), 'listening').then(Boolean, () => false),
  ),
)
after(() => unavailableIssuer.close().closeAllConnections())

for (const release of RELEASES) {
  describe(`the samples of release ${release}`, () => {
    const { recordedAtMs, tokens, jobs, undo, frames } = JSON.parse(
      recorded(release, 'samples.json').toString(),
    ) as Samples

    // Tokens expire by the wall clock.
    before(() => void mock.method(Date, 'now', () => recordedAtMs + Math.round(performance.now())))
    after(() => mock.restoreAll())

    it('accepts its signed tokens until they are revoked', async (t) => {
      const { address, client } = await start(t, release, 'tokens', ROOT)
      for (const token of [tokens.signed, tokens.derived])
        assert.equal(await greetingFor(token, address), 'hello')
      await assert.rejects(greetingFor(tokens.revoked, address), UnauthenticatedError)
      await client.revokeToken(tokens.signed)
      await assert.rejects(greetingFor(tokens.derived, address), UnauthenticatedError)
    })

    it('keeps signing with its token-key', async (t) => {
      const { address, client } = await start(t, release, 'tokens', ROOT)
      const { token } = await client.issueToken()
      assert.deepEqual(parseToken(token)?.keys, [tokens.keyId])
      assert.equal(await greetingFor(token, address), 'hello')
    })

    it('verifies a token with its issuer-keys, while the issuer is down', async (t) => {
      const { address } = await start(t, release, 'tokens', ROOT)
      assert.equal(await greetingFor(tokens.external, address), 'hello')
    })

    it('lists its jobs with the same details, and runs only the failed one again', async (t) => {
      const { client } = await start(t, release, 'jobs')
      assert.deepEqual(
        jobs.map(({ state }) => state),
        ['failed', 'done', 'done', 'running'],
      )
      assert.deepEqual(JSON.parse(JSON.stringify(await jobsUnder(client, 'jobs/'))), jobs)
      for (const { id, state } of jobs.slice(0, -1))
        assert.equal((await client.runOnce(id, () => {}, { rememberMs: DAY_MS })).ran, state === 'failed', id)
      const { attempt } = (await jobsUnder(client, 'jobs/failed'))[0]!
      assert.deepEqual([attempt?.attempts, attempt?.lastFailure?.message], [2, 'the database is down'])
    })

    for (const isOutdated of [false, true]) {
      it(isOutdated ? 'refuses its undo file after another change' : 'imports its undo file', async (t) => {
        const { address, client } = await start(t, release, 'undo')
        const file = join(temporaryDirectory(), 'undo.jsonl')
        writeFileSync(file, undo)
        if (isOutdated) await client.put('changed', 'again')
        const { exitCode, errors } = await balsa('import', file, '--endpoints', address)
        assert.equal(exitCode, isOutdated ? 1 : 0, errors)
        const entries = await client.getMany(['binary', 'changed', 'created', 'deleted'])
        assert.deepEqual(
          entries.map((entry) => entry && Buffer.from(entry.value).toString('latin1')),
          isOutdated ? ['after', 'again', 'after', undefined] : ['\xff\0', 'before', undefined, 'before'],
        )
      })
    }

    it("responds to its client's stream as its node did", async (t) => {
      const { address } = await start(t, release, 'stream')
      const sentBy = (sender: string) =>
        frames.filter(([from]) => from === sender).map(([, hex]) => Buffer.from(hex, 'hex'))
      const expected = sentBy('node').map((bytes) => decodeServerFrame(bytes))
      const actual: ServerFrame[] = []
      let evidence = ''
      const stream = grpcConnector().connect(address, {
        message: (bytes) => actual.push(decodeServerFrame(Buffer.from(bytes))),
        closed: (status) => (evidence = `: the stream ended with ${status?.details}`),
      })
      let count = 0
      for (const frame of sentBy('client')) {
        stream.send(frame)
        for (const { id, body } of decodeClientFrame(frame).requests) {
          const response = await until(`response ${id}`, () => responseTo(id, actual), {
            evidence: () => evidence,
          })
          // The new session has another id. The later frames use the recorded one.
          if (body.type === 'openSession') assert.equal(response.type, 'result')
          else assert.deepEqual(response, responseTo(id, expected))
          count++
        }
      }
      stream.abort()
      assert.equal(count, expected.flatMap(({ responses }) => responses).length)
      for (const field of ['protocol', 'clusterId', 'nodeId'] as const)
        assert.deepEqual(actual[0]!.hello![field], expected[0]!.hello![field])
    })
  })
}
