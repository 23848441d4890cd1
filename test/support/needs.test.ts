import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { needs, program } from './needs.ts'
import { grepProject } from './project-files.ts'

const AD_HOC_SKIP = [
  /\b(t|test|context|it|describe|suite)\.(skip|todo)\b/,
  /(^|[{,])\s*(skip|todo)(: \D| \})/,
  /(^|\{)\s*(skip|todo),/,
  /if \(.*process\.(platform|gete?uid).*\) return$/,
]

const USES_THE_SYSTEM = [
  /\b(spawn|execFile)(Sync|\))?\('(?!node'|npm')/,
  /\b(readFile|readdir|exists|open)(Sync)?\(['`]\/(proc|sys|dev)\//,
  /\b(kill|signal)\(.*'SIG(STOP|USR|HUP)/,
]

const fileOf = (line: string) => line.slice(0, line.indexOf(':'))

describe('what a test needs', () => {
  it('is named if it is missing', () => {
    const present = { what: 'a disk', isMet: true }
    assert.equal(needs(present).skip, false)
    assert.equal(
      needs(present, program('no-such-program'), { what: 'data', isMet: false }).skip,
      'needs no-such-program, data',
    )
  })

  it('is found on the PATH', () => assert.ok(program('node').isMet))

  it('is the only reason to skip it', () => {
    // The runner's tests contain the text of skipped tests.
    const files = /^test\/(?!support\/needs\.|scripts\/runner\.).*\.(ts|mjs)$/
    const found = AD_HOC_SKIP.flatMap((pattern) => grepProject(pattern, files))
    assert.deepEqual(found, [], `use needs() from test/support/needs.ts:\n${found.join('\n')}`)
  })

  it('is declared in each file that runs a tool, reads /proc or sends a POSIX signal', () => {
    const files = /^test\/(?!docker\/).*\.test\.ts$/
    const declaring = grepProject(/\b(needs|skipUnless)\(/, files).map(fileOf)
    const uses = USES_THE_SYSTEM.flatMap((pattern) => grepProject(pattern, files))
    const found = uses.filter((line) => !declaring.includes(fileOf(line)))
    assert.deepEqual(found, [], `use needs() from test/support/needs.ts:\n${found.join('\n')}`)
  })
})
