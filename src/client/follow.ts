import type { FollowRequest, FollowResponse } from '../wire/follow.ts'
import { followMethod } from '../wire/services.ts'
import { askAsOperator, type OperatorOptions } from './operator-call.ts'

/** Makes a cluster follow another one, or promotes it. Rejects like `ask`. */
export function askFollow(request: FollowRequest, options: OperatorOptions): Promise<FollowResponse> {
  return askAsOperator(followMethod, request, options)
}
