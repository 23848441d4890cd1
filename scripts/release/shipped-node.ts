/**
 * The Node.js in the executables and the Debian packages, which is exact for reproducible builds. A test holds the image,
 * the workflows and `engines` to it.
 */
export const SHIPPED_NODE = '26.15.1'
