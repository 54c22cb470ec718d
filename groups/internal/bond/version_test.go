package bond

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// When a group stops accepting a release, it closes the bond, and the peer's later handshakes never succeed.
func TestCheckVersion(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		current := w.node()
		w.versions = transport.Versions{Min: 1, Max: transport.SupportedVersions.Max - 1}
		old := w.node()
		var strict atomic.Bool
		ours := current.join(id.Of("g"), func(c *GroupConfig) {
			c.CheckVersion = func(peer transport.Versions) error {
				if strict.Load() && peer == w.versions {
					return errors.New("too old")
				}
				return nil
			}
		})
		theirs := old.join(id.Of("g"), nil)
		w.within(time.Second, "the bond", bonded(ours, theirs))

		strict.Store(true)
		time.Sleep(time.Minute)
		for _, s := range []*testSink{ours, theirs} {
			s.mu.Lock()
			want := Rejection{Code: link.CodeGroupInvalidHandshake, Reason: "too old", Remote: s == theirs}
			if len(s.up) != 0 || s.ups != 1 || !slices.Contains(s.rejected, want) || !want.Permanent() {
				t.Errorf("%d of %d bonds are up, with rejections %v; want 0 of 1, and the permanent rejection %v", len(s.up), s.ups, s.rejected, want)
			}
			s.mu.Unlock()
		}
	})
}
