import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { decodeChecked, encodeChecked } from '../../src/storage/checked-file.ts'
import { segmentsIn } from '../../src/storage/log/segment-files.ts'
import { balsa, balsaOk } from '../cli/support/balsa.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

for (const formatVersion of [3, 4])
  it(`offline commands leave a directory in format ${formatVersion}, and a start leaves it in format 4`, async () => {
    const data = temporaryDirectory()
    const file = join(data, 'identity')
    const identity = () => decodeChecked(readFileSync(file)) as object
    {
      await using node = await startLiveNode({ data })
      await using client = new BalsaClient({ endpoints: [node.clientAddress] })
      await client.put('color', 'blue')
    }
    const created = identity()
    writeFileSync(file, encodeChecked({ ...created, formatVersion }))

    assert.match((await balsa('recover', '--data', data)).text, /No damage found/)
    const backup = join(temporaryDirectory(), 'backup')
    await balsaOk('backup', backup, '--data', data)
    assert.match((await balsa('backup', 'verify', backup)).text, /: 1 key\b/)
    assert.deepEqual(identity(), { ...created, formatVersion })
    assert.deepEqual(segmentsIn(readdirSync(data)), [0])

    await using node = await startLiveNode({ data })
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    assert.equal((await client.get('color'))?.text(), 'blue')
    assert.deepEqual(identity(), { ...created, formatVersion: 4 })
  })
