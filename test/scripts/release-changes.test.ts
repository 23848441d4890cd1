import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { it } from 'node:test'
import { changesIn } from '../../scripts/release/changes.mjs'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

it('a release names the files that differ from its commit', needs('posix', 'git'), () => {
  const cwd = temporaryDirectory()
  const shell = (script: string) => execFileSync('sh', ['-ec', script], { cwd, stdio: 'pipe' })
  shell(`git init; mkdir docs; touch docs/page own.log; echo '*.log' >.gitignore; git add .
    git -c user.name=test -c user.email=test@localhost commit -m all`)
  assert.equal(changesIn(cwd, ['docs']), undefined)
  shell('echo more >docs/page; mkdir "my notes"; touch "my notes/one" docs/stray.log')
  assert.deepEqual(changesIn(cwd, ['docs'])?.split('\n  ').slice(1), [
    'docs/page (changed)',
    'my notes/ (untracked)',
    'docs/stray.log (ignored by Git, but would be shipped)',
  ])
})
