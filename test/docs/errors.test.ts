import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { status } from '@grpc/grpc-js'
import { ExitCode } from '../../src/cli/failure.ts'
import * as errors from '../../src/common/errors.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'

const text = readFileSync(new URL('../../docs/errors.md', import.meta.url), 'utf8')

/** The table rows under a heading, as cells without backticks. */
function rowsUnder(heading: string): string[][] {
  const section = text.split(/^## /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(section, `docs/errors.md has no section "${heading}"`)
  const lines = section.split('\n').filter((line) => line.startsWith('|'))
  return lines.slice(2).map((line) =>
    line
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim().replaceAll('`', '')),
  )
}

type ErrorClass = new (message: string) => errors.BalsaError | errors.StopError

/** They have no code of their own. */
const TASK_ERRORS = [errors.LockLostError, errors.TaskStoppedError, errors.JobNotRecordedError]

const classes = Object.values<unknown>(errors).filter(
  (value): value is ErrorClass =>
    typeof value === 'function' &&
    ![errors.BalsaError, errors.StopError, errors.OutOfBoundsError, ...TASK_ERRORS].some(
      (Class) => Class === value,
    ),
)

describe('docs/errors.md', () => {
  const codes = rowsUnder('Codes')
  const balsaErrors = classes
    .map((Class) => new Class(''))
    .filter((error) => error instanceof errors.BalsaError)

  it('has a row for every code, and no others', () => {
    assert.deepEqual(codes.map(([code]) => code).sort(), Object.keys(errors.GRPC_STATUS).sort())
    assert.deepEqual(balsaErrors.map(({ code }) => code).sort(), Object.keys(errors.GRPC_STATUS).sort())
  })

  it('names the errors of tasks', () => {
    for (const { name } of TASK_ERRORS) assert.ok(text.includes(name), name)
  })

  for (const error of balsaErrors) {
    it(`describes ${error.code} accurately`, () => {
      const row = codes.find(([code]) => code === error.code)
      assert.ok(row)
      const [, name, meaning, retryable, outcome, grpcStatus] = row
      assert.equal(name, error.constructor.name)
      assert.ok(meaning)
      assert.equal(retryable, error.retryable ? 'yes' : 'no')
      // An expired session is reported only when the outcome is unknown. See the client tests.
      const unknown = error.outcomeUnknown || error.code === 'SESSION_EXPIRED'
      assert.equal(outcome, unknown ? 'unknown' : 'not applied')
      assert.equal(grpcStatus, errors.GRPC_STATUS[error.code])
      assert.ok(errors.GRPC_STATUS[error.code] in status)
    })
  }

  it('has a row for every reason, with its code', () => {
    const rows = rowsUnder('Reasons')
    assert.deepEqual(
      rows.map(([reason, code]) => [reason, code]),
      Object.entries(errors.REASONS),
    )
    for (const [reason, , meaning] of rows) assert.ok(meaning, reason)
  })

  it("lists a node's exit codes", () => {
    const stops = classes.map((Class) => new Class('')).filter((error) => error instanceof errors.StopError)
    stops.sort((one, other) => one.exitCode - other.exitCode)
    assert.deepEqual(
      rowsUnder('Node exit codes').map(([exitCode, name]) => [exitCode, name]),
      [['0', ''], ...stops.map((stop) => [String(stop.exitCode), stop.constructor.name])],
    )
  })

  it('lists the same node exit codes as the help', async () => {
    const world = fakeWorld()
    await world.run('help', 'serve')
    const [, listed = ''] = /Exit codes: ([^]*?)\. /.exec(world.stdout.text) ?? []
    assert.deepEqual(
      Array.from(listed.matchAll(/(?:^|, )(\d+) /g), ([, exitCode]) => exitCode),
      rowsUnder('Node exit codes').map(([exitCode]) => exitCode),
    )
  })

  it('lists the exit codes of the commands', () => {
    assert.deepEqual(
      rowsUnder('Command exit codes').map(([exitCode]) => Number(exitCode)),
      Object.values(ExitCode),
    )
  })
})
