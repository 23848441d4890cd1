import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { chmodSync, writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import type { RunningNode } from '../../src/server/node.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const SCRIPT = fileURLToPath(new URL('../../docker/ready.sh', import.meta.url))

const TLS = fileURLToPath(new URL('../support/tls', import.meta.url))

describe("the image's health check", needs('linux', program('bash')), () => {
  let node: RunningNode
  let folder = ''
  before(async () => {
    folder = temporaryDirectory()
    // A stand-in for the program, which prints its arguments.
    writeFileSync(join(folder, 'balsa'), '#!/bin/sh\necho "$*"\nexit 3\n')
    chmodSync(join(folder, 'balsa'), 0o755)
    node = await startLiveNode({ healthListen: '127.0.0.1:0', drainMs: '600000' })
  })
  after(() => {
    void node.stop()
    return node.stop() // the second time, it does not drain
  })

  function check(address: string, env = {}): Promise<[code: number, said: string]> {
    const options = { env: { PATH: `${folder}:${process.env.PATH}`, ...env } }
    return new Promise((resolve) => {
      const child = execFile(SCRIPT, [address], options, (_, said) => resolve([child.exitCode!, said]))
    })
  }

  it('does not start Node.js while the node is ready, even if the client port has TLS', async () => {
    await until('it to be ready', async () => (await check(node.clientAddress))[0] === 0)
    assert.deepEqual(await check(node.clientAddress), [0, ''])
    assert.deepEqual(await check('127.0.0.1:1', { BALSA_HEALTH_LISTEN: node.healthAddress }), [0, ''])
  })

  it('reports the problem if the node is not ready or does not respond', async () => {
    const [refused, why] = await check('127.0.0.1:1')
    assert.equal(refused, 1)
    assert.match(why, /refused/)
    void node.stop()
    const [code, said] = await check(node.clientAddress)
    assert.equal(code, 1)
    assert.match(said, /^\[-\]node failed: stopping\r?\n\[\+\]leader ok/)
  })

  it('falls back to the program if the port has TLS', async () => {
    const [tlsCert, tlsKey] = ['cert.pem', 'key.pem'].map((name) => join(TLS, name))
    await using secure = await startLiveNode({ tlsCert: tlsCert!, tlsKey: tlsKey! })
    const asked = `health --endpoints ${secure.clientAddress} --timeout 2s\n`
    assert.deepEqual(await check(secure.clientAddress), [3, asked])
  })

  it('accepts an IPv6 address', async () => {
    assert.match((await check('[::1]:1'))[1], /::1.*(?:refused|unreachable|Cannot assign)/)
  })

  it('falls back to the program if the port speaks another protocol', async () => {
    const server = createServer((socket) => socket.on('error', () => {}).end('\x15\x03\x03\0\x02\x02\x46'))
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
    assert.deepEqual(await check(address), [3, `health --endpoints ${address} --timeout 2s\n`])
    server.close()
  })
})
