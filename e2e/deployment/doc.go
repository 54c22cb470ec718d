// Package deployment contains only tests. They deploy a small service as users would: one process per host, each host
// in its own network namespace, configured only by flags and environment variables. The tests cover common early
// operations: hosts that start alone, with wrong settings or with an empty disk, and rolling restarts. See
// docs/internals/fault-tests.md.
package deployment
