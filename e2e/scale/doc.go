// Package scale measures large states, many groups and the bytes written to disk. All nodes run in the test's process.
// docs/performance.md has the commands and the results.
package scale
