import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { coverageProblems, listCommands, missingIn } from '../../campaigns/released-commands/commands.ts'
import { differencesOf, type Outcome } from '../../campaigns/released-commands/differences.ts'
import { EXCLUDED, linesOf, SCENARIOS } from '../../campaigns/released-commands/scenarios.ts'
import * as program from '../../src/cli/program.ts'
import * as run from '../../src/cli/run.ts'

describe("the differences between two releases' commands", () => {
  const before: Outcome = {
    exit: '0',
    stdout: 'a\nb\n{"total":1,"pid":41,"at":"2027-01-03T02:21:51.038Z"}',
    stderr: 'balsa: warning: one\n',
    keys: ['k=v (expires)'],
    costs: {
      requests: 4,
      'bytes sent': 1000,
      'bytes received': 100_000,
      'failed requests': 0,
      'writes over a quota': 1,
    },
    wasLimited: false,
  }
  const costs = (changed: Partial<Outcome['costs']>) => ({ costs: { ...before.costs, ...changed } })
  const stdout = (text: string, replacement: string) => ({ stdout: before.stdout.replace(text, replacement) })

  const cases: [string, Partial<Outcome>, ...string[]][] = [
    ['an exit code', { exit: '3' }, 'exit: 0 → 3'],
    ['a field of JSON', stdout('"total":1', '"total":0'), 'output: "total":1 → "total":0'],
    ['a repeated line', stdout('a\n', 'a\na\n'), 'output: nothing → a'],
    ['the order of lines', stdout('a\nb', 'b\na'), 'output: one order → another'],
    ['a lost TTL', { keys: ['k=v'] }, 'keys: k=v (expires) → k=v'],
    ['a lost warning', { stderr: '' }, 'warnings: balsa: warning: one → nothing'],
    ['clearly more requests', costs({ requests: 7 }), 'requests: 4 → 7'],
    ['clearly more bytes', costs({ 'bytes sent': 10_000 }), 'bytes sent: 1000 → 10000'],
    ['any further failure', costs({ 'failed requests': 1 }), 'failed requests: 0 → 1'],
    [
      'downloads under a rate limit, but no requests that were sent again',
      { ...costs({ 'bytes sent': 10_000, 'bytes received': 140_000 }), wasLimited: true },
      'bytes received: 100000 → 140000',
    ],
    ['no time or process id', stdout('41,"at":"2027-01-03T02', '7,"at":"2027-01-04T11')],
    ['no reworded or new warning', { stderr: 'balsa: warning: 1\nbalsa: warning: 2\n' }],
    ['no slightly higher costs', costs({ requests: 6, 'bytes sent': 9000, 'bytes received': 130_000 })],
    ['no lower costs', costs({ requests: 1, 'writes over a quota': 0 })],
  ]
  for (const [name, change, ...expected] of cases)
    it(`include ${name}`, () => assert.deepEqual(differencesOf(before, { ...before, ...change }), expected))

  it('include one byte of a large value', () => {
    const withValue = (last: string): Outcome => ({ ...before, keys: [`k=${'a'.repeat(999)}${last}`] })
    assert.match(differencesOf(withValue('a'), withValue('b')).join(), /^keys: k=<1000 bytes, #\w+> → k=</)
  })

  it('include the words of live output, but not its numbers', () => {
    const live = (old: string, current: string) =>
      differencesOf({ ...before, stdout: old }, { ...before, stdout: current }, { output: 'live' })
    assert.deepEqual(live('serving  900 KiB', 'serving 1.2 MiB'), [])
    assert.deepEqual(live('serving 1', 'stalled 1'), ['output: serving N → stalled N'])
  })
})

describe('the scenarios of released-commands', () => {
  const list = new Map([
    ['put', ['--ttl']],
    ['members', []],
    ['members add', []],
  ])

  it('run or exclude every command', async () => {
    const commands = await listCommands({ ...program, ...run })
    assert.deepEqual(coverageProblems(commands, SCENARIOS.flatMap(linesOf), Object.keys(EXCLUDED)), [])
  })

  it('cannot forget a command, or keep an outdated exclusion', () => {
    assert.deepEqual(coverageProblems(list, ['put a b', 'members add n2'], ['put', 'gone']), [
      '"members" has neither a scenario nor a reason for exclusion',
      '"put" is excluded, but has a scenario or is not a command',
      '"gone" is excluded, but has a scenario or is not a command',
    ])
  })

  it('name the command or flag that the old release lacks', () => {
    const newer = new Map([...list, ['members replace', []]])
    const lines = ['put a b --ttl 1s', 'put -- --a b', 'put a b --keep-ttl', 'members replace n2']
    assert.deepEqual(
      lines.map((line) => missingIn(list, line, newer)),
      [undefined, undefined, '--keep-ttl', 'members replace'],
    )
  })
})
