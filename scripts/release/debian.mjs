// The Debian package. It has the official Node.js, and the program as files.
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { readJson } from './contents.mjs'

/** @typedef {[path: string, content: string | Buffer, mode?: number]} Entry */

const ROOT = fileURLToPath(new URL('../../', import.meta.url))

const { version } = readJson(join(ROOT, 'package.json'))

/** Debian has a mail client named balsa, at version 2. Without the prefix, `apt upgrade` would install that instead. */
const DEBIAN_VERSION = `1:${version}`

const DESCRIPTION = `key-value store replicated by Raft
 Balsa keeps configuration, locks and other coordination data consistent across
 a few machines. It serves its own gRPC API and etcd's.
 .
 This package has the server, the command-line client and a systemd unit. It
 never starts or restarts a node by itself, and never deletes data.`

const LICENSES = `Balsa is licensed under the Apache License, Version 2.0. On Debian systems, its
text is in /usr/share/common-licenses/Apache-2.0.

This package includes Node.js, LevelDB and packages from npm. Their copyright
notices and licenses are in /usr/lib/balsa/NOTICES.txt.
`

/** The tool settings and websites that some dependencies publish. */
const DEVELOPMENT_FILE = /^node_modules\/.*(\/\.|\.html$|\.sh$)/

const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/balsa',
  zsh: 'usr/share/zsh/vendor-completions/_balsa',
  fish: 'usr/share/fish/vendor_completions.d/balsa.fish',
}

/**
 * @param {object} payload
 * @param {ReadonlyMap<string, Buffer>} payload.files the program
 * @param {string} payload.node the path of the Node.js binary
 * @param {string} payload.arch Debian's name of the architecture
 * @param {string} payload.epoch the time of the commit, in seconds
 * @param {string} tree a directory for the package's contents
 * @param {string} target
 */
export function writeDebianPackage({ files, node, arch, epoch }, tree, target) {
  // Debian requires an address, and the project has none of its own.
  const maintainer = `The Balsa authors <${run('git', ['log', '-1', '--no-show-signature', '--format=%ce']).trim()}>`
  /** @type {Entry[]} */
  const entries = [
    ['usr/bin/balsa', read('scripts/release/launcher.sh'), 0o755],
    ['usr/lib/balsa/node', readFileSync(node), 0o755],
    // Takes the place of the compile cache, which root's commands would otherwise write under /usr, unknown to dpkg.
    ['usr/lib/balsa/dist/cli/code.cache', ''],
    ['usr/lib/systemd/system/balsa.service', packagedUnit(read('deploy/systemd/balsa.service'))],
    ['etc/needrestart/conf.d/balsa.conf', read('scripts/release/debian/needrestart.conf')],
    ['usr/share/lintian/overrides/balsa', read('scripts/release/debian/lintian-overrides')],
    ...documentation(maintainer, new Date(Number(epoch) * 1000)),
  ]
  for (const [path, content] of files)
    if (!DEVELOPMENT_FILE.test(path)) entries.push([`usr/lib/balsa/${path}`, content])
  for (const [shell, path] of Object.entries(COMPLETIONS))
    entries.push([path, run(process.execPath, ['dist/cli/main.js', 'completion', shell])])

  for (const [path, content, mode = 0o644] of [...entries, ...controlFiles(entries, arch, maintainer)]) {
    mkdirSync(dirname(join(tree, path)), { recursive: true })
    writeFileSync(join(tree, path), content, { mode })
  }
  run('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z3', '--build', tree, target], {
    SOURCE_DATE_EPOCH: epoch,
  })
}

/**
 * Makes the unit run the package's command.
 *
 * @param {string} unit
 */
function packagedUnit(unit) {
  return unit
    .replace(/^#.*/, '# One node per machine. To change a setting, run "systemctl edit balsa".')
    .replace(/^Description=.*/m, '$&\nDocumentation=man:balsa(1)')
    .replace(/^ExecStart=.* serve/m, 'ExecStart=/usr/bin/balsa serve')
}

/** @param {string} maintainer @param {Date} date @returns {Entry[]} */
function documentation(maintainer, date) {
  const generator = ['--import', './scripts/lib/preload.mjs', 'scripts/release/debian/manual.mjs']
  const manual = run(process.execPath, [...generator, version, date.toISOString().slice(0, 10)])
  const changelog = `balsa (${DEBIAN_VERSION}) stable; urgency=medium

  * Release ${version}. NEWS.gz lists the changes and the upgrade steps.

 -- ${maintainer}  ${date.toUTCString().replace('GMT', '+0000')}
`
  return [
    ['usr/share/man/man1/balsa.1.gz', gzipSync(manual, { level: 9 })],
    ['usr/share/doc/balsa/changelog.gz', gzipSync(changelog, { level: 9 })],
    ['usr/share/doc/balsa/NEWS.gz', gzipSync(read('CHANGELOG.md'), { level: 9 })],
    ['usr/share/doc/balsa/copyright', `Copyright ${date.getUTCFullYear()} The Balsa authors\n\n${LICENSES}`],
    // Minimal systems leave out /usr/share/doc.
    ['usr/share/balsa/node.json', read('deploy/systemd/node.json')],
  ]
}

/** @param {readonly Entry[]} entries @param {string} arch @param {string} maintainer @returns {Entry[]} */
function controlFiles(entries, arch, maintainer) {
  const kibibytes = entries.reduce(
    (sum, [, content]) => sum + Math.ceil(Buffer.byteLength(content) / 1024),
    0,
  )
  const control = `Package: balsa
Version: ${DEBIAN_VERSION}
Architecture: ${arch}
Maintainer: ${maintainer}
Installed-Size: ${kibibytes}
Depends: libatomic1, libc6 (>= 2.28), libgcc-s1 | libgcc1, libstdc++6 (>= 5.2)
Section: database
Priority: optional
Description: ${DESCRIPTION}
`
  let [conffiles, md5sums] = ['', '']
  for (const [path, content] of entries) {
    if (path.startsWith('etc/')) conffiles += `/${path}\n`
    else md5sums += `${createHash('md5').update(content).digest('hex')}  ${path}\n`
  }
  /** @type {Entry[]} */
  const scripts = ['preinst', 'postinst', 'prerm', 'postrm'].map((name) => [
    `DEBIAN/${name}`,
    read(`scripts/release/debian/${name}`).replaceAll('@VERSION@', DEBIAN_VERSION),
    0o755,
  ])
  return [
    ['DEBIAN/control', control],
    ['DEBIAN/conffiles', conffiles],
    ['DEBIAN/md5sums', md5sums],
    ...scripts,
  ]
}

/** @param {string} path */
function read(path) {
  return readFileSync(join(ROOT, path), 'utf8')
}

/** @param {string} program @param {string[]} args */
function run(program, args, env = {}) {
  return execFileSync(program, args, { cwd: ROOT, env: { ...process.env, ...env }, encoding: 'utf8' })
}
