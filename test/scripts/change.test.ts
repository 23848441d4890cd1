import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { devNull } from 'node:os'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { filesOf, findChange } from '../../scripts/checks/change.mjs'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

function git(cwd: string, ...args: string[]): void {
  const env = { PATH: process.env.PATH, GIT_CONFIG_GLOBAL: devNull, GIT_CONFIG_NOSYSTEM: '1' }
  execFileSync('git', ['-c', 'user.name=Test', '-c', 'user.email=test@example.com', ...args], {
    cwd,
    env,
    stdio: 'pipe',
  })
}

function write(root: string, file: string, text = file): void {
  mkdirSync(dirname(join(root, file)), { recursive: true })
  writeFileSync(join(root, file), text)
}

function commit(root: string, ...files: string[]): void {
  for (const file of files) write(root, file)
  git(root, 'add', '.')
  git(root, 'commit', '-m', 'Change')
}

function freshClone(): { origin: string; root: string } {
  const [origin, root] = [temporaryDirectory(), temporaryDirectory()]
  git(origin, 'init', '--initial-branch=main')
  write(origin, '.gitignore', '*.log')
  commit(origin, 'edited', 'deleted', 'old', 'dir/a', 'dir/b', 'dir2/c')
  commit(origin, 'last')
  git(root, 'clone', origin, '.')
  return { origin, root }
}

function changeOf(root: string, options: Parameters<typeof findChange>[1] = {}): [string, string[]] {
  const { description, files } = findChange(root, options)
  return [description.startsWith('no known base') ? 'unknown' : 'known', files]
}

it('lists the same files with and without git', needs('git'), () => {
  const root = temporaryDirectory()
  write(root, '.gitignore', '# Output\n/release/\n*.log\n.build-*/\n')
  write(root, 'go/.gitignore', '/bin/\n')
  for (const file of ['release/a', 'go/release/a', 'go/a.log', 'catalog', '.build-1/a', 'go/bin/a', 'bin/a'])
    write(root, file)
  const without = filesOf(root)
  git(root, 'init')
  assert.deepEqual(without, filesOf(root))
})

describe('the current change', needs('git'), () => {
  it("has every kind of changed file, but not the upstream's or ignored ones", () => {
    const { origin, root } = freshClone()
    commit(origin, 'theirs')
    git(root, 'fetch')
    commit(root, 'committed')
    git(root, 'mv', 'old', 'renamed')
    rmSync(join(root, 'deleted'))
    for (const file of ['edited', 'untracked/ß 1', 'ignored.log']) write(root, file, 'new')
    assert.deepEqual(changeOf(root), [
      'known',
      ['committed', 'deleted', 'edited', 'old', 'renamed', 'untracked/ß 1'],
    ])
  })

  it('is empty in a fresh clone, until a base is named or a file is edited', () => {
    const { root } = freshClone()
    assert.deepEqual(changeOf(root), ['known', []])
    assert.deepEqual(changeOf(root, { base: 'HEAD~' }), ['known', ['last']])
    write(root, 'edited', 'new')
    assert.deepEqual(changeOf(root), ['known', ['edited']])
  })

  it('starts at the main branch if there is no upstream, and otherwise has only what is not committed', () => {
    const { origin, root } = freshClone()
    for (const dir of [root, origin]) {
      git(dir, 'switch', '--create', 'topic')
      commit(dir, 'committed')
      write(dir, 'untracked')
      assert.deepEqual(changeOf(dir), ['known', ['committed', 'untracked']])
      git(dir, 'branch', '--delete', 'main')
    }
    assert.deepEqual(changeOf(root), ['known', ['committed', 'untracked']])
    assert.deepEqual(changeOf(origin), ['unknown', ['untracked']])
  })

  it('is the named paths, with or without git', () => {
    const { root } = freshClone()
    const paths = ['dir', 'dir/a', 'old'].map((path) => join(root, path))
    assert.deepEqual(changeOf(root, { paths }), ['known', ['dir/a', 'dir/b', 'old']])
    rmSync(join(root, '.git'), { recursive: true })
    write(root, 'dir/node_modules/installed')
    assert.deepEqual(changeOf(root, { paths }), ['known', ['dir/a', 'dir/b', 'old']])
  })

  it('is unknown in a tree without git, even inside another repository', () => {
    const tree = join(freshClone().root, 'dir')
    assert.deepEqual(changeOf(tree), ['unknown', []])
    assert.throws(() => changeOf(tree, { base: 'HEAD' }), /needs a git repository/)
  })

  it('accepts the path of a file that a commit has deleted', () => {
    const { root } = freshClone()
    commit(root, 'short-lived')
    rmSync(join(root, 'short-lived'))
    commit(root)
    assert.deepEqual(findChange(root, { paths: [join(root, 'short-lived')] }).files, ['short-lived'])
  })

  it('refuses a base or a path that does not exist, and both together', () => {
    const { root } = freshClone()
    for (const base of ['mian', '', '--octopus'])
      assert.throws(() => changeOf(root, { base }), /is not a commit/)
    for (const path of ['di', '..'])
      assert.throws(() => changeOf(root, { paths: [join(root, path)] }), /is not a file/)
    assert.throws(() => changeOf(root, { base: 'HEAD', paths: [root] }), /not both/)
  })
})
