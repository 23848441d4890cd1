import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { listenOn } from '../../src/server/ports.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'
import { closeAll, closeLater, testServer } from '../rpc/support.ts'

describe('a node that cannot listen on its address', () => {
  /** Fails with each of these codes in turn, and then listens. */
  function begin(address: string, ...codes: string[]) {
    const clock = new ManualClock()
    const warnings: string[] = []
    const logger = { info: () => {}, warn: (text: string) => void warnings.push(text) }
    const server = {
      listen(_: string, port: number): Promise<number> {
        const code = codes.shift()
        return code === undefined
          ? Promise.resolve(port)
          : Promise.reject(Object.assign(new Error(code), { code }))
      },
    }
    const listening = new Outcome(listenOn(server, address, '--listen', { clock, logger }))
    return { clock, warnings, listening }
  }

  it('waits until the machine has the address and can resolve its name', async () => {
    const { clock, warnings, listening } = begin('db1:7001', 'EAI_AGAIN', 'ENOTFOUND', 'EADDRNOTAVAIL')
    await clock.advance(10_000)
    assert.equal(listening.value, 'db1:7001')
    assert.equal(warnings.length, 1)
    assert.match(
      warnings[0]!,
      /^Cannot listen on db1:7001: EAI_AGAIN\. Waiting for the --listen address to become available/,
    )
  })

  it('gives up after 30 seconds, with an exit code that triggers a restart', async () => {
    const { clock, listening } = begin('db1:7001', ...new Array<string>(1000).fill('EADDRNOTAVAIL'))
    await clock.advance(29_000)
    assert.equal(listening.settled, false)
    await clock.advance(2000)
    assert.equal((listening.error as { exitCode?: number }).exitCode, 3)
  })

  it('does not wait for a port that another process uses', async () => {
    const { clock, listening } = begin('db1:7001', 'EADDRINUSE')
    await clock.advance(0)
    assert.match(String(listening.error), /choose another port with --listen/)
    assert.equal((listening.error as { exitCode?: number }).exitCode, 2)
  })

  it('uses 0.0.0.0 for [::] if the kernel has no IPv6', async () => {
    const { clock, warnings, listening } = begin('[::]:7001', 'EAFNOSUPPORT')
    await clock.advance(0)
    assert.deepEqual([listening.value, warnings], ['0.0.0.0:7001', []])
  })

  it('never replaces a specific IPv6 address with a wildcard', async () => {
    const { clock, listening } = begin('[::1]:7001', 'EAFNOSUPPORT')
    await clock.advance(0)
    assert.match(String(listening.error), /no IPv6: use an IPv4 address for --listen/)
  })
})

describe('a server', () => {
  afterEach(closeAll)

  it('can listen after a failed attempt', async () => {
    const [one, other] = [testServer(), testServer()]
    for (const server of [one, other]) closeLater(() => server.destroy())
    const port = await one.listen('127.0.0.1', 0)
    await assert.rejects(other.listen('127.0.0.1', port), { code: 'EADDRINUSE' })
    assert.notEqual(await other.listen('127.0.0.1', 0), port)
  })
})
