import type { Commands } from '../../run.ts'

/** The commands that read and write keys. The build bundles them into one file, so that they start quickly. */
export const STORE_COMMANDS: Commands = Object.freeze({
  put: async () => (await import('./put.ts')).addPut,
  get: async () => (await import('./get.ts')).addGet,
  history: async () => (await import('./get.ts')).addHistory,
  ls: async () => (await import('./list.ts')).addList,
  count: async () => (await import('./list.ts')).addCount,
  delete: async () => (await import('./delete.ts')).addDelete,
  cas: async () => (await import('./cas.ts')).addCas,
  incr: async () => (await import('./incr.ts')).addIncr,
  transaction: async () => (await import('./transaction.ts')).addTransaction,
})
