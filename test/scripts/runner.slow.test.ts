import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const RUNNER = new URL('../../scripts/test.ts', import.meta.url).href
const IMPORT = "import { before, beforeEach, describe, it } from 'node:test'\n"

/** Gives the reporter time to see that the test has started. */
const TURNS = 'for (let i = 0; i < 100; i++) await new Promise(setImmediate);'

/** Runs the test runner on temporary test files. */
async function run(
  files: Record<string, string>,
  ...flags: string[]
): Promise<{ code: number | null; lines: string[]; last: string }> {
  const root = temporaryDirectory()
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), IMPORT + text)
  }
  const main = `(await import(${JSON.stringify(RUNNER)})).main(process.cwd(), process.argv.slice(1))`
  const child = spawn(process.execPath, ['--input-type=module', '-e', main, '--', ...flags], { cwd: root })
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => (output += text))
  const code = await new Promise<number | null>((resolve) => child.on('close', resolve))
  const lines = output.trimEnd().split('\n')
  return { code, lines, last: lines.at(-1) ?? '' }
}

function verdictsOf(lines: readonly string[]): string[] {
  return lines.flatMap((line) => /^[✔✖] \S+/.exec(line) ?? [])
}

describe('the test runner', { concurrency: 2 }, () => {
  it('counts tests, not suites, and ends with the count', async () => {
    const { code, last } = await run({
      'test/a.test.ts':
        "describe('s', () => { it('one', () => {}); it('two', (t) => { const x: number = 1; void x })})",
      'test/deep/b.test.ts': "it('three', () => {}); it('four', { skip: 'no data' }, () => {})",
      'test/helper.ts': "throw new Error('not a test')",
    })
    assert.equal(last, '3 passed, 0 failed, 1 skipped')
    assert.equal(code, 0)
  })

  it('shows a failure with its suites, error and output', async () => {
    const { code, lines, last } = await run({
      'test/a.test.ts':
        "describe('s', () => { it('good', () => {}); it('bad', () => { console.log('a clue'); throw new Error('broken') })})",
    })
    assert.equal(last, '1 passed, 1 failed, 0 skipped')
    assert.equal(code, 1)
    assert.ok(lines.includes('  ✖ s › bad'))
    assert.ok(lines.some((line) => line.includes('Error: broken')))
    assert.ok(lines.some((line) => line.includes('a clue')))
  })

  const broken: [string, string, RegExp][] = [
    ['exits immediately', 'process.exit(0)', /before its tests finished/],
    ['exits in a test', "it('a', () => process.exit(0))", /before its tests finished/],
    ['is not valid TypeScript', 'not typescript {', /SyntaxError/],
    ['sets a nonzero exit code', "it('a', () => {}); process.exitCode = 3", /exited with code 3/],
    [
      'throws after its tests',
      "it('a', () => void setTimeout(() => { throw new Error('late') }, 20))",
      /late/,
    ],
    [
      'is killed',
      `it('a', async () => { ${TURNS} process.kill(process.pid, 'SIGKILL') })`,
      /killed by SIGKILL; .* a$/m,
    ],
    [
      'fails in a hook',
      "describe('h', () => { before(() => { throw new Error('x') }); it('a', () => {}) })",
      /Error: x/,
    ],
  ]
  for (const [name, text, message] of broken) {
    it(`fails a file that ${name}`, async () => {
      const good = "it('good', () => {})"
      const files = { 'test/a.test.ts': good, 'test/b.test.ts': text, 'test/c.test.ts': good }
      const alone = await run(files, 'test/b')
      const shared = await run(files)
      for (const { code, lines } of [alone, shared]) {
        assert.equal(code, 1)
        assert.match(lines.join('\n'), message)
      }
      assert.match(alone.last, /^[01] passed, [12] failed, 0 skipped$/)
      assert.deepEqual(verdictsOf(shared.lines), ['✔ test/a.test.ts', '✖ test/b.test.ts', '✔ test/c.test.ts'])
      assert.ok(shared.lines.includes('  earlier files in the same process: test/a.test.ts'))
    })
  }

  it('keeps the top-level hooks of files in one process apart', async () => {
    const { last } = await run({
      'test/a.test.ts': "globalThis.runs = 0; beforeEach(() => void runs++); it('a', () => {})",
      'test/b.test.ts': "it('b', () => { if (runs !== 1) throw new Error(`${runs} runs`) })",
    })
    assert.equal(last, '2 passed, 0 failed, 0 skipped')
  })

  it('blames the file that leaves a timer running, and gives each file its own time', async () => {
    const waits = "it('waits', () => new Promise((resolve) => setTimeout(resolve, 2500)))"
    const leaks = "it('leaks', () => void setInterval(() => {}, 1000))"
    const files = { 'test/a.test.ts': waits, 'test/b.test.ts': waits, 'test/c.test.ts': leaks }
    const { lines } = await run({ ...files, 'test/d.test.ts': "it('d', () => {})" }, '--timeout', '4.5')
    assert.deepEqual(verdictsOf(lines), [
      '✔ test/a.test.ts',
      '✔ test/b.test.ts',
      '✖ test/c.test.ts',
      '✔ test/d.test.ts',
    ])
    assert.match(lines.join('\n'), /timed out after 4.5 s/)
  })

  it('kills a file that takes too long', async () => {
    const hangs = "it('hangs', () => new Promise(() => setInterval(() => {}, 1000)))"
    const { code, lines, last } = await run({ 'test/a.test.ts': hangs }, '--timeout', '1')
    assert.equal(last, '0 passed, 1 failed, 0 skipped')
    assert.equal(code, 1)
    assert.match(lines.join('\n'), /timed out after 1 s/)
  })

  it('kills the processes that a file leaves behind', needs('posix'), async () => {
    // The child inherits the output, so the runner would wait for it until the timeout.
    const leaves = "it('a', () => void spawn('sleep', ['1000'], { stdio: 'inherit' }).unref())"
    const { last } = await run({ 'test/a.test.ts': `import { spawn } from 'node:child_process'\n${leaves}` })
    assert.equal(last, '1 passed, 0 failed, 0 skipped')
  })

  it('runs only the tests that match a path or pattern', async () => {
    const files = {
      'test/a.test.ts': "it('one', () => {}); it('two', () => {})",
      'test/b.test.ts': "it('one', () => {})",
    }
    assert.equal((await run(files, 'test/b')).last, '1 passed, 0 failed, 0 skipped')
    assert.equal((await run(files, '--grep', 'two')).last, '1 passed, 0 failed, 0 skipped')
  })

  it('skips tests that need more than Node unless they are named', async () => {
    const files = { 'test/a.test.ts': "it('a', () => {})", 'test/docker/b.test.ts': "it('b', () => {})" }
    assert.deepEqual((await run(files, '--list')).lines, ['test/a.test.ts'])
    assert.deepEqual((await run(files, '--list', 'test/docker')).lines, ['test/docker/b.test.ts'])
  })

  it('runs slow files only with --slow or by name', async () => {
    const files = { 'test/kv/a.test.ts': '', 'test/kv/b.slow.test.ts': '' }
    for (const flags of [[], ['test/kv'], ['test/kv/']])
      assert.deepEqual((await run(files, '--list', ...flags)).lines, ['test/kv/a.test.ts'])
    for (const flags of [['--slow'], ['--slow', 'kv'], ['test/kv/b']])
      assert.deepEqual((await run(files, '--list', ...flags)).lines, ['test/kv/b.slow.test.ts'])
    const more = { ...files, 'test/raft/c.slow.test.ts': '' }
    assert.deepEqual((await run(more, '--list', '--slow', '--except', 'wire,kv/b')).lines, [
      'test/raft/c.slow.test.ts',
    ])
  })

  it('runs the files in the order that a seed determines', async () => {
    const files = Object.fromEntries(
      [...'abcdef'].map((name) => [`test/${name}.test.ts`, "it('a', () => {})"]),
    )
    const { lines } = await run(files, '--list', '--shuffle', '1')
    assert.deepEqual(lines.toSorted(), Object.keys(files))
    assert.notDeepEqual((await run(files, '--list', '--shuffle', '2')).lines, lines)
    const verdicts = lines.map((file) => `✔ ${file}`)
    assert.deepEqual(verdictsOf((await run(files, '--shuffle', '1')).lines), verdicts)
  })

  it('fails when no test ran', async () => {
    for (const [files, flags] of [
      [{}, []],
      [{ 'test/a.test.ts': "it('a', () => {})" }, ['elsewhere']],
      [{ 'test/a.test.ts': "it('a', { skip: true }, () => {})" }, []],
    ] as [Record<string, string>, string[]][]) {
      const { code, lines, last } = await run(files, ...flags)
      assert.match(last, /^0 passed, 0 failed, [01] skipped$/)
      assert.ok(lines.some((line) => line.startsWith('no test ran')))
      assert.equal(code, 1)
    }
  })

  it('rejects an unknown flag', async () => assert.equal((await run({}, '--wrong')).code, 2))
})
