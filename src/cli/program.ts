import { STORE_COMMANDS } from './commands/keys/store.ts'
import { type Commands, group, type AddCommand } from './run.ts'

/** The commands that connect to a running cluster. They are also available in the shell. */
const CLIENT_COMMANDS: Commands = Object.freeze({
  ...group('Read and write keys:', STORE_COMMANDS),
  ...group('Bulk operations:', {
    copy: async () => bulk((await import('./commands/keys/copy.ts')).addCopy),
    move: async () => bulk((await import('./commands/keys/copy.ts')).addMove),
    export: async () => bulk((await import('./commands/keys/export.ts')).addExport),
    import: async () => bulk((await import('./commands/keys/import.ts')).addImport),
    changes: async () => bulk((await import('./commands/keys/changes.ts')).addChanges),
  }),
  ...group('Coordinate programs:', {
    watch: async () => (await import('./commands/keys/watch.ts')).addWatch,
    lock: async () => (await import('./commands/keys/lock.ts')).addLock,
    once: async () => (await import('./commands/keys/lock.ts')).addOnce,
    job: async () => (await import('./commands/keys/jobs.ts')).addJob,
    elect: async () => (await import('./commands/keys/lock.ts')).addElect,
    lease: async () => (await import('./commands/keys/lease.ts')).addLease,
  }),
  ...group('Manage a cluster:', {
    status: async () => (await import('./commands/cluster/status.ts')).addStatus,
    top: async () => (await import('./commands/cluster/top.ts')).addTop,
    clients: async () => (await import('./commands/cluster/clients.ts')).addClients,
    du: async () => (await import('./commands/keys/du.ts')).addDu,
    health: async () => (await import('./commands/cluster/health.ts')).addHealth,
    members: async () => (await import('./commands/cluster/members.ts')).addMembers,
    'transfer-leader': async () => (await import('./commands/cluster/transfer-leader.ts')).addTransferLeader,
    'log-level': async () => (await import('./commands/cluster/log-level.ts')).addLogLevel,
    compact: async () => (await import('./commands/keys/compact.ts')).addCompact,
    quota: async () => (await import('./commands/access/quota.ts')).addQuota,
    archive: async () => bulk((await import('./commands/backup/archive.ts')).addArchive),
    backup: async () => bulk((await import('./commands/backup/backup.ts')).addBackup),
    follow: async () => bulk((await import('./commands/cluster/follow.ts')).addFollow),
  }),
  ...group('Control access:', {
    auth: async () => (await import('./commands/access/access-control.ts')).addAuth,
    user: async () => (await import('./commands/access/access-control.ts')).addUser,
    role: async () => (await import('./commands/access/access-control.ts')).addRole,
    issuer: async () => (await import('./commands/access/issuer.ts')).addIssuer,
    'rate-limit': async () => (await import('./commands/access/rate-limit.ts')).addRateLimit,
  }),
})

/** Every `balsa` command, in the order shown in the help. */
export const COMMANDS: Commands = Object.freeze({
  ...CLIENT_COMMANDS,
  ...group('Set up and run nodes:', {
    init: async () => (await import('./commands/cluster/init.ts')).addInit,
    serve: async () => (await import('./commands/cluster/serve.ts')).addServe,
    cluster: async () => (await import('./commands/cluster/cluster.ts')).addCluster,
    certs: async () => (await import('./commands/access/certs.ts')).addCerts,
    keygen: async () => (await import('./commands/backup/keygen.ts')).addKeygen,
    restore: async () => bulk((await import('./commands/backup/restore.ts')).addRestore),
    recover: async () => bulk((await import('./commands/backup/recover.ts')).addRecover),
  }),
  ...group('Test the guarantees:', {
    check: async () => (await import('./commands/tools/check.ts')).addCheck,
    chaos: async () => (await import('./commands/tools/chaos.ts')).addChaos,
    maelstrom: async () => (await import('./commands/tools/maelstrom.ts')).addMaelstrom,
  }),
  ...group('Interactive use:', {
    shell: async () => (await import('./commands/tools/shell.ts')).shellCommand(CLIENT_COMMANDS),
    completion: async () => (await import('./commands/tools/completion.ts')).completionCommand(COMMANDS),
  }),
})

/** Marks a command that may pass over a whole store. */
function bulk(add: AddCommand): AddCommand {
  return (program, invocation) => {
    add(program, invocation)
    program.commands.at(-1)!.hook('preAction', () => invocation.context.tuneHeap?.())
  }
}
