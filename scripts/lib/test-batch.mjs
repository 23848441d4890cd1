// Runs several test files in one process, in order. Loading and compiling the source takes longer than most tests do.
// The next file starts only when the previous one has passed and left nothing running, so a file that leaks a timer or
// a socket times out as it would alone. After a failure, the process ends.
import { describe } from 'node:test'
import { pathToFileURL } from 'node:url'
import { progress, write } from './test-events.mjs'

const files = process.argv.splice(2)

runNext()
// node:test ends its run as soon as the event loop is empty.
const endRun = process.listeners('beforeExit')
process.removeAllListeners('beforeExit')
process.on('beforeExit', (code) => {
  if (files.length > 0 && progress.hasPassed && code === 0) setImmediate(runNext)
  else for (const listener of endRun.splice(0)) listener(code)
})

function runNext() {
  const file = /** @type {string} */ (files.shift())
  progress.hasPassed = false
  write({ type: 'file', name: file, at: Date.now() })
  // The suite confines the file's top-level hooks to its own tests.
  void describe(file, async () => void (await import(pathToFileURL(file).href)))
}
