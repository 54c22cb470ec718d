// Package failover contains only tests. They run three "mosaik node" processes in separate network namespaces, and
// inject faults while clients without a replica use them: Python and Node.js programs behind nginx, or Go programs with
// client handles. See docs/internals/fault-tests.md.
//
// Each client is a driver process that executes the requests on its standard input (driver_test.go and testdata). The
// workload sends the requests and records a history, and check_test.go verifies it.
//
// The histories of map entries and counters must be linearizable, no write may be applied twice, no lock may have two
// holders, and no job may be lost.
//
// The run "go" has two Go programs. The run "http" uses nginx with round robin and the timeouts of docs/operate/proxy.md.
// It also has a Python and a Node.js process pool for the jobs of a stored schedule. Their handlers crash, exit, hang and
// compute, and finally the parents are killed. Each tick must be completed once, and no child process may remain.
package failover
