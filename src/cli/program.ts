import { STORE_COMMANDS } from './commands/store.ts'
import { type Commands, group } from './run.ts'

/** The commands that connect to a running cluster. They are also available in the shell. */
const CLIENT_COMMANDS: Commands = Object.freeze({
  ...group('Read and write keys:', STORE_COMMANDS),
  ...group('Bulk operations:', {
    copy: async () => (await import('./commands/copy.ts')).addCopy,
    move: async () => (await import('./commands/copy.ts')).addMove,
    export: async () => (await import('./commands/export.ts')).addExport,
    import: async () => (await import('./commands/import.ts')).addImport,
  }),
  ...group('Coordinate programs:', {
    watch: async () => (await import('./commands/watch.ts')).addWatch,
    lock: async () => (await import('./commands/lock.ts')).addLock,
    elect: async () => (await import('./commands/lock.ts')).addElect,
    lease: async () => (await import('./commands/lease.ts')).addLease,
  }),
  ...group('Manage a cluster:', {
    status: async () => (await import('./commands/status.ts')).addStatus,
    top: async () => (await import('./commands/top.ts')).addTop,
    clients: async () => (await import('./commands/clients.ts')).addClients,
    du: async () => (await import('./commands/du.ts')).addDu,
    health: async () => (await import('./commands/health.ts')).addHealth,
    members: async () => (await import('./commands/members.ts')).addMembers,
    'transfer-leader': async () => (await import('./commands/transfer-leader.ts')).addTransferLeader,
    'log-level': async () => (await import('./commands/log-level.ts')).addLogLevel,
    compact: async () => (await import('./commands/compact.ts')).addCompact,
    quota: async () => (await import('./commands/quota.ts')).addQuota,
    archive: async () => (await import('./commands/archive.ts')).addArchive,
    backup: async () => (await import('./commands/backup.ts')).addBackup,
    follow: async () => (await import('./commands/follow.ts')).addFollow,
  }),
  ...group('Control access:', {
    auth: async () => (await import('./commands/access-control.ts')).addAuth,
    user: async () => (await import('./commands/access-control.ts')).addUser,
    role: async () => (await import('./commands/access-control.ts')).addRole,
    'rate-limit': async () => (await import('./commands/rate-limit.ts')).addRateLimit,
  }),
})

/** Every `balsa` command, in the order shown in the help. */
export const COMMANDS: Commands = Object.freeze({
  ...CLIENT_COMMANDS,
  ...group('Set up and run nodes:', {
    serve: async () => (await import('./commands/serve.ts')).addServe,
    cluster: async () => (await import('./commands/cluster.ts')).addCluster,
    certs: async () => (await import('./commands/certs.ts')).addCerts,
    keygen: async () => (await import('./commands/keygen.ts')).addKeygen,
    restore: async () => (await import('./commands/restore.ts')).addRestore,
    recover: async () => (await import('./commands/recover.ts')).addRecover,
  }),
  ...group('Test the guarantees:', {
    check: async () => (await import('./commands/check.ts')).addCheck,
    chaos: async () => (await import('./commands/chaos.ts')).addChaos,
    maelstrom: async () => (await import('./commands/maelstrom.ts')).addMaelstrom,
  }),
  ...group('Interactive use:', {
    shell: async () => (await import('./commands/shell.ts')).shellCommand(CLIENT_COMMANDS),
    completion: async () => (await import('./commands/completion.ts')).completionCommand(COMMANDS),
  }),
})
