import assert from 'node:assert/strict'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { FORMAT_VERSION } from '../../../src/storage/identity.ts'
import { recorded } from '../../recorded/recording.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { zipOf } from '../../support/zip.ts'
import { balsa } from '../support/balsa.ts'

const backup = recorded(FORMAT_VERSION, 'backup')

describe('a compressed backup', () => {
  for (const [format, bytes] of Object.entries({ gzip: gzipSync(backup), zip: zipOf({ backup }) })) {
    it(`is verified, converted and restored from ${format}, unless it is truncated`, async () => {
      const file = join(temporaryDirectory(), 'backup')
      for (const [content, expected] of [
        [bytes.subarray(0, -4), 4],
        [bytes, 0],
      ] as const) {
        writeFileSync(file, content)
        for (const args of [
          ['backup', 'verify', file],
          ['backup', `${file}.db`, '--format', 'etcd', '--from', file],
          ['restore', file, '--dir', `${file}.restored`, '--nodes', '1'],
        ]) {
          const { exitCode, errors } = await balsa(...args)
          assert.equal(exitCode, expected, errors)
        }
        assert.equal(existsSync(`${file}.restored`), expected === 0)
      }
    })
  }
})
