import type { ResponseOf, Api, Failure, RequestOf } from '../../src/console/api.ts'

/** Calls a method of a node's console, as its page does. Rejects with an error that has the fields of the failure. */
export async function callConsole<Name extends keyof Api>(
  address: string,
  name: Name,
  request: RequestOf<Name>,
  token?: string,
): Promise<ResponseOf<Name>> {
  const origin = `http://${address}`
  const headers = { origin, ...(token !== undefined && { authorization: `Bearer ${token}` }) }
  const response = await fetch(`${origin}/console/api/${name}`, {
    method: 'POST',
    headers,
    body: JSON.stringify(request),
  })
  if (!response.ok) throw Object.assign(new Error(), (await response.json()) as Failure)
  return (await response.json()) as ResponseOf<Name>
}
