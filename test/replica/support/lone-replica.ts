import { pino } from 'pino'
import type { Clock } from '../../../src/common/clock.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { loadReplica } from '../../../src/replica/loading.ts'
import { Replica } from '../../../src/replica/replica.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import type { Disk } from '../../../src/storage/disk.ts'
import type { TransportHandler } from '../../../src/transport/transport.ts'

/** Starts n1 with a transport that sends nothing. The handler delivers messages to it. */
export async function startLoneReplica(
  peers: string,
  disk: Disk,
  clock: Clock,
): Promise<{ replica: Replica; handler: TransportHandler }> {
  const logger = pino({ level: 'silent' })
  const { config } = resolveConfig({ flags: { id: 'n1', peers, checkpointIntervalMs: '3600000' } })
  let handler!: TransportHandler
  const replica = new Replica(config, await loadReplica(config, { disk, clock, logger }), {
    transport: {
      start: async (given) => void (handler = given),
      send: () => {},
      setPeers: () => {},
      reconnect: () => {},
      probe: async () => undefined,
      sendSnapshot: () => ({ done: Promise.resolve(false), cancel: () => {} }),
      close: async () => {},
    },
    clock,
    logger,
    scheduler: new Scheduler(clock),
    seed: 1,
    clientAddress: 'n1:7001',
  })
  await replica.start('127.0.0.1:8001')
  return { replica, handler }
}
