package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// maxMonitoredSources limits a sourceMonitor, which starts empty again when it is full.
	maxMonitoredSources = 4096
	// maxDuplicateNotes limits the notes of a node.
	maxDuplicateNotes = 16
	// duplicateReportInterval is the lifetime of a note, and the minimum time between the warnings for a source.
	duplicateReportInterval = 10 * time.Minute
)

// sourceMonitor is the service that reports the suspicious duplicates of a node. It is safe for concurrent use.
type sourceMonitor struct {
	mu      sync.Mutex
	sources map[sourceKey]*monitoredSource

	changedSteps stepCounter
}

// sourceKey identifies a source in a collection.
type sourceKey struct {
	target id.ID
	name   string
}

// monitoredSource is what a node knows about the source of a cursor from its own writes.
type monitoredSource struct {
	// reader has made the latest step that was applied.
	reader            replica.CursorRef
	note              string
	notedAt, warnedAt time.Time
}

// monitorOf returns the monitor of a handle's node.
func monitorOf(c *Collection) *sourceMonitor {
	m, err := node.Attach(c.Local.Node, "source monitor", func(*node.Node) (*sourceMonitor, error) { return new(sourceMonitor), nil })
	if err != nil { // the node is closed
		return new(sourceMonitor)
	}
	return m
}

func (m *sourceMonitor) sourceLocked(c *Collection, name string) *monitoredSource {
	key := sourceKey{c.Local.Access.Group, name}
	if m.sources[key] == nil {
		if m.sources == nil || len(m.sources) == maxMonitoredSources {
			m.sources = make(map[sourceKey]*monitoredSource)
		}
		m.sources[key] = new(monitoredSource)
	}
	return m.sources[key]
}

// monitorStage must be called when c has applied a command with o, or has recognized it as a duplicate. It reports a reader of
// Cursor.Run whose steps have all been duplicates, because that reader may be meant to rebuild c.
func monitorStage(ctx context.Context, c *Collection, o *replica.Identity, duplicate bool) {
	a, inHandler := ctx.Value(attemptKey{}).(*Attempt)
	if o.Step == nil || !inHandler || !a.Delivery.IsBatch() {
		return
	}
	if monitorOf(c).recordStep(c, o.Name, a, duplicate) {
		c.Local.NewLogger().Warn("all writes of a stage have been duplicates, which is expected after a crash or a Seek; "+
			"to rebuild the target, delete the source in it", "source", o.Name, "log", a.Source.Name, "cursor", a.Delivery.Cursor.Name)
	}
}

// recordStep updates the note of a source for a step of a batch, and reports whether a warning is due.
func (m *sourceMonitor) recordStep(c *Collection, source string, a *Attempt, duplicate bool) (warn bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s, reader := m.sourceLocked(c, source), a.Delivery.Cursor; {
	case !duplicate:
		s.reader, s.note = reader, ""
	case s.reader != reader:
		s.note = fmt.Sprintf("all writes of the cursor %q of the log %q to %q have been duplicates of the source %q", reader.Name, a.Source.Name, c.Name, source)
		s.notedAt = time.Now()
		if time.Since(s.warnedAt) >= duplicateReportInterval {
			s.warnedAt, warn = s.notedAt, true
		}
	}
	return warn
}

// Describe implements node.Service.
func (m *sourceMonitor) Describe(n *status.Node) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var notes []string
	for _, s := range m.sources {
		if s.note != "" && time.Since(s.notedAt) < duplicateReportInterval {
			notes = append(notes, s.note)
		}
	}
	slices.Sort(notes)
	for _, note := range notes[:min(len(notes), maxDuplicateNotes)] {
		reason.AddNote(n, status.CodeOnlyDuplicates, note)
	}
}

// Close implements node.Service.
func (*sourceMonitor) Close(context.Context) error { return nil }

// Kill implements node.Service.
func (*sourceMonitor) Kill() {}
