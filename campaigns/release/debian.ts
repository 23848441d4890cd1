// The contents of the Debian package.
import assert from 'node:assert/strict'
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { programFiles } from '../../scripts/release/contents.mjs'
import { COMMANDS } from '../../src/cli/program.ts'
import { DEBIAN_PACKAGE, installPackage, RELEASE, run, version, work } from './machine.ts'
import { PREVIOUS } from './previous.ts'

/** The version of the unrelated package named balsa in Debian 12. */
const MAIL_CLIENT = '2.6.4-2'

/** This release's launcher may set variables that the previous program does not know. */
const PREVIOUS_COMMAND =
  '#!/bin/sh\nexec "${0%/*}/../lib/balsa/node" "${0%/*}/../lib/balsa/dist/cli/main.js" "$@"\n'

export async function lint(): Promise<void> {
  const packages = ['amd64', 'arm64'].map((arch) => join(RELEASE, `balsa_${version}_${arch}.deb`))
  await run(['sh', '-c', 'lintian --fail-on error "$@" >&2', 'sh', ...packages])
}

/** Checks the files that other programs read: man, the shells, needrestart and apt. */
export async function checkIntegration(): Promise<void> {
  const root = await installPackage()
  const env = { PATH: `${root}/usr/bin:/usr/bin:/bin`, LC_ALL: 'C.UTF-8' }
  const bash = (line: string) => run(['bash', '--norc', '-ec', line], env, root)

  assert.equal(await bash('man --warnings -M usr/share/man balsa 2>&1 >/dev/null'), '')
  const manual = await bash('man -M usr/share/man balsa')
  for (const name of [...Object.keys(COMMANDS), 'members add'])
    assert.ok(manual.includes(`\n   balsa ${name}\n`), name)
  for (const flag of (await bash('balsa help; balsa help serve')).match(/--[a-z-]+/g)!)
    assert.ok(manual.includes(flag), flag)
  assert.ok(manual.includes("balsa watch config/ --exec 'nginx -s reload'"))

  const complete = 'COMP_LINE="balsa memb" COMP_POINT=10 _balsa balsa memb; echo $COMPREPLY'
  assert.equal(await bash(`. usr/share/bash-completion/completions/balsa; ${complete}`), 'members\n')
  await bash('balsa completion zsh | cmp - usr/share/zsh/vendor-completions/_balsa')
  await bash('balsa completion fish | cmp - usr/share/fish/vendor_completions.d/balsa.fish')

  const rule = readFileSync(join(root, 'etc/needrestart/conf.d/balsa.conf'), 'utf8')
  const lookUp =
    'print $nrconf{override_rc}{$_} for grep { "balsa.service" =~ $_ } keys %{$nrconf{override_rc}}'
  assert.equal(await run(['perl', '-e', rule + lookUp]), '0')

  const own = await run(['dpkg-deb', '--field', DEBIAN_PACKAGE, 'Version'])
  await run(['dpkg', '--compare-versions', own.trim(), 'gt', MAIL_CLIENT])
  const desktop = await installPackage(await buildPackage(join(work, 'mail-client'), MAIL_CLIENT))
  await assert.rejects(installPackage(DEBIAN_PACKAGE, desktop), { stderr: /unrelated mail client/ })
  const configure = [join(root, 'var/lib/dpkg/info/balsa.postinst'), 'configure', MAIL_CLIENT] as const
  assert.match(await run(configure, { ...env, DPKG_ROOT: root }), /To run a node/)
}

/**
 * The previous release's program and unit in this release's layout, which is much quicker than building that release.
 *
 * @param tree a build of it
 */
export async function previousPackage(tree: string): Promise<string> {
  const contents = join(work, 'previous-package')
  if (existsSync(`${contents}.deb`)) return `${contents}.deb`
  const program = join(contents, 'usr/lib/balsa')
  await run(['dpkg-deb', '--extract', DEBIAN_PACKAGE, contents])
  rmSync(join(contents, 'etc'), { recursive: true })
  for (const part of ['dist', 'protos', 'node_modules']) rmSync(join(program, part), { recursive: true })
  for (const file of programFiles(tree, 'x64')) cpSync(join(tree, file), join(program, file))
  const unit = readFileSync(join(tree, 'deploy/systemd/balsa.service'), 'utf8')
  writeFileSync(
    join(contents, 'usr/lib/systemd/system/balsa.service'),
    unit.replace(/(?<=^ExecStart=).*(?= serve)/m, '/usr/bin/balsa'),
  )
  cpSync(join(tree, 'deploy/systemd/node.json'), join(contents, 'usr/share/balsa/node.json'))
  writeFileSync(join(contents, 'usr/bin/balsa'), PREVIOUS_COMMAND)
  // The tilde sorts it before this build, even while that has the same version.
  return buildPackage(contents, `${PREVIOUS.debianVersion}~`)
}

/** Builds a package with no maintainer scripts. */
async function buildPackage(contents: string, packageVersion: string): Promise<string> {
  const control = await run(['dpkg-deb', '--field', DEBIAN_PACKAGE])
  mkdirSync(join(contents, 'DEBIAN'), { recursive: true })
  writeFileSync(join(contents, 'DEBIAN/control'), control.replace(/(?<=^Version: ).*/m, packageVersion))
  await run(['dpkg-deb', '-Znone', '--build', contents])
  return `${contents}.deb`
}
