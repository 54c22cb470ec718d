// Package failover contains only tests. They run three "mosaik node" processes in separate network namespaces, and
// inject faults while clients without a replica use them: Python and Node.js programs behind nginx, or Go programs with
// client handles. See docs/internals/fault-tests.md.
//
// Each client is a driver process that executes the requests on its standard input (driver_test.go and testdata). The
// workload sends the requests and records a history, and check_test.go verifies it.
package failover
