// Each place in src/storage that removes a file or condemns the directory, with innocent ways to produce its evidence.
import assert from 'node:assert/strict'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { contentOf, load, replay, type Content } from '../../campaigns/damage/content.ts'
import { append, checkpoint } from '../../campaigns/damage/images.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { systemClock } from '../../src/common/clock.ts'
import {
  DamagedDataError,
  DiskError,
  DiskFullError,
  OlderCopyError,
  WrongDirectoryError,
} from '../../src/common/errors.ts'
import { LogRepair } from '../../src/replica/state/log-repair.ts'
import { type DataDirectory, openDataDirectory } from '../../src/storage/data-directory.ts'
import { openFailure } from '../../src/storage/disk-failure.ts'
import { LevelDatabase } from '../../src/storage/level-database.ts'
import { Mark } from '../../src/storage/log/mark.ts'
import { readCatalog } from '../../src/storage/log/segment-files.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { examine } from '../../src/storage/recovery/examination.ts'
import { salvage } from '../../src/storage/recovery/salvage.ts'
import { writeVerdict } from '../../src/storage/verdict-file.ts'
import { StartsFile } from '../../src/storage/starts-file.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { balsa, balsaOk } from '../cli/support/balsa.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { BalsaClient } from '../../src/client/client.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'

const unpaced = async () => {}
const N1 = { nodeId: 'n1', clusterName: 'balsa', members: ['n1', 'n2', 'n3'], clock: systemClock() }

/** The roles of the image's segments. `old` ends before the checkpoint, and `recent` is closed, but starts after it. */
const names = { old: 'log-1', recent: '', active: '', spare: '', next: '' }
let image = ''
let whole: Content

const newestOf = async (directory: string) => (await readCatalog(await NodeDisk.open(directory)))?.newest ?? 0

/** Appends until the catalog names this segment. */
async function growTo(loaded: LoadedReplica, newest: number): Promise<void> {
  const rng = Rng.of(newest, 'content')
  while ((await newestOf(loaded.directory.path)) < newest)
    await append(loaded, loaded.machine.applied, 1, rng, 20)
}

async function buildImage(): Promise<void> {
  image = temporaryDirectory()
  const loaded = await load(image, 'segments')
  await loaded.directory.starts.recordStart(1)
  await growTo(loaded, 4)
  await checkpoint(loaded)
  await growTo(loaded, 7)
  await loaded.directory.close()
  const disk = await NodeDisk.open(image)
  // A slow disk may have let the last append rotate already.
  if ((await disk.kindOf('log-7')) !== 'empty') return buildImage()
  Object.assign(names, { recent: 'log-5', active: 'log-6', spare: 'log-7', next: 'log-8' })
  whole = await contentOf(fresh())
}

function fresh(): string {
  const directory = temporaryDirectory()
  fs.cpSync(image, directory, { recursive: true })
  return directory
}

const filesOf = (location: string, pattern: RegExp) =>
  fs.readdirSync(location).flatMap((file) => (pattern.test(file) ? join(location, file) : []))
const largestOf = (location: string) =>
  filesOf(location, /\.(log|ldb)$/).sort((a, b) => fs.statSync(b).size - fs.statSync(a).size)[0]!

function flip(file: string, at = fs.statSync(file).size >> 1): void {
  const bytes = fs.readFileSync(file)
  bytes[at]! ^= 1
  fs.writeFileSync(file, bytes)
}

const LOSSES = {
  'is deleted': (location: string) => fs.rmSync(location, { recursive: true }),
  'loses its *.log to a cleaner': (location: string) =>
    filesOf(location, /\.log$/).forEach((it) => fs.rmSync(it)),
  'has a flipped bit': (location: string) => flip(largestOf(location)),
  'loses its second half': (location: string) =>
    fs.truncateSync(largestOf(location), fs.statSync(largestOf(location)).size >> 1),
}
const { 'is deleted': remove, 'loses its *.log to a cleaner': clean } = LOSSES
const empty = (location: string) => filesOf(location, /\.log$/).forEach((it) => fs.truncateSync(it))

async function assertServes(directory: string): Promise<void> {
  for (let start = 1; start <= 2; start++) assert.equal((await contentOf(directory)).state, whole.state)
}

async function assertRefused(directory: string): Promise<void> {
  const before = fs.readdirSync(directory)
  await assert.rejects(load(directory), DamagedDataError)
  assert.deepEqual(fs.readdirSync(directory), before)
}

const asideIn = (directory: string) => fs.readdirSync(directory).filter((name) => name.startsWith('damaged-'))

describe('a data directory', needs('posix'), () => {
  before(buildImage)

  describe('with a lost segment', () => {
    for (const [what, lose] of Object.entries(LOSSES)) {
      for (const name of ['log', names.old])
        it(`is trimmed, and keeps all data, if the old ${name} ${what}`, async () => {
          const directory = fresh()
          lose(join(directory, name))
          const { directory: opened, machine, recovered } = await load(directory)
          await opened.close()
          assert.deepEqual(recovered.lost?.segments, [Number(name.slice(4))])
          assert.equal(recovered.boundary.index, machine.applied.index)
          assert.deepEqual(recovered.hardState, await hardStateOf(fresh()))
          if (name === names.old)
            assert.deepEqual(
              asideIn(directory),
              lose === remove || lose === clean ? [] : [`damaged-1-${name}`],
            )
          await assertServes(directory)
        })

      for (const role of ['recent', 'active'] as const)
        it(`is refused if the ${role} one ${what}, also beside an old one`, async () => {
          for (const lost of [[names[role]], [names.old, names[role]]]) {
            const directory = fresh()
            for (const name of lost) lose(join(directory, name))
            await assertRefused(directory)
          }
        })
    }

    async function hardStateOf(directory: string) {
      const { directory: opened, recovered } = await load(directory)
      await opened.close()
      return recovered.hardState
    }

    it('is trimmed to a checkpoint at any entry from the end of that segment on, and to none before', async () => {
      const disk = await NodeDisk.open(fresh())
      const firstAfter = Buffer.from(
        (await disk.readDatabase(names.active)).slice().find(([key]) => key.length === 8)![0],
      )
      const end = firstAfter.readUInt32BE(4) - 1
      for (const index of [end - 1, end, end + 1, end + 25, Infinity]) {
        const directory = fresh()
        const loaded = await load(directory)
        await replay(loaded, index)
        await loaded.directory.close()
        remove(join(directory, names.recent))
        await (index < end ? assertRefused(directory) : assertServes(directory))
      }
    })

    it('gives up the trim if the segment with the checkpoint is lost just before the trim', async () => {
      const ahead = await load(fresh())
      await replay(ahead, ahead.machine.applied.index + 1)
      await ahead.directory.close()
      const directory = fresh()
      const loaded = await load(directory)
      const files = loaded.directory.logStore.files!
      remove(join(directory, names.old))
      const lost = (await files.findLost(ahead.machine.applied, unpaced))!
      files.trimLost(lost)
      for (const name of ['log-2', 'log-3', 'log-4', names.recent]) remove(join(directory, name))
      await loaded.directory.logStore.append([])
      assert.equal(files.lostUpTo, undefined)
      assert.equal(files.isTrimmedTo(lost.checkpoint), false)
      await assert.rejects(files.verify(unpaced), DamagedDataError)
      await loaded.directory.close()
    })

    it('is not trimmed until the whole state is verified', async () => {
      const directory = fresh()
      remove(join(directory, names.old))
      const { directory: intact, machine } = await load(fresh())
      await intact.close()
      const opened = await openDataDirectory(await NodeDisk.open(directory), N1)
      const verifyState = () => Promise.reject(new DamagedDataError('a value'))
      const options = { tailBytes: 0, anchorIndex: machine.applied.index }
      await assert.rejects(
        opened.logStore.open({ ...options, checkpoint: { position: machine.applied, verifyState } }),
        /a value/,
      )
      const position = { ...machine.applied, checksum: 1 }
      await assert.rejects(
        opened.logStore.open({ ...options, checkpoint: { position, verifyState: unpaced } }),
        /is corrupt/,
      )
      await opened.close()
      assert.ok(fs.existsSync(join(directory, 'log-2')))
    })

    it('records the last batch that it found, by which its peers recognize an older copy', async () => {
      const disk = await NodeDisk.open(fresh())
      const { batchNumber } = (await Mark.read(disk))!
      remove(join(disk.path, names.old))
      await (await load(disk.path)).directory.close()
      assert.equal((await StartsFile.open(disk, () => 1)).own[1]?.logBatch, batchNumber)
    })

    it('is diagnosed together with a damaged state', async () => {
      const directory = fresh()
      for (const name of [names.old, 'state-1']) clean(join(directory, name))
      assert.match(
        (await balsa('recover', '--data', directory)).text,
        /log-1.*The state is damaged too.*state-1/s,
      )
    })

    it('is not trimmed because of an I/O error', async () => {
      const directory = fresh()
      const file = largestOf(join(directory, names.old))
      fs.rmSync(file)
      fs.symlinkSync(file, file)
      await assert.rejects(load(directory), DiskError)
      assert.ok(fs.existsSync(join(directory, 'log-2')))
    })

    it('is diagnosed and backed up without a change', async () => {
      const directory = fresh()
      flip(largestOf(join(directory, names.old)))
      const before = fs.readdirSync(directory)
      assert.match((await balsa('recover', '--data', directory)).text, /No data is lost.*log-1/s)
      await balsaOk('backup', join(temporaryDirectory(), 'backup'), '--data', directory)
      assert.deepEqual(fs.readdirSync(directory), before)
    })

    it('stays locked without its first database', async () => {
      const directory = fresh()
      const running = await load(directory)
      for (const name of ['log', names.spare]) clean(join(directory, name))
      await assert.rejects(examine(await NodeDisk.open(directory), N1.clock), WrongDirectoryError)
      await running.directory.close()
    })
  })

  describe('with a lost spare', () => {
    const isCompressed = (location: string) =>
      filesOf(location, /\.log$/).forEach((it) => fs.renameSync(it, `${it}.gz`))
    for (const lose of [remove, clean, isCompressed])
      it(`starts if it ${lose.name}`, async () => {
        const directory = fresh()
        lose(join(directory, names.spare))
        assert.deepEqual(await contentOf(directory), whole)
        await assertServes(directory)
      })

    const doubts: Record<string, (disk: NodeDisk, batchNumber: number) => Promise<unknown>> = {
      'the mark is ahead': (disk, batchNumber) => writeMark(disk, batchNumber + 1),
      'a power failure has left the mark behind': (disk, batchNumber) => writeMark(disk, batchNumber - 2),
      'a start has seen a later batch': async (disk, batchNumber) =>
        (await StartsFile.open(disk, () => 1)).recordStart(batchNumber + 1),
    }
    async function writeMark(disk: NodeDisk, batchNumber: number): Promise<void> {
      const mark = await Mark.open(disk)
      for (let slot = 0; slot < 2; slot++) mark.write({ ...mark.newest!, batchNumber })
      await mark.close()
    }
    for (const [what, change] of Object.entries(doubts))
      it(`is refused if ${what}`, async () => {
        const disk = await NodeDisk.open(fresh())
        await change(disk, (await Mark.read(disk))!.batchNumber)
        clean(join(disk.path, names.spare))
        await assertRefused(disk.path)
      })

    it('never writes to it', async () => {
      const directory = fresh()
      const loaded = await load(directory, 'segments')
      await replay(loaded)
      clean(join(directory, names.spare))
      await growTo(loaded, 9)
      await loaded.directory.close()
      const restarted = await load(directory)
      await restarted.directory.close()
      assert.equal(restarted.recovered.lost, undefined)
      assert.equal(restarted.recovered.last.index, loaded.machine.applied.index)
    })
  })

  describe('with things that only have the name of a database', () => {
    const file = (location: string) => fs.writeFileSync(location, 'mine')
    const project = (location: string) => (fs.mkdirSync(location), file(join(location, 'index.ts')))
    const copyOf = (name: string) => (location: string) =>
      fs.cpSync(join(image, name), location, { recursive: true })
    const link = (location: string) => fs.symlinkSync('state-1', location)
    const strays = [
      ['state-before-upgrade.balsa', file],
      ['state-2', file],
      ['state-3', project],
      ['state-4', link],
      ['state-machine', project],
      ['state-20270104', copyOf('state-1')],
      ['state-0104', copyOf('state-1')],
      ['state-1.bak', copyOf('state-1')],
      ['log-20270104', file],
      ['log-20270105', project],
      ['log-20270106', copyOf('log')],
      ['log-20270107', copyOf('log-2')],
      ['log-8', copyOf('log-2')],
    ] as const

    it('starts, leaves them alone, and reports its size', async () => {
      const directory = fresh()
      const usageOf = async () => {
        const loaded = await load(directory)
        const [{ stateBytes }, next] = [await loaded.directory.usage(), await loaded.directory.newStateName()]
        await loaded.directory.close()
        return {
          next,
          isOneState: stateBytes === (await (await NodeDisk.open(directory)).databaseBytes('state-1')),
        }
      }
      for (const [name, create] of strays) create(join(directory, name))
      const before = fs.readdirSync(directory)
      assert.deepEqual(await usageOf(), { next: 'state-5', isOneState: true })
      await assertServes(directory)
      assert.deepEqual(fs.readdirSync(directory), before)
    })

    it('renames one that is in the way of a segment', async () => {
      const directory = fresh()
      project(join(directory, names.next))
      const loaded = await load(directory, 'segments')
      await replay(loaded)
      await growTo(loaded, 9)
      await loaded.directory.close()
      assert.deepEqual(fs.readdirSync(join(directory, `damaged-1-${names.next}`)), ['index.ts'])
    })

    it('still removes its own unfinished states', async () => {
      const directory = fresh()
      const before = fs.readdirSync(directory)
      fs.mkdirSync(join(directory, 'state-2'))
      for (const name of ['state-3', 'state-3-sorting', 'state-40']) copyOf('state-1')(join(directory, name))
      fs.rmSync(join(directory, 'state-3', 'CURRENT'))
      await assertServes(directory)
      assert.deepEqual(fs.readdirSync(directory), before)
    })
  })

  describe('that is scrubbed', () => {
    const faults: Record<string, (directory: string) => void> = {}
    for (const role of ['old', 'recent', 'active'] as const)
      for (const [what, lose] of Object.entries(LOSSES))
        faults[`the ${role} segment ${what}`] = (it) => lose(join(it, names[role]))
    for (const name of ['identity', 'mark', 'peers', 'segments'])
      faults[`${name} is deleted`] = (it) => remove(join(it, name))
    for (const name of ['identity', 'peers', 'segments', 'starts'])
      faults[`${name} has a flipped bit`] = (it) => flip(join(it, name))
    async function scrub(directory: DataDirectory): Promise<void> {
      await directory.logStore.files!.verify(unpaced)
      await directory.verifySmallFiles!()
    }
    for (const [what, damage] of Object.entries(faults))
      it(`finds that ${what}`, async () => {
        const { directory } = await load(fresh())
        try {
          await scrub(directory)
          damage(directory.path)
          await assert.rejects(scrub(directory), DamagedDataError)
        } finally {
          await directory.close()
        }
      })

    for (const lose of [empty, clean])
      it(`loses no write in a repair, if the state's *.log was ${lose === empty ? 'emptied' : 'deleted'} too`, async () => {
        const loaded = await load(fresh())
        const { directory, machine } = loaded
        const { logStore, stateStore } = directory
        await replay(loaded)
        await checkpoint(loaded)
        for (const name of [names.old, 'state-1']) lose(join(directory.path, name))
        const repair = new LogRepair({
          checkpointer: { isPaused: false, snapshot: () => stateStore.snapshot(machine.liveRows()) },
          clock: N1.clock,
          directory,
          driver: () => ({ isStopped: false, compact: () => queueMicrotask(() => void logStore.append([])) }),
          logger: { warn() {} },
        })
        const repaired = repair.guard(() => scrub(directory)).finally(() => directory.close())
        await (lose === empty ? repaired : assert.rejects(repaired, /state-1.*is missing/))
        await assertServes(directory.path)
      })

    it('finds that the files lack the checkpoint, if it cannot be rewritten', async (t) => {
      const loaded = await load(fresh())
      const { directory } = loaded
      t.after(() => directory.close())
      await replay(loaded)
      await checkpoint(loaded)
      t.mock.method(LevelDatabase.prototype, 'compactRange', async () => {})
      await directory.stateStore.verifyFiles!(unpaced)
      empty(join(directory.path, 'state-1'))
      await assert.rejects(directory.stateStore.verifyFiles!(unpaced), /state-1 has lost its end/)
    })

    it('replaces a damaged spare', async () => {
      const { directory } = await load(fresh())
      clean(join(directory.path, names.spare))
      await scrub(directory)
      await until('a new spare', () =>
        filesOf(directory.path, /^log-7$/).some((it) => filesOf(it, /\.log$/).length),
      )
      await directory.close()
      await assertServes(directory.path)
    })
  })

  describe('whose log is really lost', () => {
    const faults: Record<string, (directory: string) => void> = {
      'the active segment': (it) => clean(join(it, names.active)),
      'all segments and their catalog': (it) => filesOf(it, /^(log|segments)/).forEach(remove),
      'a recent segment': (it) => remove(join(it, names.recent)),
      'the mark': (it) => remove(join(it, 'mark')),
      'the record of starts': (it) => flip(join(it, 'starts')),
    }
    for (const [what, damage] of Object.entries(faults))
      it(`gives its state only on request, after the loss of ${what}`, async () => {
        const [directory, file] = [fresh(), join(temporaryDirectory(), 'backup')]
        const { directory: intact, machine } = await load(directory)
        await intact.close()
        damage(directory)
        const report = JSON.parse((await balsa('recover', '--data', directory, '--json')).text) as {
          damaged: string
          intactRevision: number
          meaning: string
        }
        assert.equal(report.damaged, 'promises')
        assert.ok(report.intactRevision >= machine.revision)
        assert.match(report.meaning, /state-1\) is intact.*--allow-lost-log/)
        const loss = new RegExp(`ends at revision ${report.intactRevision} `)

        const refused = await balsa('backup', file, '--data', directory)
        assert.equal(refused.exitCode, 4)
        assert.match(refused.errors, /add --allow-lost-log/)
        const saved = await balsa('backup', file, '--data', directory, '--allow-lost-log', '--json')
        assert.equal((JSON.parse(saved.text) as { revision: number }).revision, report.intactRevision)
        assert.match(saved.errors, loss)

        const force = ['recover', '--data', directory, '--force-new-cluster']
        assert.equal((await balsa(...force, '--yes')).exitCode, 4)
        assert.match((await balsa(...force, '--allow-lost-log')).text, loss)
        await assert.rejects(load(directory), DamagedDataError)
        await balsaOk(...force, '--allow-lost-log', '--yes')
        const after = await examine(await NodeDisk.open(directory), N1.clock)
        await after.close()
        assert.notDeepEqual(after.identity!.clusterId, intact.identity.clusterId)
        await using node = await startLiveNode({ data: directory })
        await using client = new BalsaClient({ endpoints: [node.clientAddress] })
        assert.ok((await client.count({ prefix: 'key/' })) > 100)
      })

    it('says when its last write was made, and how much of the log is missing', async () => {
      const data = temporaryDirectory()
      async function write(count: number): Promise<number> {
        await using node = await startLiveNode({ data })
        await using client = new BalsaClient({ endpoints: [node.clientAddress] })
        for (let i = 1; i < count; i++) await client.put('key', 'value')
        return (await client.put('key', 'value')).revision
      }
      const startedAt = Date.now()
      const [kept, keptAt] = [await write(1), Date.now()]
      await write(20)
      for (const name of ['log', 'state-1']) empty(join(data, name))
      const { loss } = (await salvage(await NodeDisk.open(data), N1.clock))!
      const [, revision, time, batches] =
        /revision (\d+) .* at about (\S+)\).* last (\d+) of/.exec(loss) ?? []
      assert.equal(Number(revision), kept, loss)
      assert.ok(Date.parse(time!) >= startedAt && Date.parse(time!) <= keptAt, loss)
      assert.ok(Number(batches) >= 20, loss)

      for (const [name, gap] of [
        [names.recent, /reached at least entry \d+\. The mark shows no loss/],
        ['mark', /acknowledged\. The mark is lost/],
      ] as const) {
        const disk = await NodeDisk.open(fresh())
        remove(join(disk.path, name))
        assert.match((await salvage(disk, N1.clock))!.loss, gap)
      }
    })

    it('keeps every entry if only its catalog or mark is lost', async () => {
      const intact = await load(fresh())
      await replay(intact)
      await intact.directory.close()
      for (const name of ['segments', 'mark']) {
        const disk = await NodeDisk.open(fresh())
        remove(join(disk.path, name))
        assert.equal((await salvage(disk, N1.clock))?.revision, intact.machine.revision)
      }
    })

    it('takes no dated copy for its state, says what else is wrong, and deletes no state', async () => {
      const disk = await NodeDisk.open(fresh())
      const copyTo = (name: string) =>
        fs.cpSync(join(image, 'state-1'), join(disk.path, name), { recursive: true })
      copyTo('state-20270104')
      filesOf(disk.path, /^(log.*|state-1)$/).forEach(clean)
      assert.equal(await salvage(disk, N1.clock), undefined)

      copyTo('state-2')
      await writeVerdict(disk, new OlderCopyError('n2 knows more.'))
      assert.match((await salvage(disk, N1.clock))!.loss, /state-1 is damaged.*n2 knows more\.$/)
      await balsaOk('recover', '--data', disk.path, '--force-new-cluster', '--allow-lost-log', '--yes')
      await (await startLiveNode({ data: disk.path })).stop()
      assert.deepEqual(
        fs.readdirSync(disk.path).filter((name) => name.includes('state-')),
        ['damaged-1-state-1', 'damaged-1-state-2', 'state-20270104', 'state-3'],
      )
    })

    it('can be backed up without its identity', async () => {
      const [directory, file] = [fresh(), join(temporaryDirectory(), 'backup')]
      remove(join(directory, 'identity'))
      await balsaOk('backup', file, '--data', directory, '--allow-lost-log')
      await balsaOk(
        'restore',
        file,
        '--node',
        'n1',
        '--data',
        temporaryDirectory(),
        '--members',
        'n1',
        '--cluster-name',
        'new',
      )
    })

    it('says that only backups remain if the state is lost too', async () => {
      const directory = fresh()
      for (const name of [names.active, 'state-1']) clean(join(directory, name))
      assert.match((await balsa('recover', '--data', directory)).text, /only in backups/)
      const file = join(temporaryDirectory(), 'backup')
      assert.equal((await balsa('backup', file, '--data', directory, '--allow-lost-log')).exitCode, 4)
    })
  })

  it('is not damaged because a database cannot be created', () => {
    const failure = (code: string, message: string) =>
      openFailure(Object.assign(new Error(message), { code }), 'log-2', true)
    assert.ok(failure('ENOENT', 'no such file or directory') instanceof DiskError)
    assert.ok(failure('LEVEL_IO_ERROR', 'IO error: LOCK: Disk quota exceeded') instanceof DiskFullError)
  })
})
