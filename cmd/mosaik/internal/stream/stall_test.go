package stream

import (
	"bufio"
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// subscribeToPipe runs Subscribe until the test ends. It returns the output, which blocks unless it is read, and the log.
func subscribeToPipe(ctx context.Context, t *testing.T, c Config) (io.Reader, *syncBuffer) {
	ctx, cancel := context.WithCancel(ctx)
	out, in := io.Pipe()
	log := new(syncBuffer)
	c.Out, c.Log = in, log
	var wg sync.WaitGroup
	wg.Go(func() { Subscribe(ctx, c) })
	t.Cleanup(func() {
		cancel()
		out.Close()
		wg.Wait()
	})
	return out, log
}

func TestUnreadOutputDoesNotBlockProgram(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, net, c := startPeer(t)
		p, err := streams.Produce[string](net, streams.Named(c.Stream), streams.BufferSize(4), streams.OnlineWhen(streams.AtLeast(0)))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		out, log := subscribeToPipe(ctx, t, c)
		if err := p.When().Subscribed(ctx); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			if err := p.Send(ctx, "x"); err != nil {
				t.Fatalf("send: %v\n%v", err, p.Status())
			}
		}
		awaitLog := func(want string) {
			for !strings.Contains(log.String(), want) {
				if ctx.Err() != nil {
					t.Fatalf("the log does not contain %q:\n%s", want, log)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		awaitLog("it consumed nothing for 5s")
		go io.Copy(io.Discard, out)
		awaitLog("missed 9")
	})
}

// Between the two commands, a reader may pause as it may behind a pipe.
func TestPublishWaitsForUnreadOutput(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const count = 400 // more than all buffers hold
		ctx, _, c := startPeer(t)
		c.Format, c.In = Text, strings.NewReader(strings.Repeat(strings.Repeat("x", 60_000)+"\n", count))
		out, log := subscribeToPipe(ctx, t, c)
		defer context.AfterFunc(ctx, func() { out.(io.Closer).Close() })()
		done := make(chan error, 1)
		go func() { done <- Publish(ctx, c) }()
		time.Sleep(2 * streams.DefaultStallTimeout)
		lines := bufio.NewScanner(out)
		for i := range count {
			if !lines.Scan() {
				t.Fatalf("printed %d of %d lines:\n%s", i, count, log)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
