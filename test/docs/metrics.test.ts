import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { METRICS } from '../../src/telemetry/metrics.ts'

const text = readFileSync(new URL('../../docs/metrics.md', import.meta.url), 'utf8')

describe('docs/metrics.md', () => {
  it('has a table of all metrics that matches the code', () => {
    const section = text.split('## All metrics\n')[1]!.split(/^## /m)[0]!
    const cells = section
      .split('\n')
      .filter((line) => line.startsWith('|'))
      .map((line) => line.slice(1, -1).split('|'))
      .map((row) => row.map((cell) => cell.trim()))
    assert.deepEqual(cells[0], ['Name', 'Type', 'Labels', 'Meaning', 'When to worry'])
    const rows = METRICS.map(({ name, type, help, ...more }) => {
      const { labels = [] } = more
      return [`\`${name}\``, type, labels.map((label) => `\`${label}\``).join(', '), help]
    })
    assert.deepEqual(
      cells.slice(2).map((row) => row.slice(0, 4)),
      rows,
    )
    for (const [name, , , , worry] of cells) assert.ok(worry, `${name} does not say when to worry`)
  })

  it('mentions only existing metrics, including in its alerts', () => {
    const names = new Set(METRICS.map(({ name }) => name))
    for (const [name] of text.matchAll(/\bbalsa_[a-z_]+/g)) {
      assert.ok(names.has(name.replace(/_(bucket|sum|count)$/, '')), `there is no ${name}`)
    }
  })
})

it('metrics follow the Prometheus naming conventions', () => {
  for (const { name, type } of METRICS) {
    assert.match(name, /^(balsa|nodejs|process)_[a-z0-9_]+$/)
    assert.equal(name.endsWith('_total'), type === 'counter', `${name}: only counters end with _total`)
    assert.doesNotMatch(name, /_(count|sum|bucket|gauge|counter|histogram)$/)
    assert.doesNotMatch(
      name,
      /_(ms|millis\w*|micro\w*|nano\w*|minutes|hours|kb|mb|kilo\w*|mega\w*|percent)(_|$)/,
    )
    if (type === 'histogram') assert.match(name, /_seconds$/)
  }
})
