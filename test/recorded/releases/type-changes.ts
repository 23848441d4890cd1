import ts from 'typescript'

/** An export in a release and in the build. */
export interface ExportPair {
  readonly module: string
  readonly before: ts.Symbol
  readonly now: ts.Symbol
}

/**
 * Lists each place where a release's type and the build's are not assignable to each other. A wider type breaks a program
 * that reads it, and a narrower one breaks a program that provides it, such as a test double.
 *
 * Comparing whole exports would not do: TypeScript ignores wider parameters of methods and lost optional fields, and one
 * accepted change would hide every later one in the same type.
 */
export function typeChanges(checker: ts.TypeChecker, pairs: readonly ExportPair[]): string[] {
  const resolve = (it: ts.Symbol): ts.Symbol =>
    it.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(it) : it
  const comparison = new Comparison(checker, new Set(pairs.map(({ now }) => resolve(now))))
  for (const pair of pairs) {
    const [before, now] = [resolve(pair.before), resolve(pair.now)]
    const path = `${pair.module}: ${pair.now.name}`
    if (before.flags & ts.SymbolFlags.Type)
      comparison.expand(checker.getDeclaredTypeOfSymbol(before), checker.getDeclaredTypeOfSymbol(now), path)
    if (before.flags & ts.SymbolFlags.Value)
      comparison.expand(checker.getTypeOfSymbol(before), checker.getTypeOfSymbol(now), path)
  }
  return [...comparison.changes].sort()
}

class Comparison {
  readonly changes = new Set<string>()
  readonly #checker: ts.TypeChecker
  readonly #exported: ReadonlySet<ts.Symbol>
  readonly #seen = new Map<ts.Type, Set<ts.Type>>()

  constructor(checker: ts.TypeChecker, exported: ReadonlySet<ts.Symbol>) {
    this.#checker = checker
    this.#exported = exported
  }

  /** Compares the definitions of two types. */
  expand(before: ts.Type, now: ts.Type, path: string): void {
    if (before.isUnion() || now.isUnion()) return this.#unions(before, now, path)
    if (!isObject(before) || !isObject(now)) {
      // The type parameters of two declarations are unrelated, so types that depend on them are compared as text.
      const [from, to] = [before, now].map((type) => this.#text(type, ts.TypeFormatFlags.InTypeAlias))
      if (from !== to) this.changes.add(`${path} changes from ${from} to ${to}`)
      return
    }
    if (isBuiltIn(before) || isBuiltIn(now)) {
      if (this.#isSameGeneric(before, now)) this.#typeArguments(before, now, path)
      else if (!this.#isEquivalent(before, now))
        this.changes.add(`${path} changes from ${this.#text(before)} to ${this.#text(now)}`)
      return
    }
    const seen = this.#seen.get(before) ?? new Set()
    if (seen.has(now)) return
    this.#seen.set(before, seen.add(now))
    this.#members(before, now, path)
    this.#overloads(before.getCallSignatures(), now.getCallSignatures(), path)
    this.#overloads(before.getConstructSignatures(), now.getConstructSignatures(), `${path}.constructor`)
  }

  /** Compares two uses of types. The changes of an exported type are listed only under its own name. */
  #compare(beforeUse: ts.Type, nowUse: ts.Type, path: string): void {
    const [before, now] = [this.#bound(beforeUse), this.#bound(nowUse)]
    if (before === now) return
    const symbol = symbolOf(now)
    if (symbol !== undefined && this.#exported.has(symbol) && symbolOf(before)?.name === symbol.name)
      this.#typeArguments(before, now, path)
    else this.expand(before, now, path)
  }

  #unions(before: ts.Type, now: ts.Type, path: string): void {
    const lost = new Set(before.isUnion() ? before.types : [before])
    const gained = new Set(now.isUnion() ? now.types : [now])
    const matchers: ((a: ts.Type, b: ts.Type) => boolean)[] = [
      (a, b) => this.#text(a) === this.#text(b),
      (a, b) => this.#isEquivalent(a, b),
      (a, b) => lost.size === 1 && gained.size === 1 && isObject(a) && isObject(b),
    ]
    for (const matches of matchers) {
      for (const member of lost) {
        const successor = [...gained].find((each) => matches(member, each))
        if (successor === undefined) continue
        lost.delete(member)
        gained.delete(successor)
        this.#compare(member, successor, path)
      }
    }
    const report = (verb: string, members: Set<ts.Type>, other: ts.Type): void => {
      const misfits = [...members].filter((each) => !this.#checker.isTypeAssignableTo(each, other))
      if (misfits.length > 0)
        this.changes.add(
          `${path} ${verb} ${misfits
            .map((each) => this.#text(each))
            .sort()
            .join(' | ')}`,
        )
    }
    report('loses', lost, now)
    report('gains', gained, before)
  }

  #members(before: ts.Type, now: ts.Type, path: string): void {
    const [old, current] = [membersOf(before), membersOf(now)]
    for (const [name, member] of old) {
      const kept = current.get(name)
      if (kept === undefined) this.changes.add(`${path}.${name} is removed`)
      else if (isOptional(member) !== isOptional(kept))
        this.changes.add(`${path}.${name} becomes ${isOptional(kept) ? 'optional' : 'required'}`)
      if (kept !== undefined && !this.#isListedElsewhere(kept, now))
        this.#compare(
          this.#checker.getTypeOfSymbol(member),
          this.#checker.getTypeOfSymbol(kept),
          `${path}.${name}`,
        )
    }
    for (const [name, member] of current)
      if (!old.has(name) && !isOptional(member)) this.changes.add(`${path}.${name} is new and required`)
    const [oldItem, item] = [before.getStringIndexType(), now.getStringIndexType()]
    if (oldItem !== undefined) this.#compare(oldItem, item ?? this.#checker.getNeverType(), `${path}[]`)
  }

  /** True for a member that a class inherits from an exported or built-in type. */
  #isListedElsewhere({ valueDeclaration }: ts.Symbol, owner: ts.Type): boolean {
    if (valueDeclaration === undefined || !owner.isClass()) return false
    const base = this.#checker.getTypeAtLocation(valueDeclaration.parent)
    return base !== owner && (this.#exported.has(base.symbol) || isBuiltIn(base))
  }

  /** Pairs overloads from the end, because `Parameters` and `ReturnType` see the last one. */
  #overloads(before: readonly ts.Signature[], now: readonly ts.Signature[], path: string): void {
    if (before.length !== now.length)
      this.changes.add(`${path} has ${now.length} signatures instead of ${before.length}`)
    for (let i = 1; i <= Math.min(before.length, now.length); i++) {
      const [old, current] = [before.at(-i)!, now.at(-i)!]
      this.#parameters(old, current, path)
      this.#compare(old.getReturnType(), current.getReturnType(), `${path}()`)
    }
  }

  #parameters(before: ts.Signature, now: ts.Signature, path: string): void {
    const hasRest = now.declaration !== undefined && ts.hasRestParameter(now.declaration)
    for (const [i, { name }] of before.parameters.entries()) {
      if (i >= now.parameters.length && !hasRest) this.changes.add(`${path}(${name}) is removed`)
      else
        this.#compare(
          before.getTypeParameterAtPosition(i),
          now.getTypeParameterAtPosition(i),
          `${path}(${name})`,
        )
    }
    for (const { name, valueDeclaration } of now.parameters.slice(before.parameters.length))
      if (!this.#checker.isOptionalParameter(valueDeclaration as ts.ParameterDeclaration))
        this.changes.add(`${path}(${name}) is new and required`)
  }

  #typeArguments(before: ts.Type, now: ts.Type, path: string): void {
    const argumentsOf = (type: ts.Type): readonly ts.Type[] =>
      isReference(type)
        ? this.#checker.getTypeArguments(type).slice(0, type.target.typeParameters?.length ?? 0)
        : (type.aliasTypeArguments ?? [])
    const current = argumentsOf(now)
    for (const [i, old] of argumentsOf(before).entries()) this.#compare(old, current[i] ?? old, path)
  }

  #isSameGeneric(a: ts.Type, b: ts.Type): boolean {
    if (!isReference(a) || !isReference(b)) return false
    // Labeled tuples have a target of their own.
    const shapeOf = (type: ts.TypeReference): unknown => {
      const { elementFlags, readonly } = type.target as Partial<ts.TupleType>
      return elementFlags === undefined ? type.target : `${readonly} ${elementFlags.join()}`
    }
    return shapeOf(a) === shapeOf(b)
  }

  #isEquivalent(a: ts.Type, b: ts.Type): boolean {
    return this.#checker.isTypeAssignableTo(a, b) && this.#checker.isTypeAssignableTo(b, a)
  }

  /** A type parameter stands for its constraint. */
  #bound(type: ts.Type): ts.Type {
    return type.flags & ts.TypeFlags.TypeParameter
      ? (type.getConstraint() ?? this.#checker.getUnknownType())
      : type
  }

  #text(type: ts.Type, flags = ts.TypeFormatFlags.None): string {
    const format =
      flags | ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope
    // Bundling numbers the names that clash.
    return this.#checker.typeToString(type, undefined, format).replaceAll(/\$\d+/g, '')
  }
}

function symbolOf(type: ts.Type): ts.Symbol | undefined {
  return type.aliasSymbol ?? type.getSymbol()
}

function isObject(type: ts.Type): boolean {
  return type.isIntersection() ? type.types.every(isObject) : (type.flags & ts.TypeFlags.Object) !== 0
}

function isReference(type: ts.Type): type is ts.TypeReference {
  return (
    (type.flags & ts.TypeFlags.Object) !== 0 &&
    ((type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference) !== 0
  )
}

/** True for a tuple, or a class or interface of the language or a dependency. */
function isBuiltIn(type: ts.Type): boolean {
  const symbol = type.getSymbol()
  if (symbol === undefined) return isReference(type)
  const isNamed = (symbol.flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Interface)) !== 0
  return isNamed && symbol.declarations![0]!.getSourceFile().fileName.includes('/node_modules/')
}

function isOptional({ flags }: ts.Symbol): boolean {
  return (flags & ts.SymbolFlags.Optional) !== 0
}

/** The public members by name, without the number that TypeScript appends to names such as `Symbol.dispose`. */
function membersOf(type: ts.Type): Map<string, ts.Symbol> {
  const isPublic = ({ name, valueDeclaration }: ts.Symbol): boolean =>
    !/^(#|prototype$)/.test(name) &&
    !(
      valueDeclaration &&
      ts.getCombinedModifierFlags(valueDeclaration) & ts.ModifierFlags.NonPublicAccessibilityModifier
    )
  return new Map(
    type
      .getProperties()
      .filter(isPublic)
      .map((each) => [each.name.replace(/^__@(.*)@\d+$/, '[$1]'), each]),
  )
}
