import { describe, it } from 'node:test'
import { checkConversation } from '../../../campaigns/http2/replay.ts'

describe('an HTTP/2 connection', () => {
  it('parses the same however its bytes are split, and responds to any input', async () => {
    for (let seed = 0; seed < 60; seed++) {
      try {
        await checkConversation(seed)
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error })
      }
    }
  })
})
