// Package howto runs the commands on the pages of the manual and compares their output with the pages. Each host is a
// network namespace.
package howto
