import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { formatTime, parseTime } from '../../src/cli/input/times.ts'

describe('human-readable times, in the Berlin time zone', () => {
  const now = Date.parse('2026-12-24T11:00Z')
  const zone = process.env['TZ']
  before(() => (process.env['TZ'] = 'Europe/Berlin'))
  after(() => (zone === undefined ? delete process.env['TZ'] : (process.env['TZ'] = zone)))

  for (const [text, meant] of Object.entries({
    '5m': '2026-12-24T10:55Z',
    '1h 30m ago': '2026-12-24T09:30Z',
    '1H30M': '2026-12-24T09:30Z',
    now: '2026-12-24T11:00Z',
    '2 hours ago': '2026-12-24T09:00Z',
    'an hour ago': '2026-12-24T10:00Z',
    '1 Hour 30 Minutes ago': '2026-12-24T09:30Z',
    '5 Mins 10 seconds': '2026-12-24T10:54:50Z',
    '1 week 2 days ago': '2026-12-15T11:00Z',
    '2w': '2026-12-10T11:00Z',
    '10:31': '2026-12-24T09:31Z',
    '23:50': '2026-12-23T22:50Z',
    '10:31 UTC': '2026-12-24T10:31Z',
    'yesterday 9:05': '2026-12-23T08:05Z',
    '2026-07-01': '2026-06-30T22:00Z',
    '2026-12-24T10:31:05.12-03:30': '2026-12-24T14:01:05.120Z',
    '2026-10-25 02:30+02': '2026-10-25T00:30Z',
  })) {
    it(`reads ${text}`, () => assert.equal(parseTime(text, now), Date.parse(meant)))
  }

  it('rejects anything that is not exactly one instant', () => {
    for (const text of ['', '5', '25:00', '12/24/2026', 'utc', 'ago', 'am', '2 months ago', 'in 2 hours'])
      assert.throws(() => parseTime(text, now), /Expected an age/)
    for (const text of ['3M', '1w 3M ago']) assert.throws(() => parseTime(text, now), /minutes or months/)
    for (const text of ['2026-12-24-10:31', '2026-12-24-1031', 'yesterday-10', '2026-12-24+10:31'])
      assert.throws(() => parseTime(text, now), /time of day or a time zone/)
    assert.throws(() => parseTime('17:00-18:00', now), /Expected an age/)
    assert.throws(() => parseTime('2026-02-30', now), /not a valid date/)
    assert.throws(() => parseTime('2026-03-29 02:30', now), /skipped/)
    assert.throws(() => parseTime('2026-10-25 02:30', now), /twice.*\+02:00 or \+01:00/)
  })

  it('reads a time of day in the repeated hour as its latest occurrence, unless both have passed', () => {
    const at = (clock: string): number => parseTime('02:30', Date.parse(`2026-10-25T${clock}`))
    assert.equal(at('02:10+02:00'), Date.parse('2026-10-24T02:30+02:00'))
    for (const clock of ['02:30+02:00', '02:59+02:00', '02:00+01:00', '02:29+01:00'])
      assert.equal(at(clock), Date.parse('2026-10-25T02:30+02:00'), clock)
    for (const clock of ['02:30+01:00', '09:00+01:00']) assert.throws(() => at(clock), /twice/)
  })

  it('writes times with their zone, and reads them back', () => {
    assert.equal(formatTime(now + 7), '2026-12-24 12:00:00.007+01:00')
    assert.equal(parseTime(formatTime(now + 7)), now + 7)
  })
})
