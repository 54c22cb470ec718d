package exchange

import (
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Status mirrors the type of package collections, which documents the fields.
type Status struct {
	Name         string
	Kind         string
	Reader       bool
	Online       bool
	Reason       string
	Version      groups.Index
	Len          int
	Size         int64
	Quota        int64
	Keys         string
	Priorities   string
	Values       []string
	Bound        int
	Refused      string
	Note         string
	Jobs         JobStats
	Log          LogInfo
	Group        groups.Status
	Deduplicates bool
	Sources      int

	// Reproposes is set if the group merges histories by itself, and may then propose commands again.
	Reproposes bool `json:",omitzero"`
}

// AddNote appends a note, which may be empty.
func (s *Status) AddNote(note string) {
	if s.Note != "" && note != "" {
		s.Note += "; "
	}
	s.Note += note
}

// JobStats mirrors the type of package collections, which documents the fields. LastError includes the traceback.
type JobStats struct {
	Managed                       bool
	Paused                        bool
	Ready, Delayed, Taken, Failed int
	OldestReady                   time.Duration
	Completed                     uint64
	FailedAttempts                uint64
	Dropped                       uint64
	Results                       int
	ResultsDropped                uint64
	LastError                     string
	LastErrorAt                   time.Time

	// HoldsJobs mirrors the field of status.JobSummary.
	HoldsJobs bool `json:"-"`
}

// LogInfo mirrors the type of package collections, which documents the fields.
type LogInfo struct {
	Oldest, Next uint64
	OldestTime   time.Time
	Bytes        int64
	KeepBytes    int64
	KeepFor      time.Duration
	KeepUnread   bool
	MaxBytes     int64
	Cursors      []CursorInfo
	Workers      []WorkersInfo
}

// Progress mirrors the type of package collections, which documents the fields.
type Progress struct {
	Name          string
	Offset        uint64
	Lag           uint64
	LagTime       time.Duration
	RetentionUsed float64
	Lost          uint64
	Estimated     bool
}

// CursorInfo mirrors the type of package collections, which documents the fields.
type CursorInfo struct {
	Progress
	Reader string
}

// WorkersInfo mirrors the type of package collections, which documents the fields.
type WorkersInfo struct {
	Progress
	OrderBy          string
	StopAtDeadLetter bool
	Policy           collectionadmin.JobPolicy
	Jobs             JobStats
	Note             string
}
