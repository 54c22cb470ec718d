package relay

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// blockedStream is a stream whose peer has stopped reading. As over QUIC, Close does not interrupt a blocked Write.
type blockedStream struct {
	link.Stream
	aborted chan struct{}
	onAbort func() // called by Abort; may be nil
	once    sync.Once
}

func newBlockedStream(aborting func()) *blockedStream {
	return &blockedStream{aborted: make(chan struct{}), onAbort: aborting}
}

func (s *blockedStream) Read([]byte) (int, error)         { <-s.aborted; return 0, errPathLost }
func (s *blockedStream) Write([]byte) (int, error)        { <-s.aborted; return 0, errPathLost }
func (s *blockedStream) Close() error                     { return nil }
func (s *blockedStream) SetWriteDeadline(time.Time) error { return nil }
func (s *blockedStream) Peer() id.PeerID                  { return id.PeerID{1} }
func (s *blockedStream) Abort(link.Code) error {
	if s.onAbort != nil {
		s.onAbort()
	}
	s.once.Do(func() { close(s.aborted) })
	return nil
}

// Close aborts a blocked carrier, which lets the goroutine that writes to it exit.
func TestCloseAbortsBlockedCarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newConn(func(fn func()) bool { go fn(); return true }, true)
		c.SetKey([]byte("key"))
		s := newBlockedStream(nil)
		if err := c.install(s, 0, 0); err != nil {
			t.Fatal(err)
		}
		c.Close()
		time.Sleep(2 * lingerTimeout)
		select {
		case <-s.aborted:
		default:
			t.Error("the stream is not aborted")
			close(s.aborted)
		}
	})
}

// A host calls Via while it holds the mutex that spawn needs. Via must therefore not block while the connection spawns
// a goroutine, or while it aborts a stream, which can be slow.
func TestViaNeverBlocks(t *testing.T) {
	t.Parallel()
	var c *Conn
	callVia := func(when string) {
		returned := make(chan struct{})
		go func() { c.Via(); close(returned) }()
		select {
		case <-returned:
		case <-time.After(5 * time.Second):
			t.Errorf("Via blocks while %s", when)
		}
	}
	c = newConn(func(fn func()) bool {
		callVia("a goroutine is started")
		go fn()
		return true
	}, true)
	c.SetKey([]byte("key"))
	aborted := make(chan struct{}, 2)
	for seq := range uint64(2) {
		s := newBlockedStream(func() {
			callVia("a stream is aborted")
			aborted <- struct{}{}
		})
		if err := c.install(s, seq, 0); err != nil {
			t.Fatal(err)
		}
	}
	c.Close()
	<-aborted
	<-aborted
}
