package p2p

import (
	"io"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestHeaderMayWaitBehindBulkData(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	from, to := openHost(t, id.Of(t.Name()), overTCP), openHost(t, id.Of(t.Name()), overTCP)
	to.Handle("sink", func(s transport.Stream) {
		defer s.Close()
		io.Copy(io.Discard, s)
	})
	connectTo(t, from, newProxy(t, to, 500_000).addr)
	open := func() transport.Stream {
		s, err := from.Open(t.Context(), to.ID(), "sink")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	late, bulk := open(), open()
	for start := time.Now(); time.Since(start) < headerTimeout+time.Second; {
		if _, err := bulk.Write(make([]byte, 4<<10)); err != nil {
			t.Fatal(err)
		}
	}
	if err := late.CloseWrite(); err != nil { // It sends the header.
		t.Fatal(err)
	}
	if _, err := io.ReadAll(late); err != nil {
		t.Errorf("the stream was not served: %v", err)
	}
}
