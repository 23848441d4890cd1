import { randomUUID } from 'node:crypto'
import { linkSync, readFileSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'

const HEARTBEAT_MS = 2_000
const STALE_MS = 60_000
const POLL_MS = 100

/**
 * @typedef {object} Holder
 * @property {number} pid
 * @property {string} host
 * @property {string} id
 */

/**
 * Acquires a lock file, waiting for the current holder. A holder loses the lock if it dies or sends no heartbeat for a
 * minute.
 *
 * @param {string} file
 * @param {{ onWait?: (pid: number) => void, staleMs?: number }} [options] `onWait` is called once if the lock is held
 * @returns {Promise<() => void>} releases the lock
 */
export async function takeLock(file, options = {}) {
  const token = JSON.stringify({ pid: process.pid, host: hostname(), id: randomUUID() })
  let waited = false
  while (!create(file, token)) {
    const holder = read(file)
    if (holder === undefined) continue
    if (isStale(file, holder.value, options.staleMs ?? STALE_MS)) {
      breakLock(file, holder.text)
      continue
    }
    if (!waited) options.onWait?.(holder.value.pid)
    waited = true
    await sleep(POLL_MS)
  }
  const heartbeat = setInterval(() => touch(file, token), HEARTBEAT_MS)
  heartbeat.unref()
  return () => {
    clearInterval(heartbeat)
    if (read(file)?.text === token) rmSync(file, { force: true })
  }
}

/**
 * Creates the file atomically, so that readers never see partial contents.
 * @param {string} file
 * @param {string} text
 */
function create(file, text) {
  const temporary = `${file}.${randomUUID()}`
  writeFileSync(temporary, text)
  try {
    linkSync(temporary, file)
    return true
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error
    return false
  } finally {
    rmSync(temporary)
  }
}

/**
 * @param {string} file
 * @returns {{ text: string, value: Holder } | undefined} `undefined` if the lock is free
 */
function read(file) {
  try {
    const text = readFileSync(file, 'utf8')
    return { text, value: JSON.parse(text) }
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined
    throw error
  }
}

/**
 * @param {string} file
 * @param {Holder} holder
 * @param {number} staleMs
 */
function isStale(file, holder, staleMs) {
  if (holder.host === hostname()) {
    try {
      process.kill(holder.pid, 0)
    } catch (error) {
      if (codeOf(error) === 'ESRCH') return true
    }
  }
  const stats = statSync(file, { throwIfNoEntry: false })
  return stats !== undefined && Date.now() - stats.mtimeMs > staleMs
}

/**
 * Removes a stale lock. Two processes may find it stale at the same time, and the slower one must not remove the faster
 * one's new lock. So the file is moved aside, checked, and restored if it is not the stale one.
 * @param {string} file
 * @param {string} stale
 */
function breakLock(file, stale) {
  const aside = `${file}.${randomUUID()}`
  try {
    renameSync(file, aside)
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return
    throw error
  }
  const text = readFileSync(aside, 'utf8')
  if (text !== stale) create(file, text)
  rmSync(aside)
}

/**
 * @param {string} file
 * @param {string} token
 */
function touch(file, token) {
  if (read(file)?.text === token) utimesSync(file, new Date(), new Date())
}

/** @param {unknown} error */
function codeOf(error) {
  return error instanceof Error && 'code' in error ? error.code : undefined
}
