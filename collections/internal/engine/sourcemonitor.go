package engine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// maxMonitoredSources limits a sourceMonitor, which starts empty again when it is full.
	maxMonitoredSources = 4096
	// maxDuplicateNotes limits the notes of a node.
	maxDuplicateNotes = 16
	// duplicateReportInterval is the lifetime of a note, and the minimum time between equal warnings for a source.
	duplicateReportInterval = 10 * time.Minute
)

// sourceMonitor is the service that reports the suspicious duplicates of a node. It is safe for concurrent use.
type sourceMonitor struct {
	mu      sync.Mutex
	sources map[sourceKey]*monitoredSource

	changedSteps, repeatedSteps stepCounter
}

// monitoredSource is what a node knows about a source from its own writes.
type monitoredSource struct {
	// log, reader and version describe the latest write for a batch that was applied.
	log     string
	reader  replica.CursorRef
	version groups.Index

	note     string
	notedAt  time.Time
	warnedAt map[string]time.Time // by message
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
		m.sources[key] = &monitoredSource{warnedAt: make(map[string]time.Time)}
	}
	return m.sources[key]
}

// warn logs a warning about a source of c, unless it has done so recently.
func (m *sourceMonitor) warn(c *Collection, source, message string, args ...any) {
	m.mu.Lock()
	s := m.sourceLocked(c, source)
	due := time.Since(s.warnedAt[message]) >= duplicateReportInterval
	if due {
		s.warnedAt[message] = time.Now()
	}
	m.mu.Unlock()
	if due {
		c.NewLogger().With("source", source).Warn(message, args...)
	}
}

const warnOnlyDuplicates = "all writes of a stage have been duplicates, which is expected after a crash or a Seek; " +
	"to rebuild the target, delete the source in it, and give each stage its own source"

// acceptBatchWrite is checkAccepted for a write of the reader that w belongs to.
func (m *sourceMonitor) acceptBatchWrite(c *Collection, source string, w *BatchWrites, res *exchange.Reply, version groups.Index) (err error) {
	log, warning := w.Input.Source.Name, ""
	m.mu.Lock()
	switch s := m.sourceLocked(c, source); {
	case !res.Replayed:
		s.log, s.reader, s.version, s.note = log, w.Reader, version, ""
	case s.log != "" && s.log != log && uint64(s.version) == res.FirstVersion: // the version proves that the source was not deleted since
		err = fault.Rejected(fmt.Errorf("the source %q of %q has the offsets of the log %q; use another source name for the log %q", source, c.Name, s.log, log))
	case s.reader != w.Reader:
		s.note = fmt.Sprintf("all writes of the cursor %q of the log %q to %q have been duplicates of the source %q", w.Reader.Name, log, c.Name, source)
		s.notedAt, warning = time.Now(), warnOnlyDuplicates
	case res.Problem == replica.Duplicate:
		warning = warnZeroOutcome
	}
	m.mu.Unlock()
	if warning != "" {
		m.warn(c, source, warning, "log", log, "cursor", w.Reader.Name)
	}
	return err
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
