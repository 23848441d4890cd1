import assert from 'node:assert/strict'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { explainToken } from '../../src/client/admin/operator-call.ts'
import { BalsaClient } from '../../src/index.ts'
import { ISSUER_KEYS_FILE } from '../../src/storage/issuer-keys-file.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { allFeatures, peersOf, launchMember } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

it("a node without an issuer's keys gets them from its peers, and leads during the outage", async (t) => {
  await using provider = await IdentityProvider.start()
  const [dir, peers, ids] = [temporaryDirectory(), await peersOf(3), ['n1', 'n2', 'n3']]
  const start = (id: string) => launchMember({ id, dir: join(dir, id), peers, clusterName: 'outage' })
  const fileOf = (id: string): string => join(dir, id, ISSUER_KEYS_FILE)
  const nodes = await Promise.all(ids.map(start))
  t.after(() => Promise.all(nodes.map((node) => node.stop())))
  await allFeatures(nodes)
  const options = { endpoints: [nodes[0]!.clientAddress], timeoutMs: 30_000 }
  await using client = new BalsaClient(options)
  await client.changeAccessControl({
    action: 'setIssuer',
    issuer: 'sso',
    url: provider.url,
    audience: AUDIENCE,
  })
  await until('the saved keys', () => ids.map(fileOf).every(existsSync))

  provider.isDown = true
  await nodes[2]!.stop()
  rmSync(fileOf('n3'))
  nodes[2] = await start('n3')
  await until('the transfer', () =>
    client.transferLeader('n3').then(
      () => true,
      () => false,
    ),
  )
  assert.equal((await explainToken(await provider.sign(), options)).identity, 'sso#web')
})
