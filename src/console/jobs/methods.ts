import { isUtf8 } from 'node:buffer'
import { checkJobs } from '../../api/balsa/inspection.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import { MIB } from '../../common/units.ts'
import { jobAt, jobIdOf, type JobInfo, type JobReader } from '../../coordination/job-record.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { parseBytes } from '../keys/fields.ts'
import { readableKeys } from '../keys/readable.ts'
import { ConsoleStore, prefixRange } from '../keys/store.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from '../method.ts'
import type { JobsApi } from './types.ts'

// A request ends after this many key names, lookups of a job, or bytes of keys and values. The browser requests the
// rest, so an abandoned listing stops on its own.
const MAX_KEYS = 20_000
const MAX_LOOKUPS = 500
const MAX_BYTES = 2 * MIB

/** Returns the API methods for the Jobs page. Like the Keys page, the list reads this node's applied state. */
export function jobMethods(deps: ConsoleDeps): Methods<keyof JobsApi> {
  const store = new ConsoleStore(deps.router, 'stale')
  const { isAllowed, batches } = readableKeys(deps, store)

  /** Reads at the revision of its first read. Otherwise, a job that has just finished would seem to have died. */
  function readerFor(caller: ConsoleCaller, onBytes: (bytes: number) => void): JobReader {
    let revision = 0
    return async (names) => {
      const keys = names.map((name) => Buffer.from(name))
      const allowed = keys.filter((key) => isAllowed(caller, 'read', rangeOf(key)))
      const response = await store.read(caller, { keys: allowed, revision })
      revision ||= response.revision
      const entries = [...response.entries]
      return keys.map((key) => {
        const entry = entries[allowed.indexOf(key)]
        onBytes(key.length + (entry?.value.length ?? 0))
        return entry && { ...entry, lease: entry.lease ? String(entry.lease) : undefined }
      })
    }
  }

  return {
    checkJobs: (request, caller) =>
      checkJobs(deps.router, deps.replica, { prefix: parseBytes(request, 'prefix') }, caller),

    async jobs(request, caller) {
      const prefix = parseBytes(request, 'prefix')
      const jobs: JobInfo[] = []
      const work = { keys: 0, lookups: 0, bytes: 0 }
      for await (const batch of batches(caller, prefix, parseBytes(request, 'from'))) {
        for (const { key } of batch) {
          const isSpent = work.keys >= MAX_KEYS || work.lookups >= MAX_LOOKUPS || work.bytes >= MAX_BYTES
          if (isSpent || caller.signal.aborted) return { jobs, next: keyString(key) }
          work.keys++
          const name = Buffer.from(key).toString()
          const id = jobIdOf(name)
          if (id === undefined || !isUtf8(key)) continue
          // Without its record and its lock, the state of a job is unknown.
          if (!isAllowed(caller, 'read', prefixRange(Buffer.from(`${id}/`)))) continue
          work.lookups++
          const read = readerFor(caller, (bytes) => (work.bytes += bytes))
          const job = await jobAt(name, prefix.toString(), read)
          if (job !== undefined) jobs.push(job)
        }
      }
      return { jobs }
    },
  }
}
