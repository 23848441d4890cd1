import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { DamagedDataError, InvalidArgumentError } from '../../src/common/errors.ts'
import { generateIdentity, recipientOf } from '../../src/backup/age.ts'
import { AGE, checkRecipients } from '../../src/backup/encryption.ts'

const [identity, other] = [await generateIdentity(), await generateIdentity()]
const recipient = (await recipientOf(identity))!
const CHUNK = 64 * 1024

const encrypt = (bytes: Uint8Array) => buffer(AGE.encrypt([recipient], [bytes]))
const decrypt = (bytes: Uint8Array, keys = [identity]) => buffer(AGE.decrypt(keys, [bytes], 'the file'))

describe('age encryption', () => {
  it('round-trips at chunk boundaries, with any one of the identities', async () => {
    for (const size of [0, 1, CHUNK, CHUNK + 1]) {
      const plain = randomBytes(size)
      assert.deepEqual(await decrypt(await encrypt(plain), [other, identity]), plain)
    }
  })

  it('names a missing or wrong key', async () => {
    const sealed = await encrypt(randomBytes(10))
    await assert.rejects(decrypt(sealed, []), { code: 'INVALID_ARGUMENT', message: /is encrypted: specify/ })
    await assert.rejects(decrypt(sealed, [other]), { code: 'INVALID_ARGUMENT', message: /^wrong key/ })
  })

  it('reports truncated, extended and altered content as damage', async () => {
    const sealed = await encrypt(randomBytes(CHUNK + 100))
    const payload = sealed.length - (CHUNK + 100 + 32)
    for (const end of [0, 10, 40, 100, payload - 20, payload, payload + CHUNK + 16, sealed.length - 1])
      await assert.rejects(decrypt(sealed.subarray(0, end)), DamagedDataError)
    await assert.rejects(decrypt(Buffer.concat([sealed, Buffer.of(0)])), DamagedDataError)
    for (const at of [payload - 25, payload - 1, payload + 5, sealed.length - 1]) {
      const altered = Buffer.from(sealed)
      altered[at] = altered[at]! ^ 1
      await assert.rejects(decrypt(altered), DamagedDataError)
    }
  })

  it('passes on the errors of the source', async () => {
    const failure = new Error('connection reset')
    const sealed = await encrypt(randomBytes(1000))
    function* failing(bytes: number) {
      yield sealed.subarray(0, bytes)
      throw failure
    }
    const isFailure = (error: unknown) => error === failure
    await assert.rejects(buffer(AGE.encrypt([recipient], failing(10))), isFailure)
    for (const bytes of [10, 500])
      await assert.rejects(buffer(AGE.decrypt([identity], failing(bytes), 'the file')), isFailure)
  })

  it('reads only a little ahead, and closes the source when the reader stops', async () => {
    const source = { chunks: 0, isClosed: false }
    function* endless() {
      try {
        for (; ; source.chunks++) yield new Uint8Array(CHUNK)
      } finally {
        source.isClosed = true
      }
    }
    const idle = async () => {
      for (let i = 0; i < 50; i++) await nextTurn()
    }
    for await (const chunk of AGE.decrypt([identity], AGE.encrypt([recipient], endless()), 'the file')) {
      assert.equal(chunk.length, CHUNK)
      await idle()
      break
    }
    await idle()
    assert.ok(source.chunks < 20, `read ${source.chunks} chunks`)
    assert.ok(source.isClosed)
  })

  it('validates recipients without quoting secrets', async () => {
    const second = (await recipientOf(other))!
    assert.deepEqual(await checkRecipients([recipient, second, recipient]), [recipient, second].sort())
    for (const text of [identity, identity.toLowerCase(), identity.slice(16), recipient.slice(0, -1), '']) {
      await assert.rejects(
        checkRecipients([text]),
        (error) =>
          error instanceof InvalidArgumentError && !error.message.toUpperCase().includes(identity.slice(20)),
      )
    }
  })
})
