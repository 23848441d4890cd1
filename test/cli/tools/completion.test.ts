import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { after, before, describe, it } from 'node:test'
import { splitWords } from '../../../src/cli/input/shell-words.ts'
import { BalsaClient, UnavailableError } from '../../../src/index.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn } from '../support/balsa.ts'
import { fakeWorld } from '../support/fake-context.ts'

const ODD_KEY = 'odd $(echo a)`echo b`;*!{c,d}"\\n\'é'

describe('balsa completion', () => {
  let cluster: LiveCluster
  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'completion')
    const many = Array.from({ length: 600 }, (_, index) => `many/a${index}`)
    const untypable = ['app/line\nbreak', 'app/\x1b[2J', Buffer.from('app/\xff', 'latin1')]
    const keys = [
      'app/name',
      'app/jobs/1',
      'app/jobs/2',
      '--prefix=',
      ODD_KEY,
      'many/z',
      ...many,
      ...untypable,
    ]
    await cluster.client.putMany(keys.map((key) => [key, 'v'] as const))
  })
  after(() => cluster[Symbol.asyncDispose]())

  async function complete(typed: string, shell = 'fish'): Promise<string[] | 'files'> {
    const line = `balsa --endpoints ${cluster.addresses.join()} --timeout 30s ${typed}`
    const { text, errors, exitCode } = await balsa('completion', shell, `--line=${line}`)
    assert.deepEqual([exitCode, errors], [0, ''])
    const [kind, ...lines] = text.split('\n').slice(0, -1)
    return kind === 'files' ? kind : lines.map((each) => each.split('\t')[0]!)
  }

  const cases: [string, string[] | 'files'][] = [
    ['trans', ['transaction', 'transfer-leader']],
    ['help user pa', ['password']],
    ['help get ', []],
    ['nonsense ', []],
    ['get --rev', ['--revision']],
    ['user token --js', ['--json']],
    ['get --consistency s', ['stale']],
    ['role grant r read', ['read', 'readwrite']],
    ['export app/ ', 'files'],
    ['get --tls-ca ', 'files'],
    ['backup ver', ['verify']],
    ['get ', ['app/', 'many/', ODD_KEY]],
    ['get -- -', ['--prefix=']],
    ['rm app/', ['app/jobs/', 'app/name']],
    ['get --prefix=ap', ['--prefix=app/']],
    ['put --ttl 5s a 1 ap', ['app/']],
    ['put a ap', []],
    ['get --hex a', []],
    ['get --timeout soon a', []],
  ]
  for (const [typed, expected] of cases)
    it(`completes "${typed}"`, async () => assert.deepEqual(await complete(typed), expected))

  it('offers the first of many keys, and the last', async () => {
    const keys = await complete('get many/')
    assert.deepEqual([keys.length, keys.at(-1)], [501, 'many/z'])
  })

  it(
    "quotes an unusual key as one literal word, in a POSIX shell and in Balsa's",
    needs('posix'),
    async () => {
      for (const [start, end] of [
        ['od', ''],
        ['odd\\', ''],
        ['"od', '"'],
        ["'od", "'"],
      ]) {
        const [rest] = await complete(`get ${start}`, 'bash')
        const word = `${start}${rest}${end}`
        assert.equal(
          execFileSync('sh', ['-c', `printf '<%s>' ${word}`], { encoding: 'utf8' }),
          `<${ODD_KEY}>`,
        )
        assert.deepEqual(splitWords(word), [ODD_KEY])
      }
    },
  )

  it('waits half a second for the cluster, and prints nothing if it does not respond', async () => {
    const list = () => {
      throw new UnavailableError('no node answers')
    }
    const world = fakeWorld({ methods: { list } })
    const { text, errors } = await balsaIn(world, 'completion', 'zsh', '--line=balsa get a')
    assert.deepEqual([text, errors, world.open], ['words\n', '', 0])
    assert.deepEqual(world.calls, [['list', 'a', { timeoutMs: 500, consistency: 'stale', limit: 500 }]])
  })

  it('has scripts for three shells, and lists them for any other shell', async () => {
    for (const shell of ['bash', 'zsh', 'fish'])
      assert.ok((await balsa('completion', shell)).text.includes(`balsa completion ${shell} --line=`))
    const { exitCode, errors } = await balsa('completion', 'csh')
    assert.equal(exitCode, 2)
    assert.match(errors, /bash, zsh, fish/)
  })

  // This test must be last, because it turns access control on.
  it('offers only keys that the user may read', async () => {
    const lines = [
      'user add root secret-1',
      'user grant root root',
      'user add ada secret-2',
      'role add app',
      'role grant app read app/ --prefix',
      'role grant app read many/a7',
      'role grant app write many/z',
      'role add others',
      'role grant others read odd --prefix',
      'user grant ada app',
      'auth enable',
    ]
    for (const line of lines) {
      const { exitCode, errors } = await balsa(
        ...splitWords(line),
        '--endpoints',
        cluster.addresses.join(),
        '--timeout',
        '30s',
      )
      assert.equal(exitCode, 0, errors)
    }
    assert.deepEqual(await complete('get --user ada:secret-2 app/n'), ['app/name'])
    assert.deepEqual(await complete('get --user ada:secret-2 '), ['app/', 'many/'])
    assert.deepEqual(await complete('get --user ada:secret-2 a'), ['app/'])
    assert.deepEqual(await complete('get --user ada:secret-2 many/'), ['many/a7'])
    assert.deepEqual(await complete('get --user ada:secret-2 o'), [])
    assert.deepEqual(await complete('get app/n'), [])

    const login = { user: 'ada', password: 'secret-2' }
    await using ada = new BalsaClient({ endpoints: cluster.addresses, timeoutMs: 30_000, login })
    const { users, roles } = await ada.accessControl({ own: true })
    assert.deepEqual(
      [...users, ...roles].map(({ name }) => name),
      ['ada', 'app'],
    )
    await assert.rejects(ada.accessControl(), { code: 'PERMISSION_DENIED' })
    await assert.rejects(cluster.client.accessControl({ own: true }), { code: 'UNAUTHENTICATED' })
  })
})
