// Package hostile contains only tests. They run real nodes on loopback alongside unauthorized peers. These peers replay
// and relay the proofs of other nodes, present other nodes' tickets, use a stolen key, sign two peer entries with the
// same version, and flood the nodes with connections. The tests check that all of them are rejected and that the honest
// nodes lose little throughput. See docs/internals/fault-tests.md.
package hostile
