package relay

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// lossyStream is one end of an in-memory stream. After a number of bytes it starts to drop writes, and later it breaks.
type lossyStream struct {
	net.Conn

	mu   sync.Mutex // guards the following fields
	good int        // bytes that will still be delivered
	lost int        // bytes that are dropped after that, before the stream breaks
}

// newLossyPair returns both ends of a stream with random faults.
func newLossyPair(rng *rand.Rand) (near, far *lossyStream) {
	end := func(c net.Conn) *lossyStream {
		p := &lossyStream{Conn: c, good: rng.IntN(150_000), lost: rng.IntN(50_000)}
		if rng.IntN(4) == 0 {
			p.good = rng.IntN(200) // Even the initial messages may be lost.
		}
		if rng.IntN(3) == 0 {
			p.lost = 1 << 30 // The stream never breaks.
		}
		return p
	}
	a, b := net.Pipe()
	return end(a), end(b)
}

func (s *lossyStream) Write(b []byte) (int, error) {
	s.mu.Lock()
	good := min(s.good, len(b))
	s.good -= good
	lost := min(s.lost, len(b)-good)
	s.lost -= lost
	s.mu.Unlock()
	if n, err := s.Conn.Write(b[:good]); err != nil {
		return n, err
	}
	if good+lost < len(b) {
		s.Close()
		return good + lost, io.ErrClosedPipe
	}
	return len(b), nil
}

func (s *lossyStream) Peer() id.PeerID       { return id.PeerID{1} }
func (s *lossyStream) CloseWrite() error     { return s.Close() }
func (s *lossyStream) Abort(link.Code) error { return s.Close() }

// A connection delivers each byte once and in order, even if its carriers drop bytes, stall or break at any point,
// including during a migration.
func TestBytesSurviveLoss(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { surviveLoss(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func surviveLoss(t *testing.T, rng *rand.Rand) {
	spawn := func(fn func()) bool { go fn(); return true }
	sessions := NewSessions(spawn)
	calls := make(chan *Conn, 1)
	accept := func(s *lossyStream) {
		if c, _, err := sessions.Accept(s); err == nil && c != nil {
			c.SetKey([]byte("key"))
			calls <- c
		}
	}
	a, b := newLossyPair(rng)
	a.good, b.good = 1000, 1000
	go accept(b)
	if err := PrepareDirect(a, id.PeerID{2}); err != nil {
		t.Fatal(err)
	}
	near, err := Dial(t.Context(), a, spawn)
	if err != nil {
		t.Fatal(err)
	}
	near.SetKey([]byte("key"))
	far := <-calls

	data := make([]byte, 2<<20)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	var work sync.WaitGroup
	for _, ends := range [][2]*Conn{{near, far}, {far, near}} {
		sizes := rand.New(rand.NewPCG(rng.Uint64(), 0))
		work.Go(func() {
			for rest := data; len(rest) > 0; {
				n := min(len(rest), 1+sizes.IntN(60_000))
				if _, err := ends[0].Write(rest[:n]); err != nil {
					t.Errorf("write: %v", err)
					return
				}
				rest = rest[n:]
			}
		})
		work.Go(func() {
			got := make([]byte, len(data))
			if n, err := io.ReadFull(ends[1], got); err != nil || !bytes.Equal(got, data) {
				t.Errorf("read %d bytes: %v; equal: %v", n, err, bytes.Equal(got, data))
			}
		})
	}
	finished := make(chan struct{})
	go func() { work.Wait(); close(finished) }()
	migrations, attempts := 0, 0
	for done := false; !done; {
		select {
		case <-finished:
			done = true
		case <-near.Lost():
		case <-time.After(time.Duration(rng.IntN(100)) * time.Millisecond):
		}
		attempts++
		if attempts > 10_000 {
			t.Fatal("the connection makes no progress")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+rng.IntN(2000))*time.Millisecond)
		a, b := newLossyPair(rng)
		go accept(b)
		if PrepareDirect(a, id.PeerID{2}) == nil && near.Migrate(ctx, a) == nil {
			migrations++
		}
		cancel()
	}
	t.Logf("%d moves, %d attempts", migrations, attempts)
	if migrations < 10 {
		t.Errorf("only %d migrations", migrations)
	}
	near.Close()
	far.Close()
	time.Sleep(2 * lingerTimeout)
	sessions.mu.Lock()
	defer sessions.mu.Unlock()
	if len(sessions.all) > 0 {
		t.Error("the session was not removed")
	}
}

// The dialer selects one of several candidate carriers by sending on it. A candidate with a lower sequence number
// cannot replace the selected carrier, even if its data arrives later.
func TestStaleCarrierIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		key := []byte("key")
		c := newConn(func(fn func()) bool { go fn(); return true }, false)
		c.SetKey(key)
		var ends []net.Conn
		var errs []chan error
		for seq := range uint64(2) {
			a, b := net.Pipe()
			err := make(chan error, 1)
			go func() {
				err <- c.accept(&lossyStream{Conn: b, good: 1 << 30}, &attachRequest{seq: seq + 1, proof: prove(key, dialer, seq+1, 0)})
			}()
			if err := link.Receive(a, maxMessageSize, new(attachResponse)); err != nil {
				t.Fatal(err)
			}
			ends, errs = append(ends, a), append(errs, err)
		}
		synctest.Wait()
		if ok, _, _ := c.PathStatus(); ok {
			t.Error("a stream became the carrier before the dialer selected it")
		}
		for _, i := range []int{1, 0} {
			go ends[i].Write(appendFrame(nil, new(frame)))
			go io.Copy(io.Discard, ends[i])
			if err := <-errs[i]; (err == nil) != (i == 1) {
				t.Errorf("candidate %d: %v", i+1, err)
			}
		}
		c.mu.Lock()
		if c.carrier == nil {
			t.Error("the newer carrier was dropped")
		}
		c.mu.Unlock()
		c.Close()
		time.Sleep(2 * lingerTimeout)
		for _, end := range ends {
			end.Close()
		}
	})
}
