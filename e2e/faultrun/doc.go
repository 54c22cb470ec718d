// Package faultrun contains only tests. They run each node as a process in a separate network namespace, inject faults,
// and verify the results that clients received against the final state of the nodes. See docs/internals/fault-tests.md.
//
// A mix (mix_test.go) names a cluster configuration and a list of faults. During a run, a workload calls the nodes and
// records a history while a faultInjector applies the faults. The checks in check_test.go and collections_check_test.go
// then verify the history, and stall_test.go measures availability. node_test.go is the program that each node runs,
// and process_test.go controls it from the test. The workers_*.go files contain a second workload, for job queues
// and keyed locks, and its checks. The log_*.go files run the workload of package logcheck.
//
// # Checks of single mixes
//
// The mixes on collections check ephemeral entries. A key never has two live owners, even if other writers overwrite or
// delete it. An entry disappears one lease after its owner has ended, and is then missing from the final state. The write
// that removes it may take 250 ms in which strong reads succeed.
//
// The mix workers-5 checks that no job is lost, each tick is enqueued once, fencing tokens increase, and each key has one
// lock holder and one live handler context at a time. A paused process has 250 ms after resuming to cancel its handlers.
//
// The mix log-3 looks for the anomalies of Jepsen's Kafka workload: two values at one offset, lost or duplicated appends,
// visible rejected appends, and readers that skip or step back. It also checks that a source's sequence numbers are
// accepted once, that a cursor and workers receive every item, and that workers keep the order per key. A stage with
// changing batch sizes often fails between its write and its commit, and must append the output of each item once and in
// order. A second, small log keeps unread items, and is appended to conditionally and trimmed. Each append must get the
// offset that it names, and no consumer may lose an item.
package faultrun
