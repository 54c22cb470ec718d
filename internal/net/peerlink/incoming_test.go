package peerlink_test

import (
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// When a peer opens more than four links, its oldest links are closed.
func TestIncomingLimit(t *testing.T) {
	withFixture(t, simnet.Options{}, func(t *testing.T, w *fixture) {
		h0, h1 := w.host(), w.host()
		var mu sync.Mutex
		var in peerlink.Incoming
		h1.Handle(protocol, func(s transport.Stream) {
			l := peerlink.New(s, frames)
			mu.Lock()
			in.Add(l)
			mu.Unlock()
			l.Run(h1, slog.New(slog.DiscardHandler), func() error {
				_, err := l.In.Next()
				mu.Lock()
				in.Remove(l)
				mu.Unlock()
				return err
			})
		})
		var streams []transport.Stream
		for range 6 {
			s, err := h0.Open(t.Context(), h1.ID(), protocol)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Abort(link.CodeSuccess)
			if _, err := s.Write([]byte{0}); err != nil { // the peer sees a stream only after its first byte
				t.Fatal(err)
			}
			streams = append(streams, s)
			time.Sleep(time.Second)
		}
		for i, s := range streams {
			s.SetReadDeadline(time.Now().Add(time.Second))
			_, err := s.Read(make([]byte, 1))
			if closed := link.CodeOf(err) == link.CodeOverloaded; closed != (i < 2) {
				t.Errorf("link %d of 6: %v", i+1, err)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		if n := len(in.All()); n != 4 {
			t.Errorf("%d links remain, want 4", n)
		}
	})
}
