// Package scale measures large states, many groups, the bytes written to disk, and the cost of one write between processes.
// bench/README.md has the commands and the results.
package scale
