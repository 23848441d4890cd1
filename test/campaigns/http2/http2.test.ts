import { describe, it } from 'node:test'
import { checkConversation } from '../../../campaigns/http2/replay.ts'

describe('an HTTP/2 connection', () => {
  it('parses the same however its bytes are split, and responds to any input', async () => {
    // In the last one, a frame that exceeds its window arrives in pieces.
    for (const seed of [...Array(60).keys(), 1209]) {
      try {
        await checkConversation(seed)
      } catch (error) {
        throw new Error(`seed ${seed}`, { cause: error })
      }
    }
  })
})
