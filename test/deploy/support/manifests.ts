import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Container } from 'kubernetes-types/core/v1.js'
import ts from 'typescript'
import { parse, parseAllDocuments } from 'yaml'

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))

/** The module and type name of each deployed kind's schema in `kubernetes-types`. */
const SCHEMAS: Readonly<Record<string, string>> = Object.freeze({
  'v1 Namespace': 'core/v1',
  'v1 Service': 'core/v1',
  'v1 ConfigMap': 'core/v1',
  'v1 Secret': 'core/v1',
  'v1 ServiceAccount': 'core/v1',
  'v1 Pod': 'core/v1',
  'v1 PersistentVolumeClaim': 'core/v1',
  'rbac.authorization.k8s.io/v1 Role': 'rbac/v1',
  'rbac.authorization.k8s.io/v1 RoleBinding': 'rbac/v1',
  'batch/v1 Job': 'batch/v1',
  'apps/v1 StatefulSet': 'apps/v1',
  'policy/v1 PodDisruptionBudget': 'policy/v1',
  'networking.k8s.io/v1 NetworkPolicy': 'networking/v1',
})

/** The fields common to all API objects. */
export interface Manifest {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: {
    readonly name: string
    readonly labels?: Readonly<Record<string, string>>
    readonly annotations?: Readonly<Record<string, string>>
  }
}

/** The parts of a kustomization that we use. */
export interface Kustomization {
  readonly namespace: string
  readonly resources: readonly string[]
  readonly images: readonly { name: string; newName: string; newTag: string }[]
}

/** Reads a project file. */
export function readText(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

/** Reads a single-document YAML file from the project. */
export function readYaml(path: string): unknown {
  return parse(readText(path))
}

/** Reads every document in a YAML file. Throws on invalid YAML. */
export function readManifests(path: string): Manifest[] {
  const documents = parseAllDocuments(readText(path))
  return documents.map((document) => {
    if (document.errors.length > 0) throw new Error(`${path}: ${document.errors.join('; ')}`)
    return document.toJS() as Manifest
  })
}

/**
 * The variables of a container in the pod `name`: those of the image, then its own, expanded as the kubelet does.
 * @param sources the data of ConfigMaps and Secrets, by name
 */
export function podEnvironment(
  container: Container,
  name: string,
  namespace: string,
  sources: Readonly<Record<string, Readonly<Record<string, string>> | undefined>> = {},
): Record<string, string> {
  const fields: Record<string, string> = { 'metadata.name': name, 'metadata.namespace': namespace }
  const env: Record<string, string> = {}
  for (const [, key, value] of readText('Dockerfile').matchAll(/\b(BALSA_\w+)=(\S+)/g)) env[key!] = value!
  for (const { configMapRef, secretRef } of container.envFrom ?? [])
    Object.assign(env, sources[(configMapRef ?? secretRef)!.name!])
  for (const { name, value, valueFrom } of container.env ?? []) {
    const ref = valueFrom?.configMapKeyRef ?? valueFrom?.secretKeyRef
    const text = value ?? (ref ? sources[ref.name!]?.[ref.key] : fields[valueFrom?.fieldRef?.fieldPath ?? ''])
    if (text === undefined && ref?.optional) continue
    if (text === undefined) throw new Error(`${name} has no value`)
    // Only variables defined earlier are expanded.
    env[name] = text.replaceAll(/\$\((\w+)\)/g, (whole, key: string) => env[key] ?? whole)
  }
  return env
}

/**
 * Validates manifests against the API schemas, which `kubernetes-types` provides as TypeScript. Each manifest is
 * compiled as a literal of its type, so the compiler rejects missing fields, unknown fields and values of the wrong
 * type.
 * @returns the compiler's errors; empty if there are none
 */
export function schemaProblems(manifests: readonly Manifest[]): string[] {
  const lines = manifests.map((manifest, i) => {
    const schema = SCHEMAS[`${manifest.apiVersion} ${manifest.kind}`]
    if (schema === undefined) throw new Error(`no schema for ${manifest.apiVersion} ${manifest.kind}`)
    const type = `import('kubernetes-types/${schema}').${manifest.kind}`
    return `export const m${i}: ${type} = ${JSON.stringify(manifest)}\n`
  })
  const text = lines.join('')
  const file = join(ROOT, 'test/deploy/support/literals.ts')
  const options: ts.CompilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    types: [],
    target: ts.ScriptTarget.ES2023,
    module: ts.ModuleKind.ESNext,
    moduleResolution: ts.ModuleResolutionKind.Bundler,
  }
  const host = ts.createCompilerHost(options)
  const disk = { ...host }
  // The only file that is not on disk.
  host.fileExists = (path) => path === file || disk.fileExists(path)
  host.readFile = (path) => (path === file ? text : disk.readFile(path))
  host.getSourceFile = (path, language, ...rest) =>
    path === file ? ts.createSourceFile(path, text, language) : disk.getSourceFile(path, language, ...rest)
  const program = ts.createProgram([file], options, host)
  return ts
    .getPreEmitDiagnostics(program)
    .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n'))
}
