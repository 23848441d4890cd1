import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { CLI } from '../../support/cluster.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn, realWorld } from '../support/balsa.ts'

/** Signals that it has started, and is slow to exit. */
const WORKER = `
trap 'sleep 0.1; echo worker >>log; exit' TERM
echo $$ >ready
while :; do sleep 0.01; done
`

describe('balsa lock and balsa elect', needs('posix'), () => {
  let dir: string
  let cluster: LiveCluster
  let to: string[]

  before(async () => {
    dir = temporaryDirectory()
    cluster = await LiveCluster.start(dir, 1, 'locks')
    to = ['--endpoints', cluster.addresses.join()]
    await writeFile(join(dir, 'worker'), WORKER)
    // Reading a FIFO blocks until there is a writer, and vice versa.
    execFileSync('mkfifo', [join(dir, 'ready'), join(dir, 'go')])
  })
  after(async () => {
    await cluster[Symbol.asyncDispose]()
  })

  const inShell = (script: string): string[] => ['--', 'sh', '-c', `cd '${dir}'; ${script}`]
  const ready = async (): Promise<number> => Number(await readFile(join(dir, 'ready'), 'utf8'))

  /** What was written to the log since the last call. */
  async function logged(): Promise<string> {
    const text = await readFile(join(dir, 'log'), 'utf8')
    await rm(join(dir, 'log'))
    return text
  }

  it('do not pass on the path of the executable, since the command may run another installation', async () => {
    const args = [CLI, 'lock', 'job', ...to, ...inShell('echo "[$BALSA_EXECUTABLE]"')]
    const env = { ...process.env, BALSA_EXECUTABLE: '/opt/balsa' }
    assert.equal((await promisify(execFile)(process.execPath, args, { env })).stdout, '[]\n')
  })

  it('pass on the NODE_OPTIONS that a launcher has hidden', async () => {
    const args = [CLI, 'lock', 'job', ...to, ...inShell('echo "$NODE_OPTIONS[$BALSA_SAVED_NODE_OPTIONS]"')]
    const env = { ...process.env, BALSA_SAVED_NODE_OPTIONS: '-r  "a b"' }
    assert.equal((await promisify(execFile)(process.execPath, args, { env })).stdout, '-r  "a b"[]\n')
  })

  it("run commands one at a time while holding the lock, and exit with the command's code", async () => {
    const command = inShell('echo "begin $BALSA_LOCK_TOKEN" >>log; sleep 0.1; echo end >>log; exit 7')
    const runs = await Promise.all(
      ['lock', 'lock', 'elect'].map((name) => balsa(name, 'job', ...to, ...command)),
    )
    assert.deepEqual(
      runs.map(({ exitCode }) => exitCode),
      [7, 7, 7],
    )
    assert.match(await logged(), /^(begin \d+\nend\n){3}$/)
    assert.equal(await cluster.client.count({ prefix: 'job/' }), 0)
    const missing = await balsa('lock', 'job', ...to, '--', 'no-such-program')
    assert.equal(missing.exitCode, 2)
    assert.match(missing.errors, /no-such-program/)
  })

  const cases = [
    { command: 'lock', signal: 'SIGTERM', script: 'sh worker; echo done' },
    { command: 'elect', signal: 'SIGHUP', script: 'sh worker & wait' },
    // The worker's parent has exited. Only Linux can trace where it came from.
    { command: 'lock', signal: 'SIGINT', script: '(sh worker &); sleep 60', on: 'linux' as const },
  ]
  for (const { command, signal, script, on } of cases) {
    it(
      `terminate all child processes on ${signal}, before the next holder starts`,
      needs(on ?? 'posix'),
      async () => {
        const world = realWorld()
        const first = balsaIn(world, command, 'job', ...to, ...inShell(script))
        await ready()
        const second = balsa('lock', 'job', ...to, ...inShell('echo second >>log'))
        world.signals.emit(signal)
        assert.ok((await first).exitCode > 128)
        await second
        assert.equal(await logged(), 'worker\nsecond\n')
        assert.deepEqual(world.signals.eventNames(), [])
      },
    )
  }

  it('terminate processes left behind by a killed command', needs('linux'), async () => {
    const running = balsa('lock', 'job', ...to, ...inShell('sh worker & read go <go; kill -KILL $$'))
    await ready()
    await writeFile(join(dir, 'go'), '\n')
    assert.equal((await running).exitCode, 128 + 9)
    assert.equal(await logged(), 'worker\n')
  })

  it('leave child processes running if the command exits on its own', async () => {
    const running = balsa('lock', 'job', ...to, ...inShell('sh worker & exit 4'))
    const worker = await ready()
    assert.equal((await running).exitCode, 4)
    process.kill(worker, 'SIGKILL')
  })

  it('leave Ctrl-C to a command that reads from the terminal', async () => {
    const world = realWorld({ stdin: Object.assign(Readable.from([]), { isTTY: true }) })
    const running = balsaIn(
      world,
      'lock',
      'job',
      ...to,
      ...inShell('echo >ready; read answer <go; exit $answer'),
    )
    await ready()
    world.signals.emit('SIGINT')
    await writeFile(join(dir, 'go'), '5\n')
    assert.equal((await running).exitCode, 5)
  })

  it('kill everything immediately if the lock is lost', async () => {
    const script = `trap '' TERM; sh -c 'echo >&3; while :; do sleep 0.01; done' 3>ready; :`
    const running = balsa('lock', 'job', ...to, ...inShell(script))
    const held = createReadStream(join(dir, 'ready'))
    const worker = once(held, 'end')
    await once(held, 'data')
    await cluster.client.deleteRange({ prefix: 'job/' })
    const { exitCode, errors } = await running
    assert.equal(exitCode, 3)
    assert.match(errors, /lost the lock or leadership/)
    // The pipe closes when its last writer is gone.
    await worker
  })

  it('kill processes that do not exit in time if the cluster is unreachable', async () => {
    const lonely = await LiveCluster.start(join(dir, 'lonely'), 1, 'lonely')
    const times = ['--ttl', '1s', '--timeout', '200ms']
    const script = `trap '' TERM; echo >ready; while :; do sleep 0.01; done`
    const there = ['--endpoints', lonely.addresses.join()]
    const running = balsa('lock', 'job', ...there, ...times, ...inShell(script))
    await ready()
    await lonely[Symbol.asyncDispose]()
    const { exitCode, errors } = await running
    assert.equal(exitCode, 3)
    assert.match(errors, /lost the lock or leadership/)
  })

  it('give up after --wait, with a dedicated exit code', async () => {
    const held = await cluster.client.lock('job')
    for (const [command, wait] of [
      ['lock', '0s'],
      ['elect', '20ms'],
    ] as const) {
      const { exitCode, errors } = await balsa(command, 'job', '--json', '--wait', wait, ...to, '--', 'false')
      assert.equal(exitCode, 75)
      assert.equal((JSON.parse(errors) as { error: { code: string } }).error.code, 'LOCKED')
    }
    assert.equal((await balsa('lock', 'free', '--wait', '0s', ...to, '--', 'true')).exitCode, 0)
    assert.equal((await balsa('lock', 'job', '--wait', '0', ...to, '--', 'true')).exitCode, 2)
    await held.release()
  })
})
