import { STORE_COMMANDS } from './commands/store.ts'
import type { Commands } from './run.ts'

/** Every command of `balsa`, in the order of its help. */
export const COMMANDS: Commands = Object.freeze({
  serve: async () => (await import('./commands/serve.ts')).addServe,
  cluster: async () => (await import('./commands/cluster.ts')).addCluster,
  certs: async () => (await import('./commands/certs.ts')).addCerts,
  members: async () => (await import('./commands/members.ts')).addMembers,
  ...STORE_COMMANDS,
  watch: async () => (await import('./commands/watch.ts')).addWatch,
  lock: async () => (await import('./commands/lock.ts')).addLock,
  elect: async () => (await import('./commands/lock.ts')).addElect,
  lease: async () => (await import('./commands/lease.ts')).addLease,
  auth: async () => (await import('./commands/rights.ts')).addAuth,
  user: async () => (await import('./commands/rights.ts')).addUser,
  role: async () => (await import('./commands/rights.ts')).addRole,
  shell: async () => (await import('./commands/shell.ts')).addShell,
  health: async () => (await import('./commands/health.ts')).addHealth,
  copy: async () => (await import('./commands/copy.ts')).addCopy,
  move: async () => (await import('./commands/copy.ts')).addMove,
  export: async () => (await import('./commands/export.ts')).addExport,
  import: async () => (await import('./commands/export.ts')).addImport,
  backup: async () => (await import('./commands/backup.ts')).addBackup,
  restore: async () => (await import('./commands/restore.ts')).addRestore,
  recover: async () => (await import('./commands/recover.ts')).addRecover,
  check: async () => (await import('./commands/check.ts')).addCheck,
  chaos: async () => (await import('./commands/chaos.ts')).addChaos,
  maelstrom: async () => (await import('./commands/maelstrom.ts')).addMaelstrom,
})
