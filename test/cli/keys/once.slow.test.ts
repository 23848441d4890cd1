import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import {
  AbortedError,
  BalsaClient,
  type ClusterStatus,
  type Lock,
  LockedError,
  PermissionDeniedError,
  TimeoutError,
  UnauthenticatedError,
  type Watch,
} from '../../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsaIn, realWorld } from '../support/balsa.ts'
import { type FakeWorld, fakeWorld } from '../support/fake-context.ts'
import { DAY_MS } from '../../../src/common/units.ts'

const dir = temporaryDirectory()

/** Starts a command that exits with 0, either on SIGTERM or after `finish`. */
async function startPolite(world: FakeWorld, ...args: string[]) {
  const path = join(dir, randomUUID())
  const script = `trap ': >"$0.stopped"; exit 0' TERM; echo $$ >"$0"
    for i in $(seq 3000); do test -e "$0.go" && exit 0; sleep 0.01; done 2>/dev/null`
  const ended = balsaIn(world, ...args, '--', 'sh', '-c', script, path)
  const pid = await until(
    'the command to start',
    () => existsSync(path) && (Number(readFileSync(path, 'utf8')) || false),
  )
  return {
    ended,
    pid,
    finish: () => writeFileSync(`${path}.go`, ''),
    hadTime: () => existsSync(`${path}.stopped`),
  }
}

describe('balsa once', needs('posix'), () => {
  let node: LiveNode
  let client: BalsaClient
  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress] })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })
  const newWorld = (isTTY = false): FakeWorld =>
    realWorld({
      env: { BALSA_ENDPOINTS: node.clientAddress },
      stdin: Object.assign(Readable.from([]), { isTTY }),
    })
  const once = (...args: string[]) => balsaIn(newWorld(), 'once', '--remember', '1d', ...args)

  async function stateOf(id: string): Promise<string> {
    for await (const { state, attempt } of client.jobs(id))
      return state === 'failed' ? attempt!.lastFailure!.message : state
    return 'unknown'
  }

  it('runs a command until it succeeds, and then says when the record expires', async () => {
    assert.equal((await once('daily', '--', 'sh', '-c', 'exit 7')).exitCode, 7)
    assert.equal(await stateOf('daily'), 'exited with code 7')
    assert.equal((await once('daily', '--', 'true')).exitCode, 0)
    const { exitCode, errors } = await once('daily', '--', 'false')
    assert.equal(exitCode, 0)
    assert.match(errors, /skipped: .*expires in (23h|1d).*`balsa job forget daily`/)
    await once('migration', '--remember', 'forever', '--', 'true')
    assert.match((await once('migration', '--', 'false')).errors, /never expires/)
  })

  it('gives a hint that works for an id that looks like an option', async () => {
    await client.runOnce('-n', () => {}, { rememberMs: DAY_MS })
    const { errors } = await once('--', '-n', 'false')
    const hint = /`balsa (job forget .*)`/.exec(errors)![1]!
    assert.equal((await balsaIn(newWorld(), ...hint.split(' '))).exitCode, 0)
    assert.equal(await stateOf('-n'), 'unknown')
  })

  for (const [name, ...flags] of [
    ['lock'],
    ['once', '--remember', '1d'],
    ['once', '--remember', '1d', '--lock', 'hung-too'],
  ] as const) {
    it(`stops a command after \`${[name, ...flags].join(' ')} --max-hold\``, async () => {
      const { ended, hadTime } = await startPolite(newWorld(), name, 'hung', ...flags, '--max-hold', '1s')
      const { exitCode, errors } = await ended
      assert.deepEqual([exitCode, hadTime(), await client.count({ prefix: 'hung/' })], [3, true, 0])
      assert.match(errors, /maximum hold time of 1000 ms[^]*raise --max-hold/)
    })

    it(`kills a command that ignores \`${[name, ...flags].join(' ')} --max-hold\` before the lock passes on`, async () => {
      const path = join(dir, randomUUID())
      const limits = ['--max-hold', '500ms', '--ttl', '3s', '--grace', '1m']
      const command = ['sh', '-c', 'trap "" TERM; echo $$ >"$0"; exec sleep 30', path]
      const ended = balsaIn(newWorld(), name, 'deaf', ...flags, ...limits, '--', ...command)
      const pid = await until(
        'the command',
        () => existsSync(path) && (Number(readFileSync(path, 'utf8')) || false),
      )
      await client.lock('deaf', () => assert.throws(() => process.kill(pid, 0), { code: 'ESRCH' }))
      assert.equal((await ended).exitCode, 3)
    })
  }

  it('refuses an id that ends in a slash, and a missing --remember', async () => {
    assert.equal((await once('nightly/', '--', 'true')).exitCode, 2)
    assert.equal((await balsaIn(newWorld(), 'once', 'nightly/1', '--', 'true')).exitCode, 2)
    assert.equal(await client.count({ prefix: 'nightly/' }), 0)
  })

  it('stores nothing of a command that cannot start', async () => {
    assert.notEqual((await once('unstarted', '--', 'pg_dump postgres://app:hunter2@db')).exitCode, 0)
    assert.ok(!(await client.get('unstarted.balsa-job'))!.text().includes('hunter2'))
  })

  it('stores no details with --no-details, and skips an id that names any', async () => {
    await once('bare', '--no-details', '--', 'false')
    assert.equal(await client.count({ prefix: 'bare' }), 0)
    await once('bare', '--', 'false')
    assert.match((await once('bare.balsa-job', '--', 'false')).errors, /skipped: .*details of the job bare/)
  })

  it('records a command that finished while its wrapper was paused', async () => {
    const { ended, finish } = await startPolite(
      newWorld(),
      'once',
      'paused',
      '--remember',
      '1d',
      '--ttl',
      '3s',
    )
    finish()
    execFileSync('sleep', ['3'])
    assert.deepEqual([(await ended).exitCode, await stateOf('paused')], [3, 'done'])
  })

  it('waits for --lock, and says when it joins the queue again', async () => {
    const held = await client.lock('shared')
    const world = newWorld()
    const ended = balsaIn(world, 'once', 'second', '--remember', '1d', '--lock', 'shared', '--', 'true')
    await until('it to wait', async () => (await client.count({ prefix: 'shared/' })) === 2)
    await client.deleteRange({ prefix: 'shared/' })
    await held.release()
    assert.match((await ended).errors, /joining the queue again: the key shared\//)
    assert.equal(await stateOf('second'), 'done')
  })

  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'] as const) {
    it(`does not record a command after ${signal}, even in a terminal`, async () => {
      const world = newWorld(true)
      const { ended, finish } = await startPolite(world, 'once', signal, '--remember', '1d', '--json')
      world.signals.emit(signal)
      finish()
      const { exitCode, errors } = await ended
      assert.equal(exitCode, 128 + constants.signals[signal])
      assert.match(errors, /not recorded.*"ran":true/)
      assert.equal(await stateOf(signal), `interrupted by ${signal}`)
    })
  }

  it('counts a signal that reaches the command first', needs('linux'), async () => {
    const world = newWorld()
    const { ended, pid } = await startPolite(world, 'once', 'late', '--remember', '1d')
    process.kill(pid, 'SIGTERM')
    await until('the command to exit', () => !existsSync(`/proc/${pid}`))
    world.signals.emit('SIGTERM')
    assert.equal((await ended).exitCode, 143)
    assert.equal(await stateOf('late'), 'interrupted by SIGTERM')
  })

  it('records a stopped command with --trust-exit-code', async () => {
    const world = newWorld()
    const { ended } = await startPolite(
      world,
      'once',
      'trusted',
      '--remember',
      '1d',
      '--trust-exit-code',
      '--grace',
      '1m',
    )
    world.signals.emit('SIGTERM')
    assert.deepEqual([(await ended).exitCode, await stateOf('trusted')], [0, 'done'])
  })

  it('says that the job ran if the record fails, even after a signal', async () => {
    const world = newWorld()
    const { ended } = await startPolite(
      world,
      'once',
      'taken',
      '--remember',
      '1d',
      '--trust-exit-code',
      '--json',
    )
    await client.put('taken/done', 'false')
    world.signals.emit('SIGTERM')
    const { exitCode, errors } = await ended
    assert.equal(exitCode, 3)
    assert.match(errors, /ran, but could not be recorded.*"ran":true/)
  })

  it('does not record a command that lost either lock', async () => {
    for (const prefix of ['lost/', 'named/']) {
      const { ended } = await startPolite(newWorld(), 'once', 'lost', '--remember', '1d', '--lock', 'named')
      await client.deleteRange({ prefix })
      assert.equal((await ended).exitCode, 3)
      assert.match(await stateOf('lost'), /lost the lock.*was deleted/)
    }
  })
})

describe('a failure after the first step', () => {
  for (const [cause, advice, hasTime] of [
    [new TimeoutError('outage'), /raise --ttl/, true],
    [new TimeoutError('pause', { diagnosis: 'PROCESS_PAUSED' }), /longer pauses/, false],
    [new UnauthenticatedError('expiry'), /fresh token/, true],
    [new PermissionDeniedError('revocation'), /restore the permission/, true],
    [new AbortedError('deletion'), /balsa lock ls/, false],
  ] as const) {
    it(`names the ${cause.message} that cost a lock, and gives the command the time that is left`, async () => {
      const lost = new AbortController()
      const lock = {
        token: 1,
        signal: lost.signal,
        lossSignal: lost.signal,
        [Symbol.asyncDispose]: () => Promise.resolve(),
      } as Lock
      const world = fakeWorld({ methods: { lock: () => Promise.resolve(lock) } })
      const { ended, hadTime } = await startPolite(world, 'lock', 'a', '--ttl', '10m')
      lost.abort(cause)
      const { exitCode, errors } = await ended
      assert.deepEqual([exitCode, hadTime()], [3, hasTime])
      assert.ok(errors.includes(`${cause.message}; the command ran`), errors)
      assert.match(errors, advice)
    })
  }

  it('is not blamed on an outage that is over', async () => {
    const down = { nodes: [{ id: 'n1', clientAddress: '', reachable: false }] } as unknown as ClusterStatus
    const world: FakeWorld = fakeWorld({
      methods: {
        status: () => Promise.resolve(down),
        lock: () => world.stderr.waitFor(/still trying/).then(() => Promise.reject(new LockedError('held'))),
      },
    })
    assert.equal(await world.run('lock', 'a', '--wait', '1h', '--timeout', '1m', '--', 'true'), 75)
  })

  it('never says that nothing was changed', async () => {
    const timeout = (): Promise<never> => Promise.reject(new TimeoutError('timed out'))
    async function* changes(): AsyncGenerator<object> {
      yield { type: 'delete', key: Buffer.from('a'), revision: 5 }
      await timeout()
    }
    for (const line of ['watch --exec true', 'members replace n2']) {
      const world = fakeWorld({
        methods: {
          read: () => Promise.resolve({ revision: 4, entries: [undefined] }),
          watch: () => changes() as unknown as Watch,
          changeMembers: ([change]) => (change!.action === 'replace' ? Promise.resolve([]) : timeout()),
        },
      })
      assert.equal(await world.run(...line.split(' ')), 3)
      assert.match(world.stderr.text, /before that, (the command ran|n2 was replaced)/)
      assert.doesNotMatch(world.stderr.text, /Nothing was changed|Try again/)
    }
  })
})
