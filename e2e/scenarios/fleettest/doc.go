// Package fleettest has no code. Its tests start, stop and empty storage nodes behind one seed name, as an orchestrator does, and
// check that they neither start a second cluster nor stall a rolling update.
package fleettest
