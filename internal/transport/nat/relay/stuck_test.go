package relay

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// blockedStream is a stream whose peer has stopped reading. As over QUIC, Close does not interrupt a blocked Write.
type stuck struct {
	link.Stream
	aborted  chan struct{}
	aborting func() // called by Abort; may be nil
	once     sync.Once
}

func newStuck(aborting func()) *stuck {
	return &stuck{aborted: make(chan struct{}), aborting: aborting}
}

func (s *stuck) Read([]byte) (int, error)         { <-s.aborted; return 0, errLost }
func (s *stuck) Write([]byte) (int, error)        { <-s.aborted; return 0, errLost }
func (s *stuck) Close() error                     { return nil }
func (s *stuck) SetWriteDeadline(time.Time) error { return nil }
func (s *stuck) Peer() id.PeerID                  { return id.PeerID{1} }
func (s *stuck) Abort(link.Code) error {
	if s.aborting != nil {
		s.aborting()
	}
	s.once.Do(func() { close(s.aborted) })
	return nil
}

// Close aborts a blocked carrier, which lets the goroutine that writes to it exit.
func TestCloseOnStuckPath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newConn(func(fn func()) bool { go fn(); return true }, true)
		c.Prove([]byte("key"))
		s := newStuck(nil)
		if err := c.install(s, 0, 0); err != nil {
			t.Fatal(err)
		}
		c.Close()
		time.Sleep(2 * lastWait)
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
func TestPathIsToldAtAnyTime(t *testing.T) {
	t.Parallel()
	var c *Conn
	asked := func(when string) {
		told := make(chan struct{})
		go func() { c.Via(); close(told) }()
		select {
		case <-told:
		case <-time.After(5 * time.Second):
			t.Errorf("Via blocks while %s", when)
		}
	}
	c = newConn(func(fn func()) bool {
		asked("a goroutine is started")
		go fn()
		return true
	}, true)
	c.Prove([]byte("key"))
	ended := make(chan struct{}, 2)
	for turn := range uint64(2) {
		s := newStuck(func() {
			asked("a stream is aborted")
			ended <- struct{}{}
		})
		if err := c.install(s, turn, 0); err != nil {
			t.Fatal(err)
		}
	}
	c.Close()
	<-ended
	<-ended
}
