import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { FORMAT_VERSION } from '../../../src/storage/identity.ts'
import { recorded, unpackDirectory } from '../../recorded/recording.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { isInstalled, run } from '../../support/programs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn, balsaOk, realWorld } from '../support/balsa.ts'

const MAIN = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
const SERVICE = [61_234, 61_235] as const
const isRoot = process.geteuid?.() === 0
const canMount = await isInstalled(
  'unshare',
  '-rm',
  'mount',
  '--bind',
  temporaryDirectory(),
  temporaryDirectory(),
)

function treeOf(directory: string): string[] {
  const names = fs.readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return [directory, ...names.map((name) => join(directory, name))]
}

/** A directory behind a symlink, as systemd creates it. When running as root, the service user owns it. */
function stateDirectory({ isEmpty = false } = {}): { link: string; real: string } {
  const [link, real] = [
    join(temporaryDirectory(), 'balsa'),
    join(fs.realpathSync(temporaryDirectory()), 'balsa'),
  ]
  fs.mkdirSync(real, { mode: 0o750 })
  fs.symlinkSync(real, link)
  if (!isEmpty) unpackDirectory(FORMAT_VERSION, real)
  if (isRoot) for (const path of treeOf(real)) fs.chownSync(path, ...SERVICE)
  return { link, real }
}

function assertOwned(directory: string): void {
  const isForeign = ({ uid, gid }: fs.Stats) => uid !== SERVICE[0] || gid !== SERVICE[1]
  assert.deepEqual(
    treeOf(directory).filter((path) => isForeign(fs.lstatSync(path))),
    [],
  )
}

function backupFile(): string {
  const file = join(temporaryDirectory(), 'backup')
  fs.writeFileSync(file, recorded(FORMAT_VERSION, 'backup'))
  return file
}

const oneNode = (data: string) => ['--node', 'n1', '--members', 'n1', '--cluster-name', 'new', '--data', data]

describe('recovery commands run as root', needs('root'), () => {
  for (const command of ['recover', 'recover --force-new-cluster --yes', 'backup -']) {
    it(`keep the owner: ${command}`, async () => {
      const { link, real } = stateDirectory()
      const { exitCode, errors } = await balsa(...command.split(' '), '--data', link)
      assert.equal(exitCode, 0, errors)
      assertOwned(real)
    })
  }

  it('keep the owner: restore', async () => {
    for (const flagsFor of [oneNode, (dir: string) => ['--dir', dir]]) {
      const { link, real } = stateDirectory({ isEmpty: true })
      assert.equal((await balsa('restore', backupFile(), ...flagsFor(link))).exitCode, 0)
      assertOwned(real)
    }
  })

  it('keep the owner after a failure', async () => {
    const { link, real } = stateDirectory()
    fs.rmSync(join(real, 'state-1'), { recursive: true })
    assert.equal((await balsa('backup', '-', '--data', link)).exitCode, 4)
    assertOwned(real)
  })

  it('keep the owner after a signal', async () => {
    const { link, real } = stateDirectory()
    const world = realWorld()
    const watcher = fs.watch(join(real, 'log'), () => world.signals.emit('SIGINT'))
    const { exitCode } = await balsaIn(world, 'recover', '--data', link).finally(() => watcher.close())
    assert.equal(exitCode, 130)
    assertOwned(real)
  })

  it('keep the owner of the files in a volume that belongs to root', async () => {
    const { real } = stateDirectory()
    fs.chownSync(real, 0, SERVICE[1])
    await balsaOk('recover', '--data', real)
    assertOwned(join(real, 'log'))
    assert.equal(fs.statSync(real).uid, 0)
  })

  it("do not change the owner of symlink targets, or of anything outside a node's directory", async () => {
    const [{ real }, { real: other }] = [stateDirectory(), stateDirectory({ isEmpty: true })]
    const [linked, hardLinked] = [join(other, 'a'), join(other, 'b')]
    for (const file of [linked, hardLinked]) fs.writeFileSync(file, '')
    fs.symlinkSync(other, join(real, 'directory'))
    fs.symlinkSync(linked, join(real, 'file'))
    fs.linkSync(hardLinked, join(real, 'hard'))
    assert.equal((await balsa('recover', '--data', real)).exitCode, 0)
    assert.equal((await balsa('recover', '--data', other)).exitCode, 7)
    assert.deepEqual(
      [linked, hardLinked].map((file) => fs.statSync(file).uid),
      [0, 0],
    )
  })
})

describe('balsa recover --set-aside', () => {
  it('leaves a directory alone that merely has a `log`', async () => {
    const directory = temporaryDirectory()
    fs.mkdirSync(join(directory, 'log'))
    assert.equal((await balsa('recover', '--data', directory, '--set-aside')).exitCode, 7)
    assert.deepEqual(fs.readdirSync(directory), ['log'])
  })

  it('renames the target of a symlink, and leaves a matching empty directory', needs('posix'), async () => {
    const { link, real } = stateDirectory()
    fs.rmSync(join(real, 'mark'))
    const [names, { mode }] = [fs.readdirSync(real), fs.statSync(real)]
    const { exitCode, text } = await balsa('recover', '--data', link, '--set-aside')
    assert.equal(exitCode, 0)
    assert.ok(text.includes(`${real}.damaged-1`), text)
    assert.deepEqual(fs.readdirSync(`${real}.damaged-1`), names)
    assert.deepEqual([fs.readlinkSync(link), fs.readdirSync(link), fs.statSync(link).mode], [real, [], mode])
    if (isRoot) for (const directory of [real, `${real}.damaged-1`]) assertOwned(directory)
  })

  it(
    'empties a mount point for a new node or a restore',
    needs({ what: 'unshare, and permission to mount', isMet: canMount }),
    async () => {
      const [volume, mountPoint] = [temporaryDirectory(), temporaryDirectory()]
      const setAside = () => {
        fs.rmSync(join(volume, 'mark'))
        const script = 'mount --bind "$0" "$1" && exec "$2" "$3" recover --data "$1" --set-aside'
        return run('unshare', ['-rm', 'sh', '-c', script, volume, mountPoint, process.execPath, MAIN])
      }
      unpackDirectory(FORMAT_VERSION, volume)
      const names = fs.readdirSync(volume).filter((name) => name !== 'mark')
      fs.mkdirSync(join(volume, 'lost+found'))
      assert.ok((await setAside()).includes(join(mountPoint, 'damaged-1')))
      assert.deepEqual(fs.readdirSync(volume), ['damaged-1', 'lost+found'])
      {
        await using node = await startLiveNode({ data: volume })
        assert.ok(node.isNew)
      }
      await setAside()
      assert.equal((await balsa('restore', backupFile(), ...oneNode(volume))).exitCode, 0)
      assert.deepEqual(fs.readdirSync(join(volume, 'damaged-1')), names)
      assert.ok(fs.existsSync(join(volume, 'damaged-2', 'identity')))
    },
  )
})
