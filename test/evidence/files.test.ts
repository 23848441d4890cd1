// These places have no row, because they remove only a name that the same process has just created exclusively, or one
// that the user has given: `job.ts`, `backup-file.ts`, `keygen.ts`, `chaos.ts`, `check.ts`, `shell.ts`, `certs renew`
// and `revoke`, `cluster remove`, `scratch.ts`, `withState`, the archive's probe and the test host.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { baseName, catalogOf, segmentName } from '../../src/backup/archive/catalog.ts'
import { DirectoryStore } from '../../src/backup/archive/stores/directory-store.ts'
import { JournalFile } from '../../src/backup/archive/writer/journal-file.ts'
import { discardRestored } from '../../src/backup/restore.ts'
import { openBackupTarget } from '../../src/cli/backup/backup-target.ts'
import type { CliContext } from '../../src/cli/context.ts'
import { DiskError } from '../../src/common/errors.ts'
import { Lineage } from '../../src/kv/history/lineage.ts'
import { WorkMeter } from '../../src/kv/long-work.ts'
import type { NewRows } from '../../src/kv/rows/new-rows.ts'
import type { RowDirectory } from '../../src/kv/rows/row-directory.ts'
import { Rows } from '../../src/kv/rows/rows.ts'
import type { StateReader } from '../../src/kv/types.ts'
import { archiveIn, pruneAt, timeOf, write, writeBase } from '../backup/archive/support.ts'
import { balsa } from '../cli/support/balsa.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { testRows } from './table.ts'

const VOLUME_SCRIPT = fileURLToPath(new URL('../../deploy/helm/balsa/files/volume.mjs', import.meta.url))

/** Creates very old files, and asserts that `clean` removes exactly its own. */
async function assertRemoves(
  { own, others }: Record<'own' | 'others', string[]>,
  clean: (dir: string) => unknown,
): Promise<void> {
  const dir = temporaryDirectory()
  const names = [...own, ...others]
  for (const path of names.map((name) => join(dir, name))) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, 'content')
    for (let each = path; each !== dir; each = dirname(each)) utimesSync(each, 1, 1)
  }
  await clean(dir)
  const isIntact = (path: string) => existsSync(path) && readFileSync(path, 'utf8') === 'content'
  assert.deepEqual(
    names.filter((name) => isIntact(join(dir, name))),
    others,
  )
}

const STAGED = `balsa.staged-${'0a'.repeat(16)}`

testRows('files outside the storage layer', [
  {
    place: 'directory-store.ts',
    evidence: 'an old file in .unfinished that is named by a UUID',
    cause: 'stray files and copies',
    check: () =>
      assertRemoves(
        {
          own: [`.unfinished/${randomUUID()}`],
          others: ['.unfinished/notes', `.unfinished/${randomUUID()}.copy`, randomUUID()],
        },
        (dir) => new DirectoryStore(dir).put('object', []),
      ),
  },
  {
    place: 'catalog.ts',
    evidence: 'the exact name of a base or a segment, which pruning and merging may delete',
    cause: 'copies next to the objects',
    check() {
      const random = Buffer.alloc(6)
      const names = [baseName(1, 1, random), segmentName({ first: 2, last: 3 }, 2, random)]
      const copies = names.flatMap((name) => [`${name}.bak`, `._${name}`, name.replace('.', ' (1).')])
      const { bases, segments } = catalogOf([...copies, ...names].map((name) => ({ name, bytes: 1 })))
      assert.deepEqual(
        [...bases, ...segments].map(({ name }) => name),
        names,
      )
    },
  },
  {
    place: 'journal-file.ts',
    evidence: 'two fixed names, once the cluster has no archive',
    cause: 'copies in the data directory',
    check: () =>
      assertRemoves(
        { own: ['archive-journal', 'archive-journal.old'], others: ['archive-journal.bak'] },
        async (dir) => {
          const journal = new JournalFile(dir, assert.ifError)
          await journal.read()
          journal.remove()
          await journal.written
        },
      ),
  },
  {
    place: 'retention',
    evidence: 'an intact base that is old enough',
    cause: "a base that was copied from another cluster's archive",
    async check() {
      const archive = archiveIn()
      const [own, other] = [1, 2].map((byte) => new Lineage([], Buffer.alloc(16, byte)))
      await writeBase(archive, 1, 0, own)
      await write(archive, 2, 9)
      await writeBase(archive, 20, 0, other)
      const before = await archive.catalog()
      await assert.rejects(pruneAt(archive, timeOf(1000), 1), /from different clusters/)
      assert.deepEqual(await archive.catalog(), before)
    },
  },
  {
    place: 'discardRestored',
    evidence: 'fixed names, in a directory that was empty when the failed restore began',
    cause: 'files that were put there meanwhile',
    check: () =>
      assertRemoves(
        { own: ['identity', 'log/CURRENT'], others: ['state-backup', 'log.txt', 'damaged-1/identity'] },
        discardRestored,
      ),
  },
  {
    place: 'the restore command',
    evidence: 'a damaged backup, after which it exits with 4 and cleans up',
    cause: 'a truncated copy, and a directory that is in use',
    check: () =>
      assertRemoves({ own: [], others: ['backup', 'data/identity', 'data/log/CURRENT'] }, async (dir) => {
        const node = ['--node', 'n1', '--members', 'n1', '--cluster-name', 'new', '--data', join(dir, 'data')]
        assert.notEqual((await balsa('restore', join(dir, 'backup'), ...node)).exitCode, 0)
      }),
  },
  {
    place: 'backup-target.ts',
    evidence: 'an old file named like the target, with a random number and .partial',
    cause: 'similar names next to the backup',
    check: () =>
      assertRemoves(
        { own: ['file.0123abcd.partial'], others: ['file.partial', 'file.0123abcd.partial.copy', 'file'] },
        async (dir) => {
          const options = { force: true, signal: new AbortController().signal }
          await (await openBackupTarget(join(dir, 'file'), {} as CliContext, options)).abandon()
        },
      ),
  },
  {
    place: "the chart's volume.mjs",
    evidence: 'a staged directory with the id of a cluster that no task has committed',
    cause: 'copies on the volume',
    check: () =>
      assertRemoves(
        {
          own: ['balsa.staging/identity', `${STAGED}/identity`],
          others: ['balsa/identity', `${STAGED}.copy/identity`, 'balsa.staged-backup'],
        },
        (dir) =>
          execFileSync(process.execPath, [VOLUME_SCRIPT, 'start'], {
            env: { BALSA_DATA: join(dir, 'balsa') },
          }),
      ),
  },
  {
    place: 'rows.ts',
    evidence: 'a stored row is missing, or cannot be decoded',
    cause: 'a read fails for lack of file descriptors or permission',
    check() {
      const valueFrom = (get: StateReader['get']) => () => {
        const [directory, newRows] = [{ number: () => 1 }, { find() {} }] as unknown as [
          RowDirectory,
          NewRows,
        ]
        new Rows({ get } as StateReader, directory, newRows, new WorkMeter()).value(0, 0)
      }
      const fail = (): never => {
        throw new DiskError('Too many open files')
      }
      assert.throws(valueFrom(fail), { exitCode: 5 })
      assert.throws(
        valueFrom(() => Uint8Array.of(255)),
        { exitCode: 4 },
      )
    },
  },
])
