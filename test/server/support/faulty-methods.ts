import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const SOURCE = join(import.meta.dirname, '../../../src')

type AnyMethod = (this: unknown, ...args: unknown[]) => unknown

export class InjectedError extends Error {}

export interface Fault {
  /** Such as `Router.submit throws`. */
  readonly name: string
  /** Each chain of callers must cope with it. */
  readonly callers: string
}

/** The source positions on the stack, up to the port or the driver. */
function callersNow(): string {
  const saved = {
    prepareStackTrace: Reflect.get(Error, 'prepareStackTrace'),
    stackTraceLimit: Error.stackTraceLimit,
  }
  Error.prepareStackTrace = (_, frames) =>
    frames
      .map((frame) => `${frame.getFileName()}:${frame.getLineNumber()}`)
      .filter((place) => /\/src\/(api|console|requests|server|telemetry|watch)\//.test(place))
      .join()
  Error.stackTraceLimit = 30
  const { stack } = new Error()
  Object.assign(Error, saved)
  return stack!
}

/** Wraps every method of the classes that some source files export, to record its calls or to make it fail. */
export class FaultyMethods implements Disposable {
  /** While set, it receives each fault that a call of a method could have met, once. */
  found: Fault[] | undefined
  /** The fault to inject next. It is cleared when that happens. */
  armed: Fault | undefined
  readonly #known = new Set<string>()
  readonly #restores: (() => void)[] = []

  /** @param files matches paths within `src` */
  static async wrap(files: RegExp, except: RegExp): Promise<FaultyMethods> {
    const faults = new FaultyMethods()
    const classes = new Set<{ name: string; prototype: Record<string, AnyMethod> }>()
    for (const file of readdirSync(SOURCE, { recursive: true, encoding: 'utf8' })) {
      if (!file.endsWith('.ts') || !files.test(file.replaceAll('\\', '/'))) continue
      for (const value of Object.values(
        (await import(pathToFileURL(join(SOURCE, file)).href)) as Record<string, never>,
      ))
        if (typeof value === 'function' && String(value).startsWith('class')) classes.add(value)
    }
    for (const { name, prototype } of classes)
      for (const [key, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
        const value = descriptor.value as AnyMethod | undefined
        if (typeof value !== 'function' || key === 'constructor' || except.test(`${name}.${key}`)) continue
        prototype[key] = faults.#wrapped(`${name}.${key}`, value)
        faults.#restores.push(() => (prototype[key] = value))
      }
    return faults
  }

  #wrapped(name: string, method: AnyMethod): AnyMethod {
    const [throws, rejects] = [`${name} throws`, `${name} rejects`]
    const isAsync = method.constructor.name === 'AsyncFunction'
    const meets = (fault: string): boolean => {
      if (this.found === undefined && this.armed?.name !== fault) return false
      const callers = callersNow()
      if (this.found !== undefined && !this.#known.has(fault + callers)) {
        this.#known.add(fault + callers)
        this.found.push({ name: fault, callers })
      }
      if (this.armed?.callers !== callers) return false
      this.armed = undefined
      return true
    }
    return function (...args) {
      if (!isAsync && meets(throws)) throw new InjectedError(throws)
      const result = method.apply(this, args)
      if (!(result instanceof Promise) || !meets(rejects)) return result
      return result.finally(() => Promise.reject(new InjectedError(rejects)))
    }
  }

  [Symbol.dispose](): void {
    for (const restore of this.#restores) restore()
  }
}
