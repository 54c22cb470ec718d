// Package snap defines how snapshots are split into chunks, identified and fetched. It contains the manifest, the
// frames of the transfer protocol, and the plan that decides which chunk to request from which source. It does no I/O
// and reads no clock.
package snap
