// Prints this process's thread count after each of the named databases has written and compacted some data.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { NodeDisk } from '../../src/storage/node-disk.ts'

const [parent, ...names] = process.argv.slice(2)
const counts: number[] = []
for (const [i, name] of names.entries()) {
  const disk = await NodeDisk.open(join(parent!, String(i)))
  const database = await disk.openDatabase(name, {
    createIfMissing: true,
    writeBufferSize: 1 << 20,
    cacheSize: 1 << 20,
  })
  const [from, upTo] = [Buffer.from('a'), Buffer.from('z')]
  await database.batch().put(from, upTo).put(upTo, from).write({ sync: true })
  await database.compactRange(from, upTo)
  await database.close()
  counts.push(readdirSync('/proc/self/task').length)
}
console.log(JSON.stringify(counts))
