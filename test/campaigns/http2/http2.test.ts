import { describe, it } from 'node:test'
import { converse } from '../../../campaigns/http2/hearing.ts'

describe('a connection of HTTP/2', () => {
  it('hears the same however its bytes are cut, and answers whatever comes', async () => {
    for (let seed = 0; seed < 60; seed++) {
      try {
        await converse(seed)
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error })
      }
    }
  })
})
