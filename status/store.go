package status

import "time"

// Store describes a durable store of a node.
type Store struct {
	// Dir is the directory of the store, or empty if the store does not report it.
	Dir string `json:"dir"`
	// SizeBytes is the size of the file system, and FreeBytes the space that the store can still use. Both are zero if they
	// are unknown.
	SizeBytes int64 `json:"size_bytes"`
	FreeBytes int64 `json:"free_bytes"`
	// ReserveBytes is the free space below which writes that add data are rejected, and Full is true while they are.
	ReserveBytes int64 `json:"reserve_bytes"`
	Full         bool  `json:"full,omitempty"`
	// Damaged is the number of parts, entry files and snapshots that are damaged or missing, and not repaired yet.
	Damaged int `json:"damaged"`
	// DamageFound is the number of such files that the open groups have found, including those that were repaired.
	DamageFound int `json:"damage_found"`
	// Verified is when the node last finished verifying all files of the store. It is zero before the first time.
	Verified time.Time `json:"verified,omitzero"`
}
