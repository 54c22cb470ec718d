package databasetest

import (
	"context"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
)

// contextDatabase has a FlushState with an invalid signature.
type contextDatabase struct{ *database }

func (contextDatabase) FlushState(context.Context) error { return nil }

func TestFlushStateSignature(t *testing.T) {
	simulate(t, "context", setup{returnsErrors: true}, func(t *testing.T, l *lab) {
		_, err := groups.Join(l.Node(0), groups.RandomKey(), func() contextDatabase { return contextDatabase{l.hosts[0].newDatabase()} })
		if err == nil || !strings.Contains(err.Error(), "contextDatabase needs FlushState() error or FlushState()") {
			t.Errorf("got %v", err)
		}
	})
}
