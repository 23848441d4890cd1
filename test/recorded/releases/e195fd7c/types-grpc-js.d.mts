export * from './types.mjs';
