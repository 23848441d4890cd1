// The unit and the Debian package's scripts, under a real systemd.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../test/support/until.ts'
import { boot, type BootedMachine } from './boot.ts'
import { DEBIAN_PACKAGE, executable, installPackage, ROOT, run, statusWhen } from './machine.ts'
import { PREVIOUS } from './previous.ts'

const ENABLED_LINK = '/etc/systemd/system/multi-user.target.wants/balsa.service'

export async function verifyUnit(): Promise<void> {
  const root = await installPackage()
  const units = join(root, 'usr/lib/systemd/system')
  writeFileSync(join(units, 'sysinit.target'), '[Unit]\n')
  // It only warns about a setting that it ignores.
  const warnings = await run([
    'sh',
    '-c',
    'systemd-analyze verify --man=no --root="$0" balsa.service 2>&1',
    root,
  ])
  const hasBackoff = Number(/\d+/.exec(await run(['systemd-analyze', '--version']))) >= 254
  assert.equal(hasBackoff ? warnings : warnings.replaceAll(/.*'Restart(Steps|MaxDelaySec)'.*\n/g, ''), '')
}

/** Follows docs/systemd.md for other distributions. */
export async function runExecutable(usr: string): Promise<void> {
  await using machine = await boot(usr)
  const program = '/usr/local/bin/balsa'
  const { sh, balsa, property, configure, addCertificates, init, serving } = operatorOf(machine, program)
  const read = (name: string): string => readFileSync(join(ROOT, 'deploy/systemd', name), 'utf8')
  machine.write(program, readFileSync(executable('x64')), 0o755)
  machine.write(
    'etc/systemd/system/balsa.service',
    read('balsa.service').replace(/(?<=^ExecStart=).*(?= serve)/m, program),
  )
  configure(read('node.json'))
  await addCertificates()
  await init()
  await sh('systemctl enable --now balsa')
  await serving()
  await balsa('put', 'greeting', 'hello')
  await sh('systemctl stop balsa')
  assert.equal(await property('Result'), 'success')
  assert.doesNotMatch(await sh('cat /run/balsa.log'), /"level":"(warn|error|fatal)"|^balsa:/m)
}

/** Installs, reinstalls, removes and purges the package. */
export async function runPackage(usr: string): Promise<void> {
  await using machine = await boot(usr)
  const { sh, dpkg, balsa, property, configure, addCertificates, init, serving, refused } =
    operatorOf(machine)
  machine.write('new.deb', readFileSync(DEBIAN_PACKAGE))
  assert.match(await dpkg('--install /new.deb'), /To run a node/)
  assert.deepEqual([await property('UnitFileState'), await property('ActiveState')], ['disabled', 'inactive'])
  configure(await sh('cat /usr/share/balsa/node.json'))
  await addCertificates()
  await sh('systemctl enable --now balsa')
  await refused(/balsa init/)
  // The directory now exists, and systemd does not change the owner of what root adds to it.
  await init()
  await sh('systemctl start balsa')
  const crashed = await serving()
  await balsa('put', 'greeting', 'hello')
  await sh(`kill -9 ${crashed}`)
  const pid = await serving(crashed)

  assert.match(await dpkg('--install /new.deb'), /no node was started or restarted/)
  await sh('head -c -100000 /new.deb >/truncated.deb')
  await assert.rejects(dpkg('--install /truncated.deb'))
  assert.match(await dpkg('--status balsa'), /^Status: install ok installed$/m)
  assert.equal(await dpkg('--verify balsa'), '')

  await sh('mkdir -p /image/var/lib/dpkg')
  for (const action of ['--install /new.deb', '--purge balsa'])
    assert.doesNotMatch(
      await dpkg(`--root=/image --force-script-chrootless ${action}`),
      /kept|found \/etc|still running/,
    )
  assert.equal(await property('UnitFileState'), 'enabled')

  machine.write('usr/sbin/policy-rc.d', '#!/bin/sh\nexit 101\n', 0o755)
  assert.match(await dpkg('--remove balsa'), new RegExp(`process ${pid} is still running`))
  await sh('rm /usr/sbin/policy-rc.d')
  await dpkg('--install /new.deb')
  assert.equal(await serving(), pid)

  assert.match(await dpkg('--remove balsa'), /data was kept/)
  assert.deepEqual([await property('LoadState'), await property('ActiveState')], ['not-found', 'inactive'])
  await sh(`test -L ${ENABLED_LINK} && test ! -e /proc/${pid} && test ! -e /usr/lib/balsa`)
  assert.match(await dpkg('--purge balsa'), /kept \/var\/lib\/private\/balsa[^]*kept \/etc\/balsa/)
  await sh(`test ! -L ${ENABLED_LINK} && test ! -e /etc/needrestart`)

  assert.match(await dpkg('--install /new.deb'), /To start the node/)
  await sh('systemctl enable --now balsa')
  await serving()
  assert.equal(await balsa('get', 'greeting'), 'hello\n')
  await sh('systemctl stop balsa')
  assert.equal(await property('Result'), 'success')
  assert.doesNotMatch(await sh('cat /run/balsa.log'), /"level":"(warn|error|fatal)"|^balsa:/m)
}

/** Upgrades from the previous release's package, and goes back to it. */
export async function replacePackage(usr: string, oldPackage: string): Promise<void> {
  await using machine = await boot(usr)
  const { sh, dpkg, balsa, property, configure, serving, refused } = operatorOf(machine)
  machine.write('old.deb', readFileSync(oldPackage))
  machine.write('new.deb', readFileSync(DEBIAN_PACKAGE))
  await dpkg('--install /old.deb')
  configure(await sh('cat /usr/share/balsa/node.json'))
  await sh('systemctl enable --now balsa')
  const old = await serving()
  await balsa('put', 'greeting', 'hello')

  const advice = await dpkg('--install /new.deb')
  assert.match(advice, /no node was started or restarted/)
  assert.equal(await property('UnitFileState'), 'enabled')
  assert.match(await property('Documentation'), /man:balsa/)
  assert.equal(await serving(), old)
  machine.write('etc/balsa/environment', `BALSA_MAX_FEATURE_LEVEL=${PREVIOUS.level}\n`)
  await sh('systemctl restart balsa')
  await refused(/--insecure/)
  await sh(`${/echo BALSA_INSECURE.*/.exec(advice)![0]} && systemctl restart balsa`)
  const upgraded = await serving(old)

  assert.match(await dpkg('--install /old.deb'), /going back to[^]*feature level/)
  assert.equal(await property('Documentation'), '')
  assert.equal(await serving(), upgraded)
  await sh('sed -i /FEATURE_LEVEL/d /etc/balsa/environment && systemctl restart balsa')
  await serving(upgraded)
  assert.equal(await balsa('get', 'greeting'), 'hello\n')
}

function operatorOf({ inside, write }: BootedMachine, program = '/usr/bin/balsa') {
  const sh = (line: string) => inside('sh', '-c', line)
  // The machine has the libraries, but no record of their packages.
  const dpkg = (args: string) => sh(`dpkg --force-depends ${args} 2>&1`)
  const tlsFlags: string[] = []
  const balsa = (...args: string[]) => inside(program, ...tlsFlags, ...args)
  const property = async (name: string) =>
    (await sh(`systemctl show --value --property=${name} balsa`)).trim()

  const configure = (example: string): void => {
    const config = JSON.parse(example.replaceAll('10.0.0.1', '127.0.0.1')) as object
    // The machine has only loopback, but a node treats a wildcard as reachable from others.
    const ports = { listen: '0.0.0.0:7001', peerListen: '0.0.0.0:8001' }
    write('etc/balsa/node.json', JSON.stringify({ ...config, ...ports, peers: { n1: '127.0.0.1:8001' } }))
    write('etc/systemd/system/balsa.service.d/log.conf', '[Service]\nStandardOutput=append:/run/balsa.log\n')
  }

  const addCertificates = async (): Promise<void> => {
    await inside(program, 'certs', 'init', '--dir=/certs', '--node=n1=127.0.0.1')
    await sh('useradd --system --user-group balsa')
    await sh('cd /certs && install -D -t /etc/balsa -g balsa -m 640 ca.crt ca.crl n1.crt n1.key')
    tlsFlags.push('--tls-ca=/certs/ca.crt')
  }
  const init = () => inside(program, 'init', '--config=/etc/balsa/node.json')

  /** Waits until systemd has given up on the node, and discards its log. */
  const refused = async (reason: RegExp): Promise<void> => {
    await until('the service to fail', async () => (await property('ActiveState')) === 'failed')
    assert.equal(await property('ExecMainStatus'), '2')
    assert.match(await sh('cat /run/balsa.log && rm /run/balsa.log'), reason)
  }

  /** Waits for a node other than the previous one, and checks its sandbox. */
  const serving = async (previous?: number): Promise<number> => {
    const { nodes } = await statusWhen(balsa, ({ nodes }) => nodes[0]!.pid !== previous).catch(async () =>
      assert.fail(await sh('systemctl status balsa; cat /run/balsa.log')),
    )
    const pid = nodes[0]!.pid!
    const read = (name: string) => inside('cat', `/proc/${pid}/${name}`)
    assert.equal(await property('MainPID'), `${pid}`)
    assert.match(await read('status'), /^Uid:\t[1-9][^]*^CapBnd:\t0+$[^]*^NoNewPrivs:\t1\nSeccomp:\t2/m)
    assert.match(await read('mounts'), /^\S+ \/ \S+ ro,/m)
    assert.match(await read('environ'), /MALLOC_ARENA_MAX=2/)
    return pid
  }
  return { sh, dpkg, balsa, property, configure, addCertificates, init, refused, serving }
}
