package node_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

func (fakeGroups) Verify(ctx context.Context, _ id.ID) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestVerifyOnTimesOut(t *testing.T) {
	t.Setenv(local.Env, t.TempDir()+"/registry")
	synctest.Test(t, func(t *testing.T) {
		n, other := openWithFakeGroups(t)
		err := other.VerifyOn(t.Context(), n.ID(), id.Of("held"))
		if err == nil || !strings.Contains(err.Error(), "has not finished within 55s") {
			t.Errorf("got %v", err)
		}
	})
}
