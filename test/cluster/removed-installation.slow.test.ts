import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Client, credentials } from '@grpc/grpc-js'
import { programFiles } from '../../scripts/release/contents.mjs'
import { generateIdentity, recipientOf } from '../../src/backup/age.ts'
import { BalsaClient } from '../../src/index.ts'
import { balsa } from '../cli/support/balsa.ts'
import { Installation, type Node, untilArchived, untilCopied } from '../recorded/installation.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const ROOT = join(import.meta.dirname, '../..')

/** An application that embeds a node, and takes the flags of `serve`. It runs the modules instead of their bundle. */
const APPLICATION = `
  import { pino } from 'pino'
  import { resolveConfig, startNode } from 'balsa/server'
  const flags = {}
  for (let i = 3; i < process.argv.length; i += 2)
    flags[process.argv[i].slice(2).replace(/-(.)/g, (_, letter) => letter.toUpperCase())] = process.argv[i + 1]
  await startNode(resolveConfig({ flags, env: {} }).config, { logger: pino({ level: 'error' }), version: '1', traces: true })`

async function command({ port }: Node, ...args: string[]): Promise<string> {
  const { exitCode, errors, text } = await balsa(
    ...args,
    '--endpoints',
    `127.0.0.1:${port}`,
    '--timeout',
    '30s',
  )
  assert.equal(exitCode, 0, errors)
  return text
}

async function page({ port }: Node, path: string, body?: string): Promise<string> {
  const origin = `http://127.0.0.1:${port}`
  const headers = path.startsWith('/console') ? { origin } : undefined
  const response = await fetch(origin + path, body ? { method: 'POST', body, headers } : {})
  assert.equal(response.status, 200, path)
  return response.text()
}

async function listServices({ port }: Node): Promise<string> {
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure())
  const path = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo'
  const stream = client.makeBidiStreamRequest(path, (hex: string) => Buffer.from(hex, 'hex'), String)
  const responses = await stream.end('3a00').toArray()
  client.close()
  return responses.join()
}

async function logInWithToken({ client, operator }: Node): Promise<void> {
  await using provider = await IdentityProvider.start()
  const claims = [{ name: 'sub', value: 'web' }]
  await client.changeAccessControl({ action: 'addUser', user: 'root', password: 'secret' })
  await client.changeAccessControl({
    action: 'setIssuer',
    issuer: 'ci',
    url: provider.url,
    audience: AUDIENCE,
  })
  await client.changeAccessControl({ action: 'bind', issuer: 'ci', role: 'root', claims })
  await client.changeAccessControl({ action: 'enable' })
  await using external = new BalsaClient({ ...operator, login: { token: await provider.sign() } })
  await external.put('external', 'yes')
}

describe('a node whose installation is deleted', () => {
  for (const program of ['dist/cli/main.js', 'application.js'])
    it(`uses every optional feature for the first time, under ${program}`, async (t) => {
      const installed = temporaryDirectory()
      for (const file of programFiles(ROOT, process.arch)) cpSync(join(ROOT, file), join(installed, file))
      writeFileSync(join(installed, 'application.js'), APPLICATION)
      let traceBatches = 0
      const collector = createServer((_, response) => response.end(() => traceBatches++))
      await once(collector.listen(0, '127.0.0.1'), 'listening')
      t.after(() => collector.close())
      await using build = new Installation(join(installed, program), BalsaClient, {
        OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
        OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
        OTEL_TRACES_SAMPLER: 'always_on',
        OTEL_BSP_SCHEDULE_DELAY: '50',
      })
      const [node, other] = await Promise.all([
        build.start(temporaryDirectory(), 'first'),
        build.start(temporaryDirectory(), 'second'),
      ])
      rmSync(installed, { recursive: true })
      assert.equal(traceBatches, 0)

      await using source = await startLiveNode()
      await using writer = new BalsaClient({ endpoints: [source.clientAddress] })
      await writer.put('copied', 'yes')
      await command(node, 'follow', source.clientAddress)
      await command(other, 'follow', `etcd://${source.clientAddress}`)
      for (const standby of [node, other]) await untilCopied(standby, 'copied', 'yes')
      await command(node, 'follow', '--promote')

      for (const path of ['', '/main.js', '/main.css', '/icon.svg']) await page(node, `/console${path}`)
      await page(node, '/console/api/session', '{}')
      assert.match(await page(node, '/metrics'), /^balsa_/m)
      assert.match(await page(node, '/v3/maintenance/snapshot', '{}'), /"blob"/)
      assert.match(await listServices(node), /balsa\.v1\.Kv.*grpc\.health\.v1\.Health/s)
      await command(node, 'backup', join(temporaryDirectory(), 'backup'))
      const encryption = ['--encrypt-to', (await recipientOf(await generateIdentity()))!]
      await command(node, 'archive', 'start', 's3://bucket/archive', '--archive-lag', '100ms', ...encryption)
      const { revision } = await node.client.put('archived', 'yes')
      await untilArchived({ balsa: (...args) => command(node, ...args) }, revision)
      await logInWithToken(node)
      await until('a batch of traces', () => traceBatches > 0)
    })
})
