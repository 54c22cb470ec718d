// Package statetest restarts the members of state machines that save ordinary Go states with groups.SnapshotsOf.
package statetest
