import { bytes, type Codec, converted, message, optional, uint } from '../encoding/codec.ts'
import { NO_BYTES, WireError } from '../encoding/protobuf.ts'
import { WHOLE_RANGE } from '../keys/range.ts'
import {
  keyEntry,
  READ_REQUEST,
  type ReadResponse,
  type ReadRequest,
  readRequest,
  readResult,
  type ReadResult,
} from '../keys/reads.ts'
import type { KeyEntry } from '../types.ts'

/** The response to a read of one key. */
export interface GetResponse {
  readonly revision: number
  readonly entry: KeyEntry | undefined
}

/** A read of one key. */
export interface GetRequest extends Pick<ReadRequest, 'consistency' | 'revision'> {
  readonly key: Uint8Array
}

const { consistency, revision, readContext } = READ_REQUEST

export const getRequest: Codec<GetRequest> = message<GetRequest & { readonly readContext?: undefined }>({
  key: [1, bytes],
  consistency,
  revision,
  readContext,
})

export const getResponse: Codec<GetResponse> = message<GetResponse>({
  revision: [1, uint],
  entry: [2, optional(keyEntry)],
})

export const getManyRequest: Codec<ReadRequest> = readRequest

export const getManyResponse: Codec<ReadResult, ReadResponse> = readResult as Codec<ReadResult, ReadResponse>

/** RangeRequest has the fields of ReadRequest, without keys. */
export const rangeRequest: Codec<ReadRequest> = converted<ReadRequest, ReadRequest>(
  readRequest,
  (request) => request,
  (request) => {
    if (request.keys.length > 0) throw new WireError('a range read cannot also have keys')
    return { ...request, range: request.range ?? { ...WHOLE_RANGE, from: NO_BYTES, to: undefined } }
  },
)

/** RangeResponse has the fields of ReadResult. */
export const rangeResponse: Codec<ReadResult, ReadResponse> = readResult as Codec<ReadResult, ReadResponse>

/** TimesRequest has two of the fields of ReadRequest. Its response is a ReadResult. */
export const timesRequest: Codec<ReadRequest> = converted(
  message<Pick<ReadRequest, 'consistency' | 'times'>>({ consistency, times: READ_REQUEST.times }),
  (request: ReadRequest) => request,
  (request): ReadRequest => ({
    ...request,
    keys: [],
    revision: 0,
    times: request.times ?? { revisions: [] },
  }),
)
