// The build inlines these packages, because Yarn cannot resolve their peer dependencies.
import 'reflect-metadata' // The library depends on what this adds to `Reflect`.

export * from '@peculiar/x509'
