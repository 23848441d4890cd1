import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Change, type Watch, Entry } from '../../../src/index.ts'
import { needs, program } from '../../support/needs.ts'
import { until } from '../../support/until.ts'
import { fakeWorld } from '../support/fake-context.ts'

function put(key: string, value: string, revision: number): Change {
  const numbers = { createRevision: revision, modRevision: revision, version: 1, lease: 0n }
  const entry = new Entry({ key: Buffer.from(key), value: Buffer.from(value), ...numbers })
  return { type: 'put', key: entry.key, keyText: entry.keyText, revision, entry }
}

const CHANGES = [
  put('a', 'one', 5),
  { type: 'delete' as const, key: Uint8Array.from(Buffer.from('a')), keyText: 'a', revision: 6 },
  put('b\0', 'two', 7),
]

/** A client whose watch delivers some changes and ends. */
function world() {
  async function* each(): AsyncGenerator<Change> {
    yield* await Promise.resolve(CHANGES)
  }
  return fakeWorld({
    methods: {
      read: () => Promise.resolve({ revision: 4, entries: [undefined] }),
      watch: () => each() as unknown as Watch,
    },
  })
}

describe('balsa watch', () => {
  it('prints changes from now on or from a revision, as text or as JSON', async () => {
    const words = world()
    assert.equal(await words.run('watch', 'jobs/'), 0)
    assert.equal(words.stdout.text, '5\ta\tone\n6\ta\t(deleted)\n7\tb\0\ttwo\n')
    assert.deepEqual(words.calls.at(-1), ['watch', { prefix: 'jobs/' }, { fromRevision: 5 }])
    const json = world()
    assert.equal(await json.run('watch', '--json', '--from-revision', '2'), 0)
    assert.deepEqual(json.calls.at(-1), ['watch', { prefix: '' }, { fromRevision: 2, times: true }])
    const [first, second] = json.stdout.text.split('\n')
    assert.equal(
      first,
      '{"type":"put","key":"a","value":"one","encoding":"utf8","revision":5,"time":null,"approximate":false}',
    )
    assert.equal(
      second,
      '{"type":"delete","key":"a","encoding":"utf8","revision":6,"time":null,"approximate":false}',
    )
  })

  it(
    'runs a command for each change, and exits with its code if it fails',
    needs('posix', program('cat')),
    async () => {
      const failing = world()
      const command = 'test "$BALSA_TYPE $BALSA_KEY $BALSA_REVISION $(cat)" = "put a 5 one" || exit 9'
      assert.equal(await failing.run('watch', '--exec', command), 9)
      assert.match(failing.stderr.text, /--from-revision 6/)
      const whole = world()
      assert.equal(await whole.run('watch', '--exec', 'test "$BALSA_KEY" != 6200 || exit 3'), 3)
    },
  )

  it(
    'terminates the command and all its children on a signal',
    needs('posix', program('sleep')),
    async () => {
      const stopped = world()
      const running = stopped.run('watch', '--exec', 'trap "exit 0" TERM; sleep 60 & wait')
      await until('it to run', () => stopped.signals.listenerCount('SIGTERM') > 0)
      stopped.signals.emit('SIGTERM')
      assert.equal(await running, 128 + 15)
      assert.match(stopped.stderr.text, /SIGTERM; resume with --from-revision 5/)
    },
  )
})
