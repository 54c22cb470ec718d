// Package slowlinktest has no code. Its test runs each kind of bulk transfer over a slow simulated link, beside locks,
// jobs and small calls, and then kills the leader. A seed selects the link and the placement of the nodes. Other tests
// check that receive windows fill a long link.
package slowlinktest
