// `npm test -- --grpc-js` loads this first, so that every client in a test's own process uses grpc-js.
import { STACK } from '../../src/client/network/stack-key.ts'
import { BalsaClient as GrpcJsClient } from '../../src/grpc-js.ts'
import { BalsaClient } from '../../src/index.ts'

Object.assign(BalsaClient, { [STACK]: GrpcJsClient[STACK] })
