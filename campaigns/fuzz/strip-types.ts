// A module hook for the fuzzer's process. Jazzer.js instruments only JavaScript, and does so in an asynchronous hook, which
// runs before Node strips the types.
import { type LoadHook, stripTypeScriptTypes } from 'node:module'

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context)
  if (loaded.format !== 'module-typescript') return loaded
  return {
    format: 'module',
    source: stripTypeScriptTypes(Buffer.from(loaded.source as Uint8Array).toString()),
  }
}
