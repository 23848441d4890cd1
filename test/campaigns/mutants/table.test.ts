import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { SourceLocator } from '../../../campaigns/mutants/source-locator.ts'
import { MUTANTS } from '../../../campaigns/mutants/table.ts'

/** Bugs that the table must always include. */
const CLASSICS: Readonly<Record<string, string>> = {
  'commit of an old-term entry by counting': 'old-term-committed-by-counting',
  'vote sent before fsync': 'vote-sent-before-fsync',
  'append acknowledged before fsync': 'append-acknowledged-before-fsync',
  'truncation on a stale AppendEntries': 'stale-append-truncates',
  'truncation below commitIndex': 'truncation-below-commit-index',
  'timer reset by a stale leader': 'timer-reset-by-stale-leader',
  'votes counted per message': 'votes-counted-per-message',
  'a read before the term’s no-op commits': 'read-before-term-commits',
  'a read answered before its index is applied': 'read-before-its-index-is-applied',
  'a read without a fresh quorum': 'read-without-quorum',
  'matchIndex that goes back': 'match-index-goes-back',
  'commitIndex beyond the verified prefix': 'commit-beyond-verified-prefix',
  'applied index not atomic with data': 'checkpoint-not-atomic',
  'session table lost on restart': 'session-table-lost-on-restart',
  'an evicted session treated as new': 'evicted-session-treated-as-new',
  'a retry applied twice after a leader change': 'retry-applied-again',
  'a time-out reported as failure': 'timeout-reported-as-failure',
  'a proxy loop': 'proxy-loop',
  'nondeterministic apply': 'nondeterministic-apply',
  'PreVote that grants against a live leader': 'pre-vote-against-live-leader',
  'no CheckQuorum': 'no-check-quorum',
  'heartbeat that commits unmatched entries': 'heartbeat-commits-unmatched-entries',
  'wrong majority for even sizes': 'even-majority-too-small',
  'a stale vote reply of an older term counted': 'stale-vote-reply-counted',
  'hard state written after the entries it should precede': 'hard-state-after-entries',
  'a conflict hint that skips matching entries': 'conflict-hint-skips-matching-entries',
  'a re-sent proposal after losing and regaining leadership': 'proposal-sent-again-on-regained-leadership',
  'a ReadIndex confirmed by acknowledgements sent before it': 'read-confirmed-by-earlier-replies',
  'an entry’s CRC not checked': 'entry-crc-not-checked',
  'a change of members before a commit of the term': 'members-changed-before-a-commit',
  'a configuration in force at its commit instead of its append': 'configuration-counts-from-its-commit',
  'a learner counted': 'learner-counted',
  'a joint quorum that counts one half only': 'joint-quorum-counts-one-half',
  'a removed node that votes': 'removed-node-votes',
  'members lost when the log is cut': 'members-lost-when-the-log-is-cut',
  'a snapshot that revives an old member': 'snapshot-revives-old-member',
}

const places = new SourceLocator(fileURLToPath(new URL('../../..', import.meta.url)))

describe('the mutant table', () => {
  it('includes every classic bug, and has unique names', () => {
    const names = MUTANTS.map(({ name }) => name)
    assert.ok(names.length >= 30)
    assert.deepEqual(
      names.filter((name, position) => names.indexOf(name) !== position),
      [],
    )
    for (const [mistake, name] of Object.entries(CLASSICS)) assert.ok(names.includes(name), mistake)
  })

  for (const { name, edits } of MUTANTS) {
    it(`${name} applies to the current source`, () => {
      places.edit(edits)
    })
  }

  it('refers only to catchers that exist', () => {
    for (const { name, caughtBy } of MUTANTS) {
      const files = caughtBy.kind === 'tests' ? caughtBy.files : []
      for (const file of files)
        assert.ok(existsSync(new URL(`../../../${file}`, import.meta.url)), `${name}: ${file}`)
    }
  })
})

describe('docs/testing.md', () => {
  it('uses only existing mutants as examples', () => {
    const page = readFileSync(new URL('../../../docs/testing.md', import.meta.url), 'utf8')
    const [section = ''] = /^## Mutants$.*?(?=^## )/ms.exec(page) ?? []
    const examples = Array.from(section.matchAll(/`([a-z]+(?:-[a-z]+)+)`/g), ([, name]) => name!)
    assert.ok(examples.length > 1)
    const names = MUTANTS.map(({ name }) => name)
    assert.deepEqual(
      examples.filter((name) => !names.includes(name)),
      [],
    )
  })
})

describe('an edit', () => {
  const root = temporaryDirectory()

  const source = (files: Readonly<Record<string, string>>): SourceLocator => {
    rmSync(join(root, 'src'), { recursive: true, force: true })
    mkdirSync(join(root, 'src'))
    for (const [name, text] of Object.entries(files)) writeFileSync(join(root, 'src', name), text)
    return new SourceLocator(root)
  }
  const edit = { file: 'src/a.ts', find: 'if (old(term)) return\n', replace: 'if (!old(term)) return\n' }

  it('still matches in another file, with other formatting and other names', () => {
    const places = source({ 'b.ts': 'x()\n  if (\n    isStale(round) // why\n  )\n    return\ny()\n' })
    const [[file, text] = []] = [...places.edit([edit])]
    assert.equal(file, 'src/b.ts')
    assert.equal(text?.replaceAll(/\s+/g, ' '), 'x() if (!isStale(round)) return y() ')
  })

  it('prefers the file and the names that it was written for', () => {
    const places = source({
      'a.ts': 'if (old(term)) return\nif (young(term)) return\n',
      'b.ts': 'if (old(term)) return\n',
    })
    const [changed] = [...places.edit([edit])]
    assert.deepEqual(changed, ['src/a.ts', 'if (!old(term)) return\nif (young(term)) return\n'])
  })

  it('is rejected with an explanation if it has no match or several', () => {
    assert.throws(
      () => source({ 'a.ts': 'if (old) return' }).edit([edit]),
      /no longer matches anything in src/,
    )
    const twice = 'if (old(term)) return\n'.repeat(2)
    assert.throws(() => source({ 'a.ts': twice }).edit([edit]), /matches more than once/)
    assert.throws(
      () => source({ 'a.ts': edit.find }).edit([{ ...edit, replace: edit.find }]),
      /changes nothing/,
    )
  })
})
