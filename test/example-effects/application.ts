// The process around an example: `node application.js NAME MODULE LIBRARY`. It supplies what the example leaves to the
// reader, and prints a line for each thing that happens. Work in progress ends when a byte arrives on standard input.
import { read, readSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { format, promisify } from 'node:util'
import type * as Library from '../../src/index.ts'
import { type Application, DRIVERS, runSnippet } from './drivers.ts'

const [name, module, library] = process.argv.slice(2) as [string, string, string]
const { BalsaClient } = (await import(library)) as typeof Library
const client = new BalsaClient({ endpoints: [process.env.BALSA_ENDPOINTS!] })
const report = (line: string): void => void writeSync(1, `${line}\n`)

const application: Application = {
  client,
  load: <Module>(scope = {}) => {
    Object.assign(globalThis, { client }, scope)
    return import(module) as Promise<Module>
  },
  effect: (...values) => report(`effect ${format(...values).replaceAll(/\s+/g, ' ')}`),
  async work(signal) {
    report('working')
    const { buffer } = await promisify(read)(0, Buffer.alloc(1), 0, 1, null)
    // Timers that became due during a pause run first.
    await sleep(1)
    if (buffer.toString() === '?' && signal?.aborted) throw new Error('stopped early')
    report('effect')
  },
  block() {
    report('blocking')
    readSync(0, Buffer.alloc(1))
  },
  onShutdown(stop) {
    process.once('SIGTERM', () => {
      void stop()
      report('stopping')
    })
  },
}

console.log = application.effect
// Like a server, it stays alive while it waits for an event, but not for long after a test that was killed.
setTimeout(() => process.exit(1), 300_000)
try {
  await (DRIVERS[name] ?? runSnippet)(application)
} catch (error) {
  report(`error ${(error as Error).name}`)
  console.error(error)
  process.exitCode = 1
}
await client.close()
process.exit()
