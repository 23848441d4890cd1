import type { Expiry } from '../wire/types.ts'
import { OldLevel } from './old-levels.ts'
import { applyAccessChange } from './access/changes.ts'
import { isOwnPassword, permissionsForWrite, ANY_USER, isOwnToken } from './access/permissions.ts'
import { AccessControl } from './access/access-control.ts'
import { isUnfinished, runStep, type LongWork } from './long-work.ts'
import { toCommandResult, copyEntry, type Session, type Sessions, unknownSession } from './sessions.ts'
import type { ApplyResult, Command, CommandResult, Operation, SessionChange } from './types.ts'
import type { WriteContext, Outcome, Writes } from './writes.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import { fastKeys, isPlainPut } from '../wire/exchange/fast-writes.ts'
import type { ArchiveAndStandby } from '../wire/recovery/archive-and-standby.ts'
import type { Meta } from './layout.ts'
import { operationChecksum } from './operation-checksum.ts'
import { quotaRefusal } from './quota-guard.ts'
import { standbyRefusal } from './standby.ts'
import { applyTokenChange, TOKEN_ACTIONS } from './access/tokens.ts'
import { isImmediate, rulesOf } from './commands/table.ts'
import { unpooled } from '../common/unpooled.ts'

/** The state of the log and the cluster when an entry is applied. */
export interface ApplyContext extends WriteContext {
  readonly clusterTimeMs: number
}

/** Applies client commands: checks permissions, detects duplicates, and changes the keys. */
export class Commands {
  /** The store's revision. */
  revision: number
  accessControl: AccessControl
  archiveAndStandby: ArchiveAndStandby
  readonly #sessions: Sessions
  readonly #writes: Writes

  constructor({ revision, accessControl, archiveAndStandby }: Meta, sessions: Sessions, writes: Writes) {
    this.revision = revision
    this.accessControl = accessControl
    this.archiveAndStandby = archiveAndStandby
    this.#sessions = sessions
    this.#writes = writes
  }

  apply(command: Command, context: ApplyContext): ApplyResult | LongWork<ApplyResult> {
    const denied = this.refusalOf(command) ?? standbyRefusal(this.archiveAndStandby, command.operation)
    if (denied !== undefined) return denied
    if (command.session === 0) return this.#run(command, context, undefined)
    const isPromised = command.fast === true && context.featureLevel >= OldLevel.FastWrites
    const check = this.#sessions.checkSequence(command, context.clusterTimeMs, isPromised)
    if (check.outcome === 'refuse') return check.refusal
    if (check.outcome === 'duplicate') {
      return !check.response.succeeded && isPlainPut(command.operation)
        ? quotaRefusal('quota exceeded: an earlier attempt of this write was rejected')
        : toCommandResult(check.response)
    }
    return this.#run(command, context, check.session)
  }

  #run(
    command: Command,
    context: ApplyContext,
    session: Session | undefined,
  ): ApplyResult | LongWork<ApplyResult> {
    const outcome = this.#execute(command, context)
    return isUnfinished(outcome)
      ? this.#finish(outcome, command, context, session)
      : this.#recordOutcome(outcome, command, context, session)
  }

  *#finish(
    work: LongWork<Outcome | ErrorDetail>,
    command: Command,
    context: ApplyContext,
    session: Session | undefined,
  ): LongWork<ApplyResult> {
    return this.#recordOutcome(yield* work, command, context, session)
  }

  /** Records a command's outcome, and returns its response. */
  #recordOutcome(
    outcome: Outcome | ErrorDetail,
    { sequence, operation }: Command,
    context: ApplyContext,
    session: Session | undefined,
  ): ApplyResult {
    if ('code' in outcome) {
      // Followers may hold copies of a put, which could be applied later, when there is room. Recording it as failed
      // makes them duplicates, so the client can be certain that it was rejected.
      if (outcome.reason === 'QUOTA_EXCEEDED' && session !== undefined && isPlainPut(operation))
        this.#sessions.keep(session, {
          sequence,
          revision: this.revision,
          succeeded: false,
          current: undefined,
          checksum: checksumToKeep(operation, context),
        })
      return outcome
    }
    this.revision = outcome.revision
    if (session === undefined) return { session: 0, ...outcome }
    const { revision, succeeded, lease } = outcome
    const current = outcome.current && copyEntry(outcome.current)
    const results = outcome.results && unpooled(outcome.results.bytes)
    const checksum = checksumToKeep(operation, context)
    const response = { sequence, revision, succeeded, current, results, lease, checksum }
    this.#sessions.keep(session, response)
    return toCommandResult(response)
  }

  /** Returns a refusal if the command's user lacks the required permissions, or undefined if the command is allowed. */
  refusalOf({ user, operation }: Command): ErrorDetail | undefined {
    if (!this.accessControl.enabled) return undefined
    // Users may always change their own password, and revoke their own tokens.
    const writable = this.accessControl.permittedKeys(user, 'write')
    const required =
      operation.type === 'rights' && (isOwnPassword(operation, user) || isOwnToken(operation, user))
        ? ANY_USER
        : permissionsForWrite(
            operation,
            (lease) => this.#writes.forbiddenKeys(lease, writable),
            (lease) => this.#writes.otherUsersKeys(lease, writable),
          )
    return this.accessControl.refusalOf(user, required)
  }

  /** @param id the id to use if the change opens a session */
  changeSession(change: SessionChange, id: number): ApplyResult {
    const denied = change.byLeader ? undefined : this.accessControl.refusalOf(change.user, ANY_USER)
    if (denied !== undefined) return denied
    if (change.type === 'open') {
      this.#sessions.open(id, change.ttlMs, change.user)
      return { ...this.done(), session: id }
    }
    if (this.#sessions.close(change.session, change.user)) return this.done()
    return unknownSession(change.session)
  }

  /**
   * Applies the fast writes that a new leader has recovered, skipping those that were already applied. Their order is
   * unknown, so they share one revision. A key that appears twice would need two, but a correct leader never proposes
   * that.
   */
  recover(commands: readonly Command[], context: ApplyContext): CommandResult {
    if (this.archiveAndStandby.following !== undefined) return this.done()
    const changedKeys = new Set<string>()
    const before = this.revision
    for (const command of commands) {
      // The leader that accepted a write checked its permissions, which have not changed since. Other writes may be
      // unchecked.
      if (this.refusalOf(command) !== undefined) continue
      const { operation } = command
      const keys = fastKeys(operation)
      if (keys === undefined || !isImmediate(operation)) continue
      // No leader acknowledges a write under a quota early, and the quotas have not changed since either.
      if (this.#writes.hasQuota(keys)) continue
      const check = this.#sessions.checkSequence(command, context.clusterTimeMs, true)
      if (check.outcome !== 'apply') continue
      const isRepeat = keys.some((key) => changedKeys.has(key))
      const outcome = rulesOf(operation).apply(
        operation,
        this.#writes,
        isRepeat ? this.revision : before,
        context,
      )
      if ('code' in outcome) continue
      for (const key of keys) changedKeys.add(key)
      this.revision = Math.max(this.revision, outcome.revision)
      const { revision } = this
      const { succeeded } = outcome
      this.#sessions.keep(check.session, {
        sequence: command.sequence,
        revision,
        succeeded,
        current: undefined,
        checksum: checksumToKeep(operation, context),
      })
    }
    return this.done()
  }

  /** Removes expired leases. */
  expire(expiry: Expiry): CommandResult | LongWork<CommandResult> {
    const outcome = this.#writes.expire(expiry, this.revision)
    return isUnfinished(outcome) ? this.#finishExpiry(outcome) : this.#recordExpiry(outcome)
  }

  *#finishExpiry(work: LongWork<Outcome>): LongWork<CommandResult> {
    return this.#recordExpiry(yield* work)
  }

  #recordExpiry({ revision }: Outcome): CommandResult {
    this.revision = revision
    return this.done()
  }

  /** The result of an entry that has nothing to report. */
  done(): CommandResult {
    return { revision: this.revision, succeeded: true, current: undefined, session: 0 }
  }

  #execute(
    { operation }: Command,
    context: ApplyContext,
  ): Outcome | ErrorDetail | LongWork<Outcome | ErrorDetail> {
    if (operation.type === 'rights') {
      const next =
        context.featureLevel >= OldLevel.SignedTokens && TOKEN_ACTIONS.has(operation.action)
          ? applyTokenChange(this.accessControl, operation, (id) => this.#writes.hasLease(id))
          : applyAccessChange(this.accessControl, operation, context.featureLevel)
      if (!(next instanceof AccessControl)) return next
      return runStep(this.#replaceAccessControl(next))
    }
    return rulesOf(operation).apply(operation, this.#writes, this.revision, context)
  }

  *#replaceAccessControl(next: AccessControl): LongWork<Outcome> {
    const { quotas } = next.limits
    if (quotas !== this.accessControl.limits.quotas) yield* this.#writes.trackQuotas(quotas)
    this.accessControl = next
    return { revision: this.revision, succeeded: true, current: undefined }
  }
}

function checksumToKeep(operation: Operation, { featureLevel }: ApplyContext): number | undefined {
  return featureLevel >= OldLevel.WriteChecksums ? operationChecksum(operation) : undefined
}
