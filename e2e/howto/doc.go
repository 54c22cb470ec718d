// Package howto runs the commands on the pages in docs/howto and compares their output with the pages. Each host is a
// network namespace.
package howto
