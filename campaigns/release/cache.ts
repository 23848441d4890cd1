// The directory that the executable unpacks its program into.
import assert from 'node:assert/strict'
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { reservePorts } from '../../test/support/ports.ts'
import {
  Background,
  BARE,
  executable,
  RELEASE,
  ROOT,
  run,
  statusWhen,
  succeeds,
  version,
  work,
} from './machine.ts'

const UNSHARE = ['unshare', '--map-root-user', '--mount'] as const
const ADVICE = 'Set XDG_CACHE_HOME to a writable directory that allows executables, or install the .deb.'

export async function refuseSharedDirectory(): Promise<void> {
  const shared = join(work, 'shared', `balsa-${process.getuid!()}`)
  mkdirSync(shared, { recursive: true })
  chmodSync(shared, 0o777)
  const env = { XDG_CACHE_HOME: join(work, 'shared'), TMPDIR: join(RELEASE, 'SHA256SUMS') }
  await assert.rejects(
    run([executable('x64'), '--version'], env),
    /only you can access[^]*Set XDG_CACHE_HOME/,
  )
  assert.deepEqual(readdirSync(shared), [])
}

/** The directories of the releases in a cache. */
function releasesIn(base: string): string[] {
  const own = join(base, `balsa-${process.getuid!()}`)
  return readdirSync(own).map((name) => join(own, name))
}

export async function repairCache(): Promise<void> {
  const env = { XDG_CACHE_HOME: mkdtempSync(join(work, 'cache-')), TMPDIR: executable('x64') }
  const startMany = async (): Promise<void> => {
    const starts = Array.from({ length: 4 }, () => run([executable('x64'), '--version'], env))
    for (const output of await Promise.all(starts)) assert.ok(output.includes(version), output)
  }
  await startMany()
  for (const entry of readdirSync(env.XDG_CACHE_HOME, { recursive: true, withFileTypes: true })) {
    const file = join(entry.parentPath, entry.name)
    if (entry.isFile() && file.endsWith('.js')) writeFileSync(file, Buffer.alloc(statSync(file).size))
  }
  await startMany()
}

export async function removeOldCache(): Promise<void> {
  const [client, peer] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
  const base = mkdtempSync(join(work, 'cache-'))
  const env = { ...BARE, HOME: executable('x64'), TMPDIR: base, BALSA_ENDPOINTS: client }
  const balsa = (...args: string[]) => run([executable('x64'), ...args], env)
  const old = join(base, `balsa-${process.getuid!()}`, '0.0.1-0123456789abcdef')
  {
    const serve = ['serve', '--data', 'old-cache', '--listen', client!, '--peer-listen', peer!]
    await using node = new Background([executable('x64'), ...serve], env)
    await statusWhen(balsa, () => true)
    assert.ok(node.output.includes(`warning: running from ${base}`), node.output)
    // Now the node looks like one of 0.3.0 that has run for years.
    renameSync(releasesIn(base)[0]!, old)
    for (const path of ['start.cjs', '.']) utimesSync(join(old, path), 0, 0)
    await balsa('put', 'greeting', 'hello')
    assert.ok(releasesIn(base).includes(old))
  }
  const current = releasesIn(base).find((each) => each !== old)!
  rmSync(join(current, '.verified'))
  await balsa('--version')
  assert.deepEqual(releasesIn(base), [current])
}

export function mountObstacle(): string | false {
  return (
    !succeeds([...UNSHARE, 'mount', '-t', 'tmpfs', 'none', work]) &&
    'mounting in a private namespace is not permitted'
  )
}

export async function useBadMounts(): Promise<void> {
  const bad = join(work, 'mount')
  mkdirSync(bad)
  const backup = join(work, 'recorded.balsa')
  writeFileSync(backup, gunzipSync(readFileSync(join(ROOT, 'test/recorded/release-20f94b7f/backup.gz'))))
  /** Runs a script with a tmpfs at $BAD. */
  const withMount = (options: string, script: string) =>
    run([...UNSHARE, 'sh', '-ec', `mount -t tmpfs -o ${options} none "$BAD"\n${script}`], {
      ...{
        PATH: process.env.PATH,
        BALSA: executable('x64'),
        BAD: bad,
        GOOD: mkdtempSync(join(work, 'good-')),
      },
      ...{ HOME: bad, TMPDIR: bad, BACKUP: backup },
    })
  const reasons = { ro: 'read-only file system', noexec: 'it is mounted noexec', 'size=1m': 'no space left' }
  for (const [options, reason] of Object.entries(reasons)) {
    await assert.rejects(
      withMount(options, '"$BALSA" --version'),
      (error: { code: number; stderr: string }) => {
        const [, cache, temporary, advice] = error.stderr.split('\n')
        assert.ok(cache?.startsWith(`  ${bad}/.cache: `) && cache.includes(reason), error.stderr)
        assert.ok(temporary?.startsWith(`  ${bad}: `) && temporary.includes(reason), error.stderr)
        assert.deepEqual([advice, error.code], [ADVICE, 2])
        return true
      },
    )
    // The advice works, and so does the fallback. A restore needs LevelDB's addons.
    for (const variable of ['XDG_CACHE_HOME', 'TMPDIR'])
      await withMount(options, `${variable}=$GOOD "$BALSA" restore "$BACKUP" --dir "$GOOD/restored"`)
  }
  // As in a container with a read-only root, whose image has the program unpacked already.
  const output = await withMount(
    'rw',
    '"$BALSA" --version >&2; mount -o remount,ro "$BAD"; "$BALSA" --version',
  )
  assert.ok(output.includes(version), output)
}
