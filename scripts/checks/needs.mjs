// Installs what checks need besides npm's packages. Nothing fails here: a check that lacks a program reports a skip.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const ROOT = fileURLToPath(new URL('../../', import.meta.url))

/** The etcd release that Balsa is compatible with. */
export const ETCD_RELEASE = 'v3.7.4'

const TOOLS = join(ROOT, '.cache', 'tools')

const INSTALL_TIMEOUT_MS = 15 * 60_000

/** For each need: the program that shows that it is met, and the packages that have it. */
const PACKAGES = {
  age: { program: 'age', debian: 'age' },
  caddy: { program: 'caddy', conda: 'caddy' },
  chromium: { program: 'chromium', debian: 'chromium' },
  go: { program: 'go', conda: 'go' },
  grpcurl: { program: 'grpcurl', conda: 'grpcurl=1.9.3' },
  h2load: { program: 'h2load', debian: 'nghttp2-client' },
  haproxy: { program: 'haproxy', debian: 'haproxy' },
  helm: { program: 'helm', conda: 'kubernetes-helm' },
  'kube-apiserver': { program: 'kube-apiserver', conda: 'kubernetes-server=1.34' },
  lintian: { program: 'lintian', debian: 'lintian' },
  // Neither Debian nor conda-forge has Maven 3.10.
  maven: { program: 'mvn' },
  nginx: { program: 'nginx', debian: 'nginx' },
  postgresql: { program: 'pg_createcluster', debian: 'postgresql' },
  prometheus: { program: 'prometheus', debian: 'prometheus' },
  protoc: { program: 'protoc', conda: 'libprotobuf=7.35.1' },
  qemu: {
    program: 'qemu-aarch64-static',
    debian: 'qemu-user-static libatomic1-arm64-cross libstdc++6-arm64-cross',
  },
  ruff: { program: 'ruff', conda: 'ruff=0.16.9' },
  shellcheck: { program: 'shellcheck', conda: 'shellcheck=0.11.0' },
  spin: { program: 'spin', debian: 'spin' },
  strace: { program: 'strace', debian: 'strace' },
  systemd: { program: 'systemd-analyze', debian: 'systemd' },
  xfsprogs: { program: 'mkfs.xfs', debian: 'xfsprogs' },
}

/** @typedef {keyof typeof PACKAGES | 'etcd'} Need */

/**
 * Installs what is missing: Debian's packages if this is root, and the rest into `.cache/tools`.
 *
 * @param {readonly Need[]} needs
 * @param {NodeJS.ProcessEnv} env
 * @returns {NodeJS.ProcessEnv} the environment in which the programs are found
 */
export function provide(needs, env) {
  return needs.reduce(
    (found, need) => (need === 'etcd' ? provideEtcd(found) : providePackage(need, found)),
    env,
  )
}

/**
 * @param {keyof typeof PACKAGES} need
 * @param {NodeJS.ProcessEnv} env
 */
function providePackage(need, env) {
  /** @type {{ program: string, debian?: string, conda?: string }} */
  const { program, debian, conda } = PACKAGES[need]
  const prefix = join(TOOLS, need)
  const withPrefix = { ...env, PATH: `${env.PATH}${delimiter}${join(prefix, 'bin')}` }
  if (isOnPath(program, withPrefix)) return withPrefix
  console.error(`installing ${need}`)
  if (debian !== undefined && process.getuid?.() === 0) {
    const install = () =>
      run('apt-get', ['install', '--yes', '--no-install-recommends', ...debian.split(' ')], env)
    if (!install() && run('apt-get', ['update'], env)) install()
  } else if (conda !== undefined)
    run('micromamba', ['create', '--yes', '--prefix', prefix, '--channel', 'conda-forge', conda], env)
  if (!isOnPath(program, withPrefix)) console.error(`could not install ${need}: put ${program} on the PATH`)
  return withPrefix
}

/**
 * @param {NodeJS.ProcessEnv} env
 */
function provideEtcd(env) {
  const withGo = providePackage('go', env)
  const dir = etcdDirectory(withGo)
  if (dir === undefined) return env
  return { ...withGo, ETCD: join(dir, 'etcd'), ETCDCTL: join(dir, 'etcdctl'), ETCDUTL: join(dir, 'etcdutl') }
}

/**
 * The directory with `etcd`, `etcdctl` and `etcdutl`: that of $ETCD if it has the right release, or else a build that
 * is kept for later runs.
 *
 * @param {NodeJS.ProcessEnv} env
 * @returns {string | undefined} undefined if Go cannot build them
 */
export function etcdDirectory(env) {
  const dir = join(TOOLS, `etcd-${ETCD_RELEASE}`)
  const found = [...(env.ETCD ? [dirname(env.ETCD)] : []), dir].find(hasEtcd)
  if (found !== undefined) return found
  console.error(`building etcd ${ETCD_RELEASE}, which takes a few minutes`)
  rmSync(dir, { recursive: true, force: true })
  mkdirSync(dir, { recursive: true })
  const goEnv = { ...env, GOBIN: dir, GOFLAGS: `${env.GOFLAGS ?? ''} -mod=mod -buildvcs=false` }
  const modules = ['server', 'etcdctl', 'etcdutl'].map((name) => `go.etcd.io/etcd/${name}/v3@${ETCD_RELEASE}`)
  const steps = [
    ['mod', 'init', 'balsa.invalid/etcd'],
    ['get', '-tool', ...modules],
    ['install', 'tool'],
  ]
  if (!steps.every((args) => run('go', args, goEnv, dir))) return undefined
  renameSync(join(dir, 'server'), join(dir, 'etcd'))
  return dir
}

/** @param {string} dir */
function hasEtcd(dir) {
  return Object.entries({ etcd: '--version', etcdctl: 'version', etcdutl: 'version' }).every(([name, flag]) =>
    spawnSync(join(dir, name), [flag], { encoding: 'utf8' }).stdout?.includes(`: ${ETCD_RELEASE.slice(1)}\n`),
  )
}

/**
 * @param {string} program
 * @param {NodeJS.ProcessEnv} env
 */
function isOnPath(program, { PATH = '' }) {
  return PATH.split(delimiter).some((dir) => existsSync(join(dir, program)))
}

/**
 * Runs an installer, and prints the end of its output only if it fails.
 *
 * @param {string} program
 * @param {string[]} args
 * @param {NodeJS.ProcessEnv} env
 */
function run(program, args, env, cwd = ROOT) {
  const options = {
    cwd,
    env: { ...env, DEBIAN_FRONTEND: 'noninteractive' },
    timeout: INSTALL_TIMEOUT_MS,
    maxBuffer: 2 ** 28,
  }
  const { status, stderr, error } = spawnSync(program, args, options)
  if (status !== 0)
    console.error(`${program} ${args[0]} failed: ${error?.message ?? String(stderr).trim().slice(-300)}`)
  return status === 0
}
