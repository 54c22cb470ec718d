package simnet_test

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// fixture is a fabric in virtual time whose hosts serve an echo protocol.
type fixture struct {
	*testing.T
	*simnet.Fabric
}

// withFabric runs fn in virtual time, with a link delay of exactly 10 ms.
func withFabric(t *testing.T, fn func(t *testing.T, w fixture)) {
	withFabricOptions(t, simnet.Options{Link: simnet.Link{Delay: 10 * time.Millisecond}}, fn)
}

func withFabricOptions(t *testing.T, opts simnet.Options, fn func(t *testing.T, w fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { fn(t, fixture{t, simnet.New(opts)}) })
}

func (f fixture) host(name string) transport.Host {
	f.Helper()
	return f.hostAt(name, "")
}

func (f fixture) hostAt(name, listen string) transport.Host {
	f.Helper()
	seed := id.Of(name)
	cfg := transport.Config{Network: id.Of("test"), Key: ed25519.NewKeyFromSeed(seed[:])}
	if listen != "" {
		cfg.Listen = []string{listen}
	}
	h, err := f.NewHost(cfg)
	if err != nil {
		f.Fatalf("open host %s: %v", name, err)
	}
	f.Cleanup(func() { h.Close() })
	h.Handle("echo", func(s transport.Stream) {
		defer s.Close()
		io.Copy(s, s)
	})
	return h
}

func (f fixture) connect(from, to transport.Host) {
	f.Helper()
	if err := from.Connect(f.Context(), to.Addr()); err != nil {
		f.Fatalf("connect: %v", err)
	}
	f.settle()
}

// settle waits for messages in flight to arrive. It takes less than a heartbeat interval.
func (f fixture) settle() {
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
}

func (f fixture) stream(from, to transport.Host) transport.Stream {
	f.Helper()
	s, err := from.Open(f.Context(), to.ID(), "echo")
	if err != nil {
		f.Fatalf("open: %v", err)
	}
	return s
}

// echo sends text over the stream and waits for the echo.
func echo(s transport.Stream, text string) error {
	if _, err := s.Write([]byte(text)); err != nil {
		return err
	}
	got := make([]byte, len(text))
	if _, err := io.ReadFull(s, got); err != nil {
		return err
	}
	if string(got) != text {
		return fmt.Errorf("got %q, want %q", got, text)
	}
	return nil
}

// events records a host's events. The returned function lists them with their times relative to this call.
func (f fixture) events(h transport.Host) func() []string {
	var mu sync.Mutex
	var out []string
	start := time.Now()
	h.Watch(func(e transport.Event) {
		mu.Lock()
		defer mu.Unlock()
		out = append(out, fmt.Sprintf("%v %d %v", time.Since(start), e.Kind, e.Code))
	})
	return func() []string {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(out)
	}
}
