import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { FaultsError, LocalTarget } from '../../src/tools/chaos/index.ts'
import type { StatusResponse } from '../../src/wire/admin/cluster.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** A fake relay that records requests and responds slowly enough for the next request to overlap. */
async function relay(): Promise<{ control: string; told: unknown[] } & AsyncDisposable> {
  const told: unknown[] = []
  const server = createServer((request, response) => {
    let body = ''
    request.on('data', (chunk: Buffer) => (body += chunk.toString()))
    request.on('end', () => {
      told.push(JSON.parse(body))
      setImmediate(() => response.end())
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  return {
    control: `127.0.0.1:${port}`,
    told,
    [Symbol.asyncDispose]: () => new Promise((resolve) => server.close(() => resolve())),
  }
}

const IDS = ['n1', 'n2', 'n3']

/**
 * A fake cluster in which this process stands in for every node, and is left untouched. Each node's address is its
 * ID.
 */
async function cluster(control?: string, pid = process.pid): Promise<string> {
  const dir = temporaryDirectory()
  const nodes = IDS.map((id) => {
    return { id, pid, clientAddress: id, dataDir: join(dir, id), restartCommand: 'true' }
  })
  await writeFile(join(dir, 'cluster.json'), JSON.stringify({ control, nodes }))
  return dir
}

/** The status response of a node with the expected identity. */
const status = (address: string) => Promise.resolve({ id: address, pid: process.pid } as StatusResponse)

describe('local cluster processes as a target', needs('posix'), () => {
  it('keeps every link fault when several are requested concurrently', async () => {
    await using fake = await relay()
    const dir = await cluster(fake.control)
    const target = await LocalTarget.open(dir, status)
    const slowness = { delayMs: 20, lossRate: 0 }
    await Promise.all([target.cut('n1', 'n2'), target.cut('n2', 'n1'), target.slow('n3', slowness)])
    const both = [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ]
    assert.deepEqual(fake.told.at(-1), { cuts: both, slow: { n3: slowness } })
    await target.heal()
    assert.deepEqual(fake.told.at(-1), { cuts: [], slow: {} })
  })

  it('finds a node that restarted after the file was written, and does not start a duplicate', async () => {
    const ended = spawn('true')
    await once(ended, 'exit')
    const dir = await cluster(undefined, ended.pid)
    const answer = (address: string) =>
      Promise.resolve({
        id: address,
        pid: process.pid,
        dataDir: join(dir, address),
      } as StatusResponse)
    await using target = await LocalTarget.open(dir, answer)
    await target.start('n1')
    assert.deepEqual(await readdir(dir), ['cluster.json'], 'there is no log of another process')
  })

  it('leaves a process alone if it is not the expected node, since its PID may have been reused', async () => {
    const dir = await cluster()
    const other = (address: string) =>
      Promise.resolve({ id: address, pid: process.pid + 1 } as StatusResponse)
    const silent = () => Promise.reject(new Error('nobody listens'))
    for (const answer of [other, silent, () => status('n2')]) {
      await assert.rejects(
        LocalTarget.open(dir, answer),
        (error) => error instanceof FaultsError && /does not respond as n\d/.test(error.message),
      )
    }
  })
})
