package status

import "fmt"

// LogSummary summarizes one replica of a log. While the replica is busy, its node repeats the previous summary.
type LogSummary struct {
	// Oldest is the offset of the oldest retained item, and Next is the offset that the next item will get.
	Oldest uint64 `json:"oldest"`
	Next   uint64 `json:"next"`
	// Bytes is the size of the stored items.
	Bytes int64 `json:"bytes"`
	// KeepBytes is the limit on Bytes, and KeepFor is the limit on the age of items in milliseconds. Zero means no limit.
	KeepBytes int64   `json:"keep_bytes,omitempty"`
	KeepFor   float64 `json:"keep_for_ms,omitempty"`
	// KeepUnread reports that the limits spare unprocessed items, and that the log rejects appends when it is full.
	KeepUnread bool `json:"keep_unread,omitempty"`
	// MaxBytes is the size at which a log without a size limit rejects appends. It is zero for other logs.
	MaxBytes int64 `json:"max_bytes,omitempty"`
	// Consumers holds up to 32 cursors and worker groups, starting with those that are closest to losing items.
	Consumers []LogConsumer `json:"consumers,omitempty"`
	// Omitted is the number of further consumers.
	Omitted int `json:"omitted,omitempty"`
}

// Warning describes that the log has reached the share [RetentionWarning] of MaxBytes. Otherwise it is empty.
func (s LogSummary) Warning() string {
	if s.MaxBytes == 0 || float64(s.Bytes) < RetentionWarning*float64(s.MaxBytes) {
		return ""
	}
	return fmt.Sprintf("the log has no size limit that removes items, and has %d %% of the %d MiB at which it rejects appends; set KeepBytes or trim it",
		100*s.Bytes/s.MaxBytes, s.MaxBytes>>20)
}

// LogConsumer describes a cursor or a worker group of a log.
type LogConsumer struct {
	// Kind is cursor or workers.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Offset is the offset of the oldest unprocessed item.
	Offset uint64 `json:"offset"`
	// Lag is the number of unprocessed items, and LagTime is the age of the oldest one in milliseconds.
	Lag     uint64  `json:"lag"`
	LagTime float64 `json:"lag_ms"`
	// RetentionUsed is the share of the log's retention that the unprocessed items take, from 0 to 1.
	RetentionUsed float64 `json:"retention_used"`
	// Protected reports that the log keeps unread items. A consumer that falls behind then fills the log instead of losing items.
	Protected bool `json:"protected,omitempty"`
	// Lost is the number of items that were trimmed before they were processed, plus Dropped. If Estimated is set, it is an
	// upper bound.
	Lost      uint64 `json:"lost,omitempty"`
	Estimated bool   `json:"estimated,omitempty"`
	// Dropped is the number of dead letters that a worker group has removed because it had too many.
	Dropped uint64 `json:"dropped,omitempty"`
	// Note describes why a worker group cannot make full progress, or is about to drop dead letters.
	Note string `json:"note,omitempty"`
	// Reader is the name of the node that is a cursor's active reader.
	Reader string `json:"reader,omitempty"`
	// Taken is the number of items that workers have claimed, Delayed the number that wait for a retry, and Failed the
	// number of dead letters.
	Taken   int `json:"taken,omitempty"`
	Delayed int `json:"delayed,omitempty"`
	Failed  int `json:"failed,omitempty"`
}

// RetentionWarning is the [LogConsumer.RetentionUsed] from which a consumer is reported as about to lose items.
const RetentionWarning = 0.75

// Warning describes that the consumer has lost items, is about to, or fills the log. Otherwise it returns Note.
func (c LogConsumer) Warning() string {
	what := "cursor"
	if c.Kind == "workers" {
		what = "worker group"
	}
	switch {
	case c.Lost > 0 && c.Lost == c.Dropped:
		return fmt.Sprintf("%s %q has dropped %d dead letters since it was created or moved, because it had more than its policy's MaxFailed", what, c.Name, c.Dropped)
	case c.Lost > 0 && c.Estimated:
		return fmt.Sprintf("retention has removed items that %s %q had not processed (up to %d lost)", what, c.Name, c.Lost)
	case c.Lost > 0:
		return fmt.Sprintf("retention has removed items that %s %q had not processed (%d lost)", what, c.Name, c.Lost)
	case c.RetentionUsed >= RetentionWarning && c.Protected:
		return fmt.Sprintf("%s %q fills the log: its backlog takes %.0f %% of the size limit, and a full log rejects appends", what, c.Name, 100*c.RetentionUsed)
	case c.RetentionUsed >= RetentionWarning:
		return fmt.Sprintf("%s %q is about to lose items: its backlog takes %.0f %% of the log's retention", what, c.Name, 100*c.RetentionUsed)
	default:
		return c.Note
	}
}
