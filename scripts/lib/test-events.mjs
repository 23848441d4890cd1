import { appendFileSync } from 'node:fs'
import { inspect } from 'node:util'

/**
 * A node:test reporter that writes events as JSON lines to the file named by `BALSA_TEST_EVENTS`, for scripts/test.ts.
 * Writes are synchronous, so they survive a crash. With `BALSA_TEST_STOP=at failure`, it exits at the first failure.
 *
 * @typedef {object} TestEvent
 * @property {'file' | 'begin' | 'start' | 'pass' | 'fail' | 'warning' | 'end'} type `file` starts each file of a batch;
 *   `begin` is emitted immediately, `start` only when the test is reported
 * @property {string} [name]
 * @property {number} [at] when the file started, in Unix milliseconds
 * @property {number} [nesting] 0 for a top-level test
 * @property {boolean} [suite]
 * @property {string} [skip] the reason, if the test was skipped
 * @property {string} [failureType] node:test's failure category
 * @property {string} [error] the text of a failure or warning
 */

// Some tests replace `process.env`, and their results must still be reported.
const { env } = process

/** Whether the last top-level test or suite has passed. */
export const progress = { hasPassed: false }

/** @param {AsyncIterable<{ type: string, data: any }>} source */
export default async function* testEvents(source) {
  for await (const { type, data } of source) {
    if (type === 'test:dequeue') write({ type: 'begin', name: data.name })
    if (type === 'test:start') write({ type: 'start', name: data.name, nesting: data.nesting })
    if (type === 'test:pass') write({ type: 'pass', ...describe(data) })
    if (type === 'test:pass' && data.nesting === 0) progress.hasPassed = true
    if (type === 'test:fail') {
      const error = data.details.error
      write({
        type: 'fail',
        ...describe(data),
        failureType: error?.failureType,
        error: withoutInternals(inspect(error?.cause ?? error)),
      })
      if (env['BALSA_TEST_STOP'] === 'at failure') process.exit(1)
    }
    // For example, an error thrown after its test ended, which belongs to no test result.
    if (type === 'test:diagnostic' && /^(Error|Warning):/.test(data.message)) {
      write({ type: 'warning', error: data.message })
    }
  }
  write({ type: 'end' })
  yield ''
}

/**
 * @param {any} data
 * @returns {Omit<TestEvent, 'type'>}
 */
function describe(data) {
  const skip = data.skip ?? data.todo
  return {
    name: data.name,
    nesting: data.nesting,
    suite: data.details.type === 'suite',
    skip: skip === undefined || skip === false ? undefined : String(skip),
  }
}

/**
 * Removes the test runner's frames from a stack trace.
 * @param {string} text
 */
function withoutInternals(text) {
  const lines = text.split('\n')
  return lines
    .filter((line) => !/^\s+at .*\(?node:internal|^\s+at .*\(node:async_hooks/.test(line))
    .join('\n')
}

/** @param {TestEvent} event */
export function write(event) {
  const file = env['BALSA_TEST_EVENTS']
  if (file !== undefined) appendFileSync(file, `${JSON.stringify(event)}\n`)
}
