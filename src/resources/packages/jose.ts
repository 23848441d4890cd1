export { createLocalJWKSet, jwtVerify } from 'jose'
