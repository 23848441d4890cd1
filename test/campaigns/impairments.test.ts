import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  LAST_SEQUENCE,
  SEQUENCES,
  WAITING_COMMANDS,
} from '../../campaigns/impairments/clients/command-lines.ts'
import { Probe } from '../../campaigns/impairments/probes.ts'
import { hasPassed, type Outcome, type Row, tableOf } from '../../campaigns/impairments/table.ts'
import { COMMANDS } from '../../src/cli/program.ts'

const ROW: Row = {
  system: 'balsa',
  impairment: 'paused',
  role: 'leader',
  columns: [{ client: 'watches', via: 'direct' }],
}

function outcomeOf(probe: Probe, row = ROW): Outcome {
  return { row, cells: [{ ...row.columns[0]!, measurements: [probe.measurement()] }] }
}

describe('the table of impairments', () => {
  it('has every command that is a client of a cluster', () => {
    const lines = [...SEQUENCES.flat(), ...LAST_SEQUENCE, ...WAITING_COMMANDS, 'watch', 'status']
    const covered = new Set(lines.map((line) => line.split(' ')[0]))
    assert.deepEqual(
      Object.keys(COMMANDS).filter((name) => !covered.has(name)),
      [
        'init',
        'serve',
        'cluster',
        'certs',
        'keygen',
        'restore',
        'recover',
        'check',
        'chaos',
        'maelstrom',
        'completion',
      ],
    )
  })

  it('fails a stream that delivers ever older changes', (t) => {
    let now = 1000
    t.mock.method(Date, 'now', () => now)
    const probe = new Probe('watch')
    for (; now < 20_000; now += 1000) probe.reached(now / 2)
    assert.equal(hasPassed(outcomeOf(probe)), true)
    for (; now < 30_000; now += 1000) probe.reached(now / 2)
    assert.equal(hasPassed(outcomeOf(probe)), false)
  })

  it('fails a call that never returns, except on etcd', (t) => {
    let now = 1000
    t.mock.method(Date, 'now', () => now)
    const probe = new Probe('lock')
    void probe.time(() => new Promise(() => {}))
    now += 30_000
    assert.equal(hasPassed(outcomeOf(probe)), false)
    assert.equal(hasPassed(outcomeOf(probe, { ...ROW, system: 'etcd' })), true)
    assert.equal(tableOf([outcomeOf(probe)]).split('\n')[2], '| paused, leader | **> 30** |')
  })

  it('gives a watch through a balancer 15 seconds', (t) => {
    let now = 1000
    t.mock.method(Date, 'now', () => now)
    const row: Row = { ...ROW, columns: [{ client: 'watches', via: 'nginx' }] }
    const probe = new Probe('watch')
    probe.reached(now)
    now += 15_000
    assert.equal(hasPassed(outcomeOf(probe, row)), true)
    assert.equal(hasPassed(outcomeOf(probe)), false)
    now += 1
    assert.equal(hasPassed(outcomeOf(probe, row)), false)
    assert.match(tableOf([outcomeOf(probe, row)]), /watches via nginx/)
  })

  it('fails a call that has failed once, and a row that did not run', async () => {
    const probe = new Probe('put')
    await probe.time(() => Promise.reject(new Error('timed out')))
    await probe.time(() => {})
    assert.equal(hasPassed(outcomeOf(probe)), false)
    assert.equal(hasPassed({ row: { ...ROW, system: 'etcd' }, cells: undefined }), false)
  })
})
