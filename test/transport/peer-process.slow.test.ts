import assert from 'node:assert/strict'
import { spawn, type ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { grpcLab, type GrpcLab } from '../conformance/transport-grpc-lab.ts'
import { heartbeat } from '../conformance/transport-lab.ts'
import { needs } from '../support/needs.ts'

const SCRIPT = fileURLToPath(new URL('peer-process.ts', import.meta.url))

interface PeerProcess {
  readonly child: ChildProcessByStdio<Writable, Readable, null>
  readonly lines: string[]
}

describe('the gRPC transport between processes', () => {
  let lab: GrpcLab
  const children = new Set<PeerProcess['child']>()

  beforeEach(async () => {
    lab = await grpcLab(['n1', 'n2'])
  })
  afterEach(async () => {
    for (const child of children) child.kill('SIGKILL')
    children.clear()
    await lab.close()
  })

  /** Starts a node as a process and waits until it is listening behind its proxy. */
  async function spawnPeer(id: string, peers: string[], electionMs = 300): Promise<PeerProcess> {
    const child = spawn(process.execPath, [...RUN_TYPESCRIPT, SCRIPT, `${electionMs}`, id, ...peers], {
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    children.add(child)
    const lines: string[] = []
    createInterface(child.stdout).on('line', (line) => lines.push(line))
    const port = (): string | undefined => lines.find((line) => line.startsWith('port '))
    await lab.until('it listens', () => port() !== undefined)
    lab.front(id).target = Number(port()!.slice(5))
    return { child, lines }
  }

  it('reconnects to a process that was killed, and to one that was paused', needs('posix'), async () => {
    const n1 = await lab.start('n1')
    const first = await spawnPeer('n2', ['n1', lab.front('n1').address])
    await lab.until('they are connected', () => n1.heard.isConnected('n2'))
    first.child.kill('SIGKILL')
    await lab.until('it is missed', () => !n1.heard.isConnected('n2'))

    const second = await spawnPeer('n2', ['n1', lab.front('n1').address])
    await lab.until('they are connected again', () => n1.heard.isConnected('n2'))
    second.child.kill('SIGSTOP')
    await lab.until('it is missed again', () => !n1.heard.isConnected('n2'))
    n1.transport.send([heartbeat('n1', 'n2', 1)])
    second.child.kill('SIGCONT')
    await lab.until(
      'it has woken',
      () => n1.heard.isConnected('n2') && second.lines.at(-1) === 'connected n1',
    )
    // Keep retrying: a busy machine may disconnect them again, which loses in-flight messages.
    await lab.until('it answers', () => {
      n1.transport.send([heartbeat('n1', 'n2', 2)])
      return n1.heard.messages.length > 0
    })
    assert.deepEqual(
      n1.heard.messages[0],
      heartbeat('n2', 'n1', 2),
      'what was sent while it was missed is gone',
    )
  })

  it('stays connected if a process is paused for less than the timeout', needs('posix'), async () => {
    const electionMs = 10_000
    const n1 = await lab.start('n1', { electionMs })
    const n2 = await spawnPeer('n2', ['n1', lab.front('n1').address], electionMs)
    await lab.until(
      'they are connected',
      () => n1.heard.isConnected('n2') && n2.lines.includes('connected n1'),
    )
    const events = [...n1.heard.events]
    n2.child.kill('SIGSTOP')
    n1.transport.send([heartbeat('n1', 'n2', 1)])
    // Long enough to miss a keepalive, of which there are ten per timeout.
    await sleep(0.15 * electionMs)
    assert.equal(n1.heard.messages.length, 0, 'it is paused')
    n2.child.kill('SIGCONT')
    await lab.until('it answers', () => n1.heard.messages.length > 0)
    assert.deepEqual(n1.heard.messages, [heartbeat('n2', 'n1', 1)])
    assert.deepEqual(n1.heard.events, events, 'it has not reconnected')
  })

  it('leaves nothing open that would keep a closed process alive', async (t) => {
    const silent = createServer((socket) => socket.on('error', () => {}).resume())
    await once(silent.listen(0, '127.0.0.1'), 'listening')
    t.after(() => void silent.close())
    const n9 = `127.0.0.1:${(silent.address() as AddressInfo).port}`
    const n1 = await lab.start('n1')
    // n2 is connected to n1, is waiting to redial n3, and has had no response from n9 yet.
    const n2 = await spawnPeer('n2', ['n1', lab.front('n1').address, 'n3', '127.0.0.1:1', 'n9', n9])
    await lab.until(
      'they are connected',
      () => n1.heard.isConnected('n2') && n2.lines.includes('connected n1'),
    )
    await lab.until('it waits for n3', () => n2.lines.some((line) => line.startsWith('lost n3')))
    n2.child.stdin.end('end\n')
    const [code] = (await once(n2.child, 'exit', { signal: AbortSignal.timeout(20_000) })) as [number]
    assert.equal(code, 0)
  })
})
