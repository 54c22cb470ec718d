// Package histories tests that a group with default options has one history and drops no acknowledged write. It contains only tests.
//
// Most tests run whole nodes in virtual time, and each follows one deployment through one sequence of faults. TestDeployments
// draws both from a seed; docs/internals/fault-tests.md describes its checks. The same-host registry and multicast DNS do not work
// in virtual time, so the tests that depend on them run "mosaik node" processes.
package histories
