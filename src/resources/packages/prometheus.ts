export { Registry } from '@prometheus-io/client'
