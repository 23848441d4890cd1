// Loaded with --import into every node by `npm run bench -- profile`. SIGUSR2 starts the CPU profiler, and the
// next SIGUSR2 writes the profile to the directory in PROFILES_OF_BENCH. This keeps startup out of the profile, and
// needs no inspector port.
import { renameSync, writeFileSync } from 'node:fs'
import { Session } from 'node:inspector'
import { join } from 'node:path'

/** The sampling interval, in microseconds. */
const INTERVAL_US = 500

const profileDir = process.env.PROFILES_OF_BENCH
/** @type {Session | undefined} */
let session

function startProfiler() {
  session = new Session()
  session.connect()
  session.post('Profiler.enable')
  session.post('Profiler.setSamplingInterval', { interval: INTERVAL_US })
  session.post('Profiler.start')
}

/**
 * @param {Session} active
 * @param {string} dir
 */
function stopProfiler(active, dir) {
  active.post('Profiler.stop', (error, result) => {
    const file = join(dir, `${process.pid}.cpuprofile`)
    // Rename into place, so that a reader never sees a partial file.
    writeFileSync(`${file}.tmp`, JSON.stringify(error ? { error: error.message } : result.profile))
    renameSync(`${file}.tmp`, file)
    active.disconnect()
  })
}

if (profileDir !== undefined) {
  process.on('SIGUSR2', () => {
    if (session === undefined) return startProfiler()
    const active = session
    session = undefined
    stopProfiler(active, profileDir)
  })
}
