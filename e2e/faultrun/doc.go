// Package faultrun contains only tests. They run each node as a process in a separate network namespace, inject faults,
// and verify the results that clients received against the final state of the nodes. See docs/internals/fault-tests.md.
//
// A mix (mix_test.go) names a cluster configuration and a list of faults. During a run, a workload calls the nodes and
// records a history while a faultInjector applies the faults. The checks in check_test.go and collections_check_test.go
// then verify the history, and stall_test.go measures availability. node_test.go is the program that each node runs,
// and process_test.go controls it from the test. The workers_*.go files contain a second workload, for managed queues
// and keyed locks, and its checks. The log_*.go files run the workload of package logcheck.
package faultrun
