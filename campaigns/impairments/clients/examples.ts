import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, connect } from 'node:net'
import { dirname } from 'node:path'
import { pipeline } from 'node:stream'
import { createServer } from 'node:tls'
import { Authority, writeFiles } from '../../../test/support/tls/authority.ts'
import { type Example, EXAMPLES } from '../../languages/examples.ts'
import { Program, type Variables } from '../../languages/program.ts'
import type { Via } from '../entrances.ts'
import type { Probes } from '../probes.ts'
import { LONG_LEASE, nice, type Scene } from '../scene.ts'

const HOST = '127.0.0.1'

export function exampleOf(client: string): Example | undefined {
  return EXAMPLES.find(({ name }) => name.toLowerCase() === client)
}

/** One program counts, one holds a job throughout, and one waits for a job. They exit with 1 if they lose a lease. */
export async function startExample(scene: Scene, via: Via, probes: Probes, client: string): Promise<void> {
  const example = exampleOf(client)!
  const env = await terminateTls(scene, via, client)
  const start = (program: 'counter' | 'job', ...args: string[]): Program =>
    new Program(nice([...example.command(program), ...args]), example.dir, env, scene.signal)

  const counter = start('counter')
  await probes.repeat('counter', () => {
    counter.pressEnter()
    return counter.line(counter.lines.length)
  })

  const awaited = `examples/awaited/${client}`
  const blocker = await scene.control.lock(awaited, LONG_LEASE)
  const holder = start('job', `examples/held/${client}`)
  const waiter = start('job', awaited)
  for (const [name, program] of Object.entries({ holder, waiter })) {
    // The first Enter releases the lock that all of them take before their job.
    program.pressEnter()
    probes.once('late', `the ${name} finishes its job`, () => {
      program.pressEnter()
      return program.exits()
    })
  }
  await holder.line(1)
  await scene.queued(awaited)
  probes.once('impaired', 'StartJob', () => Promise.all([blocker.release(), waiter.line(1)]))
}

/**
 * The examples require TLS, but at the nodes, the handshakes of all other clients would take too much CPU time. The
 * bytes pass unchanged, so pings still go all the way.
 */
async function terminateTls(scene: Scene, via: Via, name: string): Promise<Variables> {
  const authority = await Authority.create()
  const files = await writeFiles(
    dirname(scene.victim.dataDir),
    name,
    await authority.issue('node'),
    authority.ca,
  )
  const options = {
    cert: readFileSync(files.cert),
    key: readFileSync(files.key),
    ALPNProtocols: ['h2'],
    noDelay: true,
  }
  const endpoints = []
  for (const endpoint of scene.endpoints(via, 'steered')) {
    const target = { host: HOST, port: Number(endpoint.split(':')[1]), noDelay: true }
    const server = createServer(options, (socket) => void pipeline(socket, connect(target), socket, () => {}))
    await once(server.listen(0, HOST), 'listening')
    endpoints.push(`${HOST}:${(server.address() as AddressInfo).port}`)
  }
  return { BALSA_ENDPOINTS: endpoints.join(), BALSA_CLIENT_TLS_CA: files.ca, BALSA_TOKEN: 'unused' }
}
