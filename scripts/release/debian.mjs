// The Debian package.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { readJson } from './contents.mjs'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

/** The counterpart of launcher.cjs. */
const DEBIAN_COMMAND = readFileSync(new URL('launcher.sh', import.meta.url), 'utf8')

const { version, description } = readJson(join(ROOT, 'package.json'))

/**
 * The service may write only to its state, so this package has the program unpacked.
 *
 * @param {{ files: ReadonlyMap<string, Buffer>, node: string, arch: string, epoch: string }} payload
 * @param {string} tree @param {string} target
 */
export function writeDebianPackage({ files, node, arch, epoch }, tree, target) {
  /** @param {string} path @param {string | Buffer} content */
  const write = (path, content, mode = 0o644) => {
    mkdirSync(dirname(join(tree, path)), { recursive: true })
    writeFileSync(join(tree, path), content, { mode })
  }
  const read = (/** @type {string} */ path) => readFileSync(join(ROOT, path), 'utf8')
  for (const [path, content] of files) write(`usr/lib/balsa/${path}`, content)
  write('usr/lib/balsa/node', readFileSync(node), 0o755)
  write('usr/bin/balsa', DEBIAN_COMMAND, 0o755)
  const unit = read('deploy/systemd/balsa.service').replace(
    /^ExecStart=.* serve/m,
    'ExecStart=/usr/bin/balsa serve',
  )
  write('usr/lib/systemd/system/balsa.service', unit)
  write('usr/share/doc/balsa/node.json', read('deploy/systemd/node.json'))
  write('usr/share/doc/balsa/copyright', read('LICENSE'))
  const control = {
    ...{ Package: 'balsa', Version: version, Architecture: arch, Maintainer: 'The Balsa authors' },
    ...{
      Section: 'database',
      Priority: 'optional',
      Depends: 'libc6 (>= 2.28), libstdc++6',
      Description: description,
    },
  }
  write(
    'DEBIAN/control',
    Object.entries(control)
      .map(([field, value]) => `${field}: ${value}\n`)
      .join(''),
  )
  execFileSync('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z3', '--build', tree, target], {
    env: { ...process.env, SOURCE_DATE_EPOCH: epoch },
  })
}
