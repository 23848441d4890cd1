import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { reservePorts } from '../../test/support/ports.ts'
import { run, type User } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { installPackages } from './python.ts'
import { MissingDependencyError, startNode, type Checks, type Suite } from './suite.ts'

/** Patroni stores its leader and settings through the JSON gateway, and fails over the PostgreSQL primary. */
export const patroni: Suite = {
  name: 'patroni',
  needs: 'PostgreSQL (Debian: postgresql), Python 3.15 and PyPI',
  run: testPatroni,
}

const PACKAGES = ['patroni[etcd3]==4.1.6', 'psycopg[binary]==3.3.11']
const SCOPE = 'balsa-compat'
/** Seconds after which Patroni considers an unresponsive primary dead. */
const TTL = 20

async function testPatroni(checks: Checks): Promise<void> {
  const programs = await install()
  await using balsa = await startNode()
  const ports = await reservePorts(4)
  await using n1 = new PostgresNode('n1', balsa.nodes[0]!.clientAddress, ports.slice(0, 2), programs)
  await using n2 = new PostgresNode('n2', balsa.nodes[0]!.clientAddress, ports.slice(2), programs)
  const control = (...args: string[]): Promise<string> => n1.control(...args)
  /** @returns whether the condition held within `seconds` */
  const eventually = (name: string, seconds: number, condition: () => Promise<boolean>): Promise<boolean> =>
    checks.check(name, () =>
      until(name, () => condition().catch(() => false), {
        timeoutMs: seconds * 1000,
        evidence: () => `\n${n1.log}\n${n2.log}`,
      }),
    )

  n1.start()
  if (!(await eventually('n1 becomes primary', 60, () => n1.is('primary')))) return
  n2.start()
  if (!(await eventually('n2 becomes its replica', 60, () => n2.is('replica')))) return
  await checks.check('a write on n1', () =>
    n1.sql('create table t(i int); insert into t select generate_series(1,1000)'),
  )
  await eventually('reaches n2', 10, async () => (await n2.sql('select count(*) from t')) === '1000')
  await eventually('patronictl lists both', 15, async () => /n2.*streaming/.test(await control('list')))
  await checks.check('the settings can be changed', () =>
    control('edit-config', '--force', '-s', 'maximum_lag_on_failover=2000000'),
  )
  await eventually('and n2 sees it', 15, async () => (await n2.settings()).includes('2000000'))

  await checks.check('a switchover is accepted', () =>
    control('switchover', SCOPE, '--leader', 'n1', '--candidate', 'n2', '--force'),
  )
  if (!(await eventually('n2 is primary', 30, () => n2.is('primary')))) return
  await eventually('n1 follows', 60, () => n1.is('replica'))
  const streams = async (): Promise<boolean> =>
    (await n2.sql('select state from pg_stat_replication')) === 'streaming'
  await eventually('and streams', 30, streams)

  await n2.kill()
  if (!(await eventually('kill -9 of the primary: n1 takes over', 60, () => n1.is('primary')))) return
  // It reports itself as primary as soon as it holds the key, shortly before PostgreSQL accepts writes.
  await eventually(
    'accepts writes',
    10,
    async () => (await n1.sql('insert into t values (0) returning i')) === '0',
  )
  await checks.check('and has all rows', async () =>
    assert.equal(await n1.sql('select count(*) from t'), '1001'),
  )
  n2.start()
  await eventually('n2 comes back as a replica', 60, () => n2.is('replica'))
  await eventually('with the new row', 20, async () => (await n2.sql('select count(*) from t')) === '1001')
  await checks.check('pause and resume', async () => {
    await control('pause', '--wait')
    await control('resume', '--wait')
  })
  const stopped = n1.stop()
  // Long before the key would expire.
  await eventually('a clean stop of n1 releases the leader key', 12, () => n2.is('primary'))
  await stopped
  await n2.stop()
  await checks.check('patronictl removes the keys', () => n1.remove())
}

interface Programs {
  /** The directory with PostgreSQL's binaries. */
  readonly postgres: string
  readonly python: string
  /** Where Patroni is installed. */
  readonly packages: string
  /** PostgreSQL refuses to run as root. */
  readonly user: User | undefined
  /** The working directory, owned by `user`. */
  readonly folder: string
}

async function install(): Promise<Programs> {
  const postgres = postgresDir()
  if (postgres === undefined) throw new MissingDependencyError('the PostgreSQL server is not installed')
  const isRoot = process.getuid?.() === 0
  const id = async (flag: string): Promise<number> => Number(await run('id', [flag, 'postgres']))
  const user = isRoot
    ? await Promise.all([id('-u'), id('-g')]).then(
        ([uid, gid]) => ({ uid, gid }),
        () => undefined,
      )
    : undefined
  if (isRoot && user === undefined)
    throw new MissingDependencyError('running as root requires a user named postgres')

  const dir = temporaryDirectory()
  if (user !== undefined) chownSync(dir, user.uid, user.gid)
  const packages = join(dir, 'packages')
  // That user may not have access to the default Python.
  const which = ['-c', 'import sys; print(sys.executable)']
  const python = await run('python3', which, { ...(user && { user }) }).then(
    (text) => text.trim(),
    () => undefined,
  )
  if (python === undefined) throw new MissingDependencyError('python3 is not installed')
  await installPackages(packages, PACKAGES, python)
  return { postgres, python, packages, user, folder: dir }
}

/** Debian installs the binaries outside the PATH, in one directory per version. */
function postgresDir(): string | undefined {
  const debian = '/usr/lib/postgresql'
  const versions = existsSync(debian) ? readdirSync(debian).toSorted((a, b) => Number(b) - Number(a)) : []
  const folders = [
    ...versions.map((version) => join(debian, version, 'bin')),
    ...(process.env.PATH ?? '').split(delimiter),
  ]
  return folders.find((dir) => existsSync(join(dir, 'initdb')))
}

/** A PostgreSQL server and the Patroni process that manages it. */
class PostgresNode implements AsyncDisposable {
  readonly #programs: Programs
  readonly #dir: string
  readonly #settings: string
  readonly #url: string
  readonly #port: number
  readonly #onExit = (): void => this.#kill()
  #process: ChildProcess | undefined

  constructor(name: string, store: string, [api, port]: readonly number[], programs: Programs) {
    this.#programs = programs
    this.#dir = join(programs.folder, name)
    this.#settings = join(this.#dir, 'patroni.yml')
    this.#url = `http://127.0.0.1:${api}`
    this.#port = port!
    mkdirSync(this.#dir)
    if (programs.user) chownSync(this.#dir, programs.user.uid, programs.user.gid)
    const address = `127.0.0.1:${port}`
    const settings = {
      scope: SCOPE,
      name,
      restapi: { listen: `127.0.0.1:${api}`, connect_address: `127.0.0.1:${api}` },
      etcd3: { hosts: [store] },
      bootstrap: {
        dcs: {
          ...{ ttl: TTL, loop_wait: 5, retry_timeout: 5 },
          postgresql: { use_pg_rewind: true, parameters: { max_connections: 30, shared_buffers: '16MB' } },
        },
        initdb: [{ encoding: 'UTF8' }, { locale: 'C' }, 'data-checksums', { auth: 'trust' }],
      },
      postgresql: {
        ...{ listen: address, connect_address: address, bin_dir: programs.postgres },
        data_dir: this.#data,
        pg_hba: [
          'local all all trust',
          'host all all 127.0.0.1/32 trust',
          'host replication all 127.0.0.1/32 trust',
        ],
        parameters: { unix_socket_directories: this.#dir },
        authentication: {
          superuser: { username: 'postgres', password: 'x' },
          replication: { username: 'replicator', password: 'x' },
          rewind: { username: 'rewinder', password: 'x' },
        },
      },
    }
    // JSON is valid YAML.
    writeFileSync(this.#settings, JSON.stringify(settings))
    process.once('exit', this.#onExit)
  }

  get #data(): string {
    return join(this.#dir, 'data')
  }

  get #spawnOptions() {
    const { packages, user } = this.#programs
    return { env: { PYTHONPATH: packages, HOME: this.#dir }, ...(user && { user }) }
  }

  /** The tail of Patroni's log. */
  get log(): string {
    return readFileSync(join(this.#dir, 'log'), 'utf8').slice(-2000)
  }

  start(): void {
    const log = openSync(join(this.#dir, 'log'), 'a')
    const { env, user } = this.#spawnOptions
    this.#process = spawn(this.#programs.python, ['-m', 'patroni', this.#settings], {
      ...user,
      env: { ...process.env, ...env },
      stdio: ['ignore', log, log],
    })
  }

  /** Kills Patroni and PostgreSQL with SIGKILL. */
  async kill(): Promise<void> {
    const child = this.#process
    this.#kill()
    if (child !== undefined) await once(child, 'exit')
  }

  /** Asks Patroni to stop, which stops PostgreSQL first. */
  async stop(): Promise<void> {
    const child = this.#process!
    this.#process = undefined
    const ended = once(child, 'exit')
    child.kill()
    await ended
  }

  #kill(): void {
    if (this.#process === undefined) return
    this.#process.kill('SIGKILL')
    this.#process = undefined
    const file = join(this.#data, 'postmaster.pid')
    if (existsSync(file)) process.kill(Number(readFileSync(file, 'utf8').split('\n')[0]), 'SIGKILL')
  }

  async is(role: 'primary' | 'replica'): Promise<boolean> {
    return (await fetch(`${this.#url}/${role}`)).ok
  }

  async settings(): Promise<string> {
    return (await fetch(`${this.#url}/config`)).text()
  }

  async sql(command: string): Promise<string> {
    const where = ['-h', '127.0.0.1', '-p', `${this.#port}`, '-U', 'postgres', '-d', 'postgres']
    return (
      await run(join(this.#programs.postgres, 'psql'), [...where, '-AtXqc', command], this.#spawnOptions)
    ).trim()
  }

  control(...args: readonly string[]): Promise<string> {
    return this.#control(args)
  }

  /** Removes Patroni's keys from the store, confirming its prompts. */
  remove(): Promise<string> {
    return this.#control(['remove', SCOPE], `${SCOPE}\nYes I am aware\n`)
  }

  #control(args: readonly string[], input = ''): Promise<string> {
    const program = [join(this.#programs.packages, 'bin/patronictl'), '-c', this.#settings]
    return run(this.#programs.python, [...program, ...args], {
      ...this.#spawnOptions,
      input,
      timeoutMs: 60_000,
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    process.off('exit', this.#onExit)
    await this.kill()
  }
}
