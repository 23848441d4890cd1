// The versions of Node.js on which Balsa is tested. Tests hold the workflows, the Dockerfile and the manual to this list.

/** The version in the executables, which is exact for reproducible builds. The image and the gate use its major version. */
export const SHIPPED_NODE = '26.15.1'

export const SHIPPED_MAJOR = `${parseInt(SHIPPED_NODE)}`

/** The oldest version that package.json allows, and each later LTS release. The shipped one is first. */
export const TESTED_NODES = Object.freeze([...new Set([SHIPPED_MAJOR, '20.19.0', '22', '24', '26'])])
