import { type Fields, type FieldType, message, type MessageType, type OneOf, stringEnum } from './codec.ts'
import { Level } from '../feature-level.ts'

/**
 * The fields of a message in the log, each as `[number, type, level]`. A node skips unknown fields and would diverge,
 * so a value requires the level of every field that it sets. A field that is as old as its message has the level
 * `First`.
 *
 * Describe nested messages and enums with these helpers too. Otherwise their parts have no levels.
 */
export type LeveledFields<T> = {
  readonly [Name in keyof T]-?: Name extends 'type'
    ? T[Name]
    : readonly [number, FieldType<T[Name]>, Level] | Leveled<OneOf<T[Name]>, T[Name]>
}

/** A description that can report which feature level a value requires. */
type Leveled<Description, V> = Description & { readonly levelOf: (value: V) => number }

/** The members of a oneof by type, each as `[number, type, level]`, plus a property name as in `OneOf`. */
export type Members<V extends { readonly type: string }> = { readonly [M in V as M['type']]: Member<M> }

type Member<M> =
  | readonly [number, FieldType<M>, Level]
  | { [Name in keyof M]: readonly [number, FieldType<M[Name]>, Level, Name] }[Exclude<keyof M, 'type'>]

type AnyField = readonly [number: number, type: FieldType<unknown>, level: Level, property?: string]
type Values = Readonly<Record<string, unknown>>

/** Like `message`, for a message in the log. */
export function leveled<T>(
  fields: LeveledFields<NoInfer<T>> | (() => LeveledFields<NoInfer<T>>),
): Leveled<MessageType<T>, T> {
  let checks: readonly ((value: Values) => number)[] | undefined
  return Object.freeze({
    ...message<T>(fields as Fields<T>),
    levelOf(value: T) {
      checks ??= levelChecks(typeof fields === 'function' ? fields() : fields)
      let level: number = Level.First
      for (const check of checks) level = Math.max(level, check(value as Values))
      return level
    },
  })
}

/** Returns a function for each field that can raise the level. Most messages have none. */
function levelChecks(fields: object): ((value: Values) => number)[] {
  const table = fields as Record<string, string | AnyField | Leveled<OneOf<unknown>, unknown>>
  return Object.entries(table).flatMap(([name, field]) => {
    if (typeof field === 'string') return []
    if ('fields' in field) return (value: Values) => field.levelOf(value[name])
    const [number, type, level] = field
    if (level === Level.First && type.levelOf === undefined) return []
    return ({ [name]: value }: Values) => {
      if (value === undefined || value === null) return Level.First
      const isNeeded = level !== Level.First && type.size(number, value, false) > 0
      return Math.max(isNeeded ? level : Level.First, type.levelOf?.(value) ?? Level.First)
    }
  })
}

/** Describes a oneof in the log. `rules` are as in `OneOf`. */
export function leveledOneOf<V extends { readonly type: string }>(
  members: Members<V>,
  rules: { readonly needed: string; readonly once?: string },
): Leveled<OneOf<V>, V> {
  const byType = new Map(Object.entries(members as Record<string, AnyField>))
  const fields = [...byType].map(([name, [number, type, , property]]) => [name, [number, type, property]])
  return Object.freeze({
    ...rules,
    fields: Object.fromEntries(fields) as OneOf<V>['fields'],
    levelOf(value: V) {
      const [, type, level, property] = byType.get(value.type)!
      return Math.max(level, type.levelOf?.(property ? (value as Values)[property] : value) ?? Level.First)
    },
  })
}

/** Describes an enum in the log. Its values are numbered from 0, in the order of `levels`. */
export function leveledEnum<Name extends string>(
  levels: Readonly<Record<NoInfer<Name>, Level>>,
  unknown: (number: number) => never,
): FieldType<Name> {
  const names = Object.keys(levels) as Name[]
  return Object.freeze({ ...stringEnum(names, unknown), levelOf: (name: Name) => levels[name] })
}

/** Adds levels to fields that are also used outside the log. */
export function withLevels<T>(fields: Fields<T>, levels: Readonly<Record<keyof T, Level>>): LeveledFields<T> {
  const table = Object.entries(fields as Record<string, readonly unknown[]>)
  const leveledTable = table.map(([name, field]) => [name, [...field, levels[name as keyof T]]])
  return Object.fromEntries(leveledTable) as LeveledFields<T>
}
