import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { BARE, executable, RELEASE, ROOT, run, statusWhen, succeeds, version } from './machine.ts'

export const isImage = (name: string): boolean => name.includes('balsa-image-')

/** Without a local engine, starts the one that .ci/docker would, if that exists, until this process exits. */
export async function startEngine(): Promise<void> {
  const lab = resolve(ROOT, process.env.BALSA_SHARED ?? '../shared', 'docker-lab')
  if (succeeds(['docker', 'info']) || !existsSync(join(lab, 'engine-up.sh'))) return
  console.log(
    'Starting a Docker engine. Its base image is a stand-in, so do not publish an image that it builds.',
  )
  const state = mkdtempSync(join(tmpdir(), 'balsa-engine-'))
  process.once('exit', () => {
    spawnSync('bash', [join(lab, 'engine-down.sh'), state], { stdio: 'ignore' })
    rmSync(state, { recursive: true, force: true })
  })
  await run(['bash', join(lab, 'engine-up.sh'), state])
  await run(['bash', join(ROOT, 'scripts/checks/base-image.sh')])
}

export function imageObstacle(): string | false {
  if (!succeeds(['docker', 'info'])) return 'no Docker engine found'
  return (
    !(existsSync(RELEASE) && readdirSync(RELEASE).some(isImage)) && 'the release was built without an engine'
  )
}

export async function useImage(): Promise<void> {
  const docker = (...args: string[]) => run(['docker', ...args])
  const tag = `balsa:${version}`
  // Otherwise, the engine would use what it has built instead of the archive.
  await docker('image', 'rm', '--force', tag)
  await docker('load', '--input', join(RELEASE, readdirSync(RELEASE).find(isImage)!))
  const serve = ['serve', '--advertise', '127.0.0.1:7001', '--peer-advertise', '127.0.0.1:8001']
  const options = ['--pull=never', '--network=none', '--env=BALSA_INSECURE=on', '--env=BALSA_BOOTSTRAP=on']
  const id = (await docker('run', '--detach', ...options, tag, ...serve)).trim()
  try {
    const balsa = (...args: string[]) => docker('exec', id, 'balsa', ...args)
    await statusWhen(balsa, () => true).catch(async () =>
      assert.fail(await run(['sh', '-c', 'docker logs "$0" 2>&1', id])),
    )
    await balsa('put', 'greeting', 'hello')
    assert.equal(await balsa('get', 'greeting'), 'hello\n')
    assert.equal(await balsa('--version'), await run([executable('x64'), '--version'], BARE))
  } finally {
    await docker('rm', '--force', '--volumes', id)
  }
}
