package databasetest

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

// contextDatabase has a FlushState with an invalid signature.
type contextDatabase struct{ *database }

func (contextDatabase) FlushState(context.Context) error { return nil }

// textLog is a log destination that is safe for concurrent use.
type textLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *textLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *textLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func TestJoinWarnsAboutSignature(t *testing.T) {
	var log textLog
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	s := setup{returnsErrors: true, nodes: []mosaik.Option{mosaik.WithLogger(logger)}}
	simulate(t, "two handles", s, func(t *testing.T, l *lab) {
		if n := log.count("is never called"); n != 0 {
			t.Errorf("valid methods caused %d warnings", n)
		}
		key, newMachine := groups.RandomKey(), func() contextDatabase { return contextDatabase{l.hosts[0].newDatabase()} }
		for range 2 {
			must(groups.Join(l.Node(0), key, newMachine))
		}
		if n := log.count("contextDatabase needs FlushState() error or FlushState()"); n != 1 {
			t.Errorf("got %d warnings, want 1", n)
		}
	})
}
