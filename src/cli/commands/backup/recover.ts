import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { hashPassword } from '../../../client/access/access-control.ts'
import { systemClock } from '../../../common/clock.ts'
import { DamagedError } from '../../../common/errors.ts'
import type { DirectoryIdentity } from '../../../storage/identity.ts'
import type { NodeDisk } from '../../../storage/node-disk.ts'
import type { Examination, IntactLog } from '../../../storage/recovery/examination.ts'
import type { Salvage } from '../../../storage/recovery/salvage.ts'
import { SnapshotError } from '../../../storage/snapshot/snapshot.ts'
import { withByteCount } from '../../backup/backup-file.ts'
import { requestBackup } from '../../backup/backup-source.ts'
import { quote } from '../../input/shell-words.ts'
import { type CliContext, type Invocation, writeResult } from '../../context.ts'
import { UsageError } from '../../failure.ts'
import { globalOptions, type GlobalOptions } from '../../global-options.ts'
import {
  allowIncompleteOption,
  checkComplete,
  type IncompleteFlag,
  incompleteWarning,
} from '../../backup/incomplete-copy.ts'
import { readRootPassword } from '../../input/password-input.ts'
import { showProgress, type Progress } from '../../output/progress.ts'
import { interruptible } from '../../signals.ts'
import { findingOf } from '../../../storage/disk-failure.ts'

interface RecoverFlags extends IncompleteFlag {
  readonly data?: string
  readonly yes?: boolean
  readonly setAside?: boolean
  readonly rebuild?: boolean
  readonly forceNewCluster?: boolean
  readonly allowLostLog?: boolean
  readonly rootPassword?: string
  /** The hash of that password, once it has been read. */
  readonly rootHash?: Uint8Array | undefined
}

interface RecoverContext extends CliContext {
  /** Aborts checking and downloading. A repair that has started writing runs to completion. */
  readonly signal: AbortSignal
}

/** The exit code of a node that is started on a directory in each condition. */
const EXIT_CODES = { nothing: 0, state: 4, promises: 4, copy: 8, leftBehind: 8 } as const

/** `balsa recover --data DIR`: explains any damage and repairs it if that is safe. */
export function addRecover(program: Command, invocation: Invocation): void {
  const command = program
    .command('recover')
    .description(
      'check and repair the data of a stopped node; explains any damage, and makes only safe repairs',
    )
    .addOption(new Option('--data <dir>', "the node's data directory").makeOptionMandatory())
    .addOption(
      new Option('--yes', 'apply the safe repair: rebuild damaged state from the log or from another node'),
    )
    .addOption(
      new Option('--set-aside', 'if the log is damaged, move the data aside and leave an empty directory'),
    )
    .addOption(
      new Option(
        '--rebuild',
        'treat the state as damaged despite valid checksums, because it has diverged from the other nodes',
      ),
    )
    .addOption(
      new Option(
        '--force-new-cluster',
        'if a majority of nodes is permanently lost, turn this directory into a new single-node cluster',
      ).conflicts(['setAside', 'rebuild']),
    )
    .option(
      '--root-password <password>',
      'with --force-new-cluster, also set a new password for root; "-" prompts or reads standard input',
    )
    .addOption(allowIncompleteOption())
    .option(
      '--allow-lost-log',
      'with --force-new-cluster, accept a damaged log; the latest writes may be missing',
    )
  command.action(async (given: RecoverFlags) => {
    const { context } = invocation
    const options = globalOptions(command, context.env)
    if (given.allowLostLog === true && given.forceNewCluster !== true)
      throw new UsageError(
        '--allow-lost-log requires --force-new-cluster, because this node may have forgotten its vote',
      )
    const flags = { ...given, rootHash: await rootHashOf(given, context) }
    const { preserveOwnership } = await import('../../../storage/directory-owner.ts')
    // If a signal killed the process, file ownership would not be restored.
    const report = await interruptible(context.signals, (signal) =>
      preserveOwnership(flags.data!, () => recover(flags, options, { ...context, signal })),
    )
    await writeResult(context, options.json, report, ...formatReport(report))
    if (!report.done) invocation.exitCode = EXIT_CODES[report.damaged]
  })
}

/** Reads and hashes the new root password, if the flags set one. */
async function rootHashOf(flags: RecoverFlags, context: CliContext): Promise<Uint8Array | undefined> {
  if (flags.rootPassword === undefined) return undefined
  if (flags.forceNewCluster !== true)
    throw new UsageError(
      '--root-password requires --force-new-cluster, because this node would otherwise differ from the other members',
    )
  return flags.yes === true ? hashPassword(await readRootPassword(flags.rootPassword, context)) : undefined
}

/** The findings for a data directory, and the repair that was made or is suggested. Printed as is with `--json`. */
interface Report {
  readonly directory: string
  readonly node: string | null
  /** `copy`: the directory is intact, but an older copy. `leftBehind`: the cluster has continued without its data. */
  readonly damaged: 'nothing' | 'state' | 'promises' | 'copy' | 'leftBehind'
  readonly found: string
  /** Empty if there is nothing to explain or do. */
  readonly meaning: string
  readonly remedy: string
  readonly done: boolean
  /** The starting revision of the new cluster, if one was created. */
  readonly revision?: number
  /** If the log is damaged but the state is not: the last revision that can be had. */
  readonly intactRevision?: number
}

async function recover(
  flags: RecoverFlags,
  options: GlobalOptions,
  context: RecoverContext,
): Promise<Report> {
  const directory = resolve(flags.data!)
  if (!existsSync(directory)) throw new UsageError(`no such directory: ${directory}`)
  // Loaded lazily, so that other commands do not load LevelDB.
  const { NodeDisk } = await import('../../../storage/node-disk.ts')
  const { examine } = await import('../../../storage/recovery/examination.ts')
  const progress = new VerificationProgress(context)
  const disk = await NodeDisk.open(directory, {
    onVerifyProgress(name, bytes, of) {
      context.signal.throwIfAborted()
      progress.at(name, bytes, of)
    },
  })
  const { forceNewCluster: former = false } = flags
  const found = await examine(disk, systemClock({ keepAlive: true }), { former }).finally(() =>
    progress.stop(),
  )
  let salvaged: Salvage | undefined
  try {
    const { salvage } = await import('../../../storage/recovery/salvage.ts')
    // A disk that has damaged the log may fail these reads too, and setting the data aside does not need them.
    if (found.damage?.part === 'promises' && flags.setAside !== true)
      salvaged = await salvage(disk, systemClock({ keepAlive: true })).finally(() => progress.stop())
    context.signal.throwIfAborted()
    if (flags.forceNewCluster === true) {
      if (found.damage === undefined) return await forceNewCluster(disk, found, flags)
      if (salvaged !== undefined && found.identity !== undefined && flags.allowLostLog === true)
        return await forceNewCluster(disk, found, flags, salvaged)
      // Only report the damage. Repairing it is a separate decision.
      flags = { data: directory }
    }
    if (found.damage?.part === 'promises') return await handleLostPromises(directory, found, flags, salvaged)
    if (found.verdict?.leftBehind === true)
      return await handleLeftBehind(disk, found, flags, options, context)
    if (found.verdict !== undefined) return await handleLostPromises(directory, found, flags)
    if (found.damage === undefined && flags.rebuild !== true) return reportIntact(directory, found)
    return await handleDamagedState(disk, found, flags, options, context)
  } finally {
    await found.close()
  }
}

function reportIntact(directory: string, { identity, log, leftBehind }: Examination): Report {
  const { lost } = log!.recovered
  const intactNote =
    lost === undefined
      ? `No damage found: identity, mark, log (${describeLog(log!)}) and state are intact.`
      : `No data is lost: identity, mark, state and the rest of the log (${describeLog(log!)}) are intact. ` +
        `The next start trims the old entries that are lost from ${lost.finding}. Take a backup, and check the disk.`
  const olderCopyNote =
    'If this is an older copy of the directory, the other nodes will reject the node when it starts. ' +
    'In a single-node cluster, an older copy goes undetected.'
  const missingWritesNote =
    'However, it was an older copy, and the cluster has continued from it. Acknowledged writes may be ' +
    `missing that still exist on ${leftBehind.join(' and ')}. Run \`balsa recover\` there.`
  return {
    ...identityFields(directory, identity),
    damaged: 'nothing',
    found: `${intactNote} ${leftBehind.length === 0 ? olderCopyNote : missingWritesNote}`,
    meaning: '',
    remedy: 'Nothing needs to be done.',
    done: false,
  }
}

const LOST_PROMISES =
  'The node may have forgotten a vote that it cast or an entry that it acknowledged. If it rejoined ' +
  'as it is, the cluster could elect two leaders in one term or lose an acknowledged write, so ' +
  'this cannot be repaired from the other nodes. ' +
  'Any other nodes have all acknowledged writes, and keep serving as long as a majority is ' +
  'running.'

const ONLY_BACKUPS = 'If there are no other nodes, the data exists only in backups.'

function explainSalvage(directory: string, { identity }: Examination, salvaged: Salvage): string {
  const data = `--data ${quote(directory)}`
  return (
    `The state (${salvaged.stateDirectory}) is intact. If no other node has the data, ` +
    `\`balsa backup FILE ${data} --allow-lost-log\` saves it` +
    (identity === undefined
      ? ''
      : `, and \`balsa recover ${data} --force-new-cluster --allow-lost-log\` makes it a new cluster`) +
    `. ${salvaged.loss}`
  )
}

function explainDisplacement(directory: string): string {
  return (
    'The directory is intact. Any writes that this node accepted on its own exist only here: to look at them, run ' +
    `\`balsa backup FILE --data ${quote(directory)}\`, and restore the file as a separate cluster. ` +
    'If the node is meant to be a cluster of its own, give it another peer address or remove it from the other ' +
    'cluster, delete the `verdict` file in this directory, and start it.'
  )
}

/** Reports a directory whose node may have forgotten a vote or an acknowledged entry, or sets it aside. */
async function handleLostPromises(
  directory: string,
  found: Examination,
  flags: RecoverFlags,
  salvaged?: Salvage,
): Promise<Report> {
  const { identity, damage, verdict } = found
  const lastResort = salvaged === undefined ? ONLY_BACKUPS : explainSalvage(directory, found, salvaged)
  const isDisplaced = damage === undefined && verdict!.displaced
  const report = {
    ...identityFields(directory, identity),
    damaged: damage === undefined ? ('copy' as const) : ('promises' as const),
    found: damage?.error.message ?? verdict!.finding,
    meaning: isDisplaced
      ? explainDisplacement(directory)
      : flags.setAside === true
        ? LOST_PROMISES
        : `${LOST_PROMISES} ${lastResort}`,
    ...(salvaged && { intactRevision: salvaged.revision }),
  }
  const nextStep =
    'Then start the node with the empty directory and --join with the client address of another member, ' +
    `and replace the old member: balsa members replace ${identity?.nodeId ?? 'ID'}.` +
    (isDisplaced || salvaged !== undefined
      ? ''
      : ' If it was the only node in its cluster, restore a backup (`balsa restore FILE`).')
  if (flags.setAside !== true) {
    const remedy = `\`balsa recover --data ${quote(directory)} --set-aside\` moves the data aside and deletes nothing. ${nextStep}`
    return { ...report, remedy, done: false }
  }
  await found.close()
  const { setDirectoryAside } = await import('../../../storage/recovery/set-aside.ts')
  const aside = await setDirectoryAside(directory)
  return { ...report, remedy: `The data was moved to ${aside}. ${nextStep}`, done: true }
}

/** Reports or repairs a directory that the cluster has left behind by continuing without its data. */
async function handleLeftBehind(
  disk: NodeDisk,
  found: Examination,
  flags: RecoverFlags,
  options: GlobalOptions,
  context: RecoverContext,
): Promise<Report> {
  const report = {
    ...identityFields(disk.path, found.identity),
    damaged: 'leftBehind' as const,
    found: found.verdict!.finding,
    meaning:
      `The log (${describeLog(found.log!)}) and state are intact, and may hold the only copy of some writes. ` +
      'The cluster has since accepted different writes, and the two histories cannot be merged.',
  }
  if (flags.yes !== true) {
    const repairCommand = `balsa recover --data ${quote(disk.path)} --yes --endpoints HOST:PORT,…`
    const remedy =
      `Back up this directory with \`balsa backup FILE --data ${quote(disk.path)}\`, and restore it as a separate ` +
      `cluster (\`balsa restore\`) to look for the missing writes. Then run \`${repairCommand}\`, which renames ` +
      "the log and state and gives the node the cluster's state."
    return { ...report, remedy, done: false }
  }
  const { rejoin } = await import('../../../storage/recovery/rebuild.ts')
  await found.close()
  const kept = await rejoin(disk, systemClock({ keepAlive: true }), (log) =>
    fetchStateFromPeer(disk, found.identity!, log, options, context),
  )
  const remedy = `The old data is in ${kept.map((name) => `${disk.path}/${name}`).join(' and ')}. Start the node.`
  return { ...report, remedy, done: true }
}

/** Reports or rebuilds a damaged state. */
async function handleDamagedState(
  disk: NodeDisk,
  found: Examination,
  flags: RecoverFlags,
  options: GlobalOptions,
  context: RecoverContext,
): Promise<Report> {
  const log = found.log!
  const report = {
    ...identityFields(disk.path, found.identity),
    damaged: 'state' as const,
    found:
      found.damage?.error.message ??
      "The state's checksums are valid, but --rebuild treats it as diverged from the other nodes.",
    meaning:
      `The log is intact (${describeLog(log)}), so the node still has all its votes and acknowledged entries. ` +
      'Only the state, which is derived from the log, is damaged. It can be rebuilt, and the node keeps its id.',
  }
  const canReplayLog = log.recovered.boundary.index === 0
  const source = canReplayLog
    ? 'the node rebuilds it from its log when it starts'
    : `replaces it with a copy fetched from ${options.endpoints.join(', ')} ` +
      `(the log alone is not enough, because it starts after entry ${log.recovered.boundary.index})`
  if (flags.yes !== true) {
    const repairCommand = `balsa recover --data ${quote(disk.path)}${found.damage === undefined ? ' --rebuild' : ''} --yes${canReplayLog ? '' : ' --endpoints HOST:PORT,…'}`
    return {
      ...report,
      remedy: `\`${repairCommand}\` sets the damaged state aside, and ${source}.`,
      done: false,
    }
  }
  const { rebuildFromLog } = await import('../../../storage/recovery/rebuild.ts')
  const aside = canReplayLog
    ? await rebuildFromLog(disk, systemClock({ keepAlive: true }), log)
    : await fetchStateFromPeer(disk, found.identity!, log, options, context)
  const kept =
    aside === undefined ? '' : `The damaged state was moved to ${disk.path}/${aside} and can be deleted. `
  const remedy = canReplayLog
    ? `${kept}Start the node, and it will rebuild the state from its log.`
    : `${kept}A copy of another node's state has been installed. Start the node.`
  return { ...report, remedy, done: true }
}

async function fetchStateFromPeer(
  disk: NodeDisk,
  identity: DirectoryIdentity,
  log: IntactLog,
  options: GlobalOptions,
  context: RecoverContext,
): Promise<string | undefined> {
  const { rebuildFromPeer } = await import('../../../storage/recovery/rebuild.ts')
  const { head, chunks } = await requestBackup(context, options, context.signal)
  if (!Buffer.from(head.clusterId).equals(identity.clusterId)) {
    throw new UsageError(
      `${head.nodeId} belongs to cluster "${head.clusterName}", but this directory belongs to "${identity.clusterName}": ` +
        'set --endpoints to nodes of that cluster',
    )
  }
  try {
    using progress = showProgress(context.stderr, `State from ${head.nodeId}`, head.estimatedBytes)
    return await rebuildFromPeer(disk, systemClock({ keepAlive: true }), log, {
      meta: head.meta,
      chunks: withByteCount(chunks, (bytes) => progress.update(bytes)),
    })
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error
    throw new DamagedError(
      `The state from ${head.nodeId} is damaged or incomplete: ${error.message}. Try again`,
      {
        cause: error,
      },
    )
  }
}

/** Shows verification progress, one database at a time. */
class VerificationProgress {
  readonly #context: CliContext
  #current: { readonly name: string; readonly progress: Progress } | undefined

  constructor(context: CliContext) {
    this.#context = context
  }

  at(name: string, bytes: number, totalBytes: number): void {
    if (this.#current?.name !== name) {
      this.stop()
      this.#current = { name, progress: showProgress(this.#context.stderr, `Checking ${name}`, totalBytes) }
    }
    this.#current.progress.update(bytes)
  }

  stop(): void {
    this.#current?.progress[Symbol.dispose]()
    this.#current = undefined
  }
}

/**
 * Turns a directory whose cluster has lost its majority into a new cluster. Without `--yes`, only describes
 * the effect.
 */
async function forceNewCluster(
  disk: NodeDisk,
  { damage, identity, log, verdict }: Examination,
  flags: RecoverFlags,
  salvaged?: Salvage,
): Promise<Report> {
  const { latestState } = await import('../../../storage/recovery/contents.ts')
  const { archiveAndStandby } = salvaged ?? (await latestState(disk, systemClock({ keepAlive: true }), log!))
  const incomplete = incompleteWarning(archiveAndStandby, 'It')
  const { following } = archiveAndStandby
  const { index, term } = (salvaged ?? log!.recovered).last
  const found =
    (salvaged === undefined
      ? `The directory is intact. Its last entry has term ${term} and index ${index}.`
      : `${findingOf(damage!.error)}. The state (${salvaged.stateDirectory}) is intact. ${salvaged.loss}`) +
    (verdict === undefined
      ? ''
      : ` However, other nodes know of writes that it is missing: ${verdict.finding}`) +
    (following === undefined
      ? ''
      : ` It belongs to a standby of ${following.source}; as a new cluster, it follows no source and accepts writes.`) +
    (incomplete === undefined ? '' : ` ${incomplete}`)
  const report = {
    ...identityFields(disk.path, identity),
    damaged: salvaged ? ('promises' as const) : ('nothing' as const),
    found,
  }
  if (flags.yes !== true) {
    return {
      ...report,
      meaning:
        'If a majority of nodes is permanently lost, this directory can become a new cluster with this node as ' +
        `its only member. All of its ${salvaged ? 'remaining ' : ''}data is kept. Writes that only the lost nodes had are lost, even if they ` +
        'were acknowledged. The latest entries are kept, even if they were never acknowledged.',
      remedy:
        'If more than one directory survived, run this command on each. Pick the one whose last entry has the ' +
        'highest term, then the highest index. Make sure that the other nodes are stopped and will not restart. ' +
        `Then run: balsa recover --data ${quote(disk.path)} --force-new-cluster --yes` +
        (flags.rootPassword === undefined ? '' : ' --root-password -') +
        (salvaged === undefined ? '' : ' --allow-lost-log') +
        (incomplete === undefined ? '' : ' --allow-incomplete'),
      done: false,
    }
  }
  checkComplete(archiveAndStandby, disk.path, flags)
  const { makeNewCluster } = await import('../../../storage/recovery/new-cluster.ts')
  const { revision, archive } = await makeNewCluster(disk, systemClock({ keepAlive: true }), {
    identity: identity!,
    log: salvaged ?? log!,
    rootPassword: flags.rootHash,
  })
  return {
    ...report,
    revision,
    meaning:
      `The directory is now a new cluster, with ${identity!.nodeId} as its only member. ` +
      `It continues at revision ${revision}, far above any that the old cluster could have reached.` +
      (flags.rootHash === undefined ? '' : ' Root has the new password, and its old tokens are invalid.') +
      (archive
        ? ` Its archive continues in a new directory, ${archive.location}/${archive.folder}; the old one is kept.`
        : ''),
    remedy:
      'Start the node as before. Add other nodes with empty directories: balsa serve --id ID --join HOST:PORT. ' +
      'Never start the other nodes with their old directories again.',
    done: true,
  }
}

/** The report fields that identify the directory and its node. */
function identityFields(
  directory: string,
  identity: DirectoryIdentity | undefined,
): Pick<Report, 'directory' | 'node'> {
  return { directory, node: identity?.nodeId ?? null }
}

/** Describes the range of entries in a log, and its term. */
function describeLog({ recovered }: IntactLog): string {
  const { boundary, last, hardState } = recovered
  const entries =
    last.index === boundary.index ? 'no entries' : `entries ${boundary.index + 1} to ${last.index}`
  return `${entries}, term ${hardState.currentTerm}`
}

function formatReport({ directory, node, damaged, found, meaning, remedy }: Report): string[] {
  const nodeSuffix = node === null ? '' : `, node ${node}`
  const heading = damaged === 'copy' || damaged === 'leftBehind' ? 'Do not use it' : 'Damaged'
  const finding = damaged === 'nothing' ? [found] : ['', `${heading}: ${found}`]
  const advice = meaning === '' ? [] : ['', `What it means: ${meaning}`, '', `What to do: ${remedy}`]
  return [`${directory}${nodeSuffix}`, ...finding, ...advice]
}
