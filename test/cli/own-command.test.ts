import assert from 'node:assert/strict'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { ownCommand } from '../../src/cli/own-command.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('the command in hints', needs('posix'), () => {
  const root = join(temporaryDirectory(), 'my files')
  function create(path: string, target?: string): string {
    const file = join(root, path)
    mkdirSync(dirname(file), { recursive: true })
    if (target === undefined) writeFileSync(file, '')
    else symlinkSync(target, file)
    return file
  }
  const node = create('bin/node')
  const executable = create('downloads/balsa-x64')
  const debian = create('usr/bin/balsa')
  const global = create('global/lib/main.js')
  const clone = create('clone/dist/main.js')
  const image = create('image/balsa', create('app/main.js'))
  create('links/balsa', executable)
  create('global/bin/balsa', global)
  create('clone/node_modules/.bin/balsa', clone)

  for (const [what, self, path, expected] of [
    ['the image', [image], 'image', 'balsa'],
    ['the Debian package', [debian], 'usr/bin', 'balsa'],
    ['a package behind another installation', [debian], 'links usr/bin', `'${debian}'`],
    ['a downloaded executable', [executable], 'usr/bin', `'${executable}'`],
    ['an executable on the PATH', [executable], 'downloads', 'balsa-x64'],
    ['a linked executable', [executable], 'links', 'balsa'],
    ['a global install', [node, '--flag', global], 'global/bin', 'balsa'],
    ['a clone under npm', [node, clone], 'clone/node_modules/.bin usr/bin bin', `node '${clone}'`],
    ['a clone', [node, clone], 'bin', `node '${clone}'`],
    ['a Node.js that is not on the PATH', [node, global], 'usr/bin', `'${node}' '${global}'`],
  ] as const) {
    it(`runs ${what}`, () => {
      const directories = path.split(' ').map((each) => join(root, each))
      assert.equal(ownCommand({ self, env: { PATH: directories.join(delimiter) } }), expected)
    })
  }
})
