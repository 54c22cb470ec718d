package daemon

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/httpserver"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// A node starts and stops although nothing reads its log or the rest of its announcement.
func TestRunWithFullPipes(t *testing.T) {
	t.Parallel()
	logReader, log := io.Pipe()
	defer logReader.Close()
	outReader, out := io.Pipe()
	defer outReader.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		outReader.Read(make([]byte, 1))
		cancel()
	}()
	cfg := Config{Network: t.TempDir(), InMemory: true, HTTP: httpserver.Config{Address: "127.0.0.1:0"}, Out: out, Log: slog.New(slog.NewTextHandler(log, nil))}
	var err error
	if !chans.WaitFor(30*time.Second, chans.Go(func() { err = Run(ctx, cfg) })) {
		t.Fatal("the node did not stop")
	}
	if err != nil {
		t.Error(err)
	}
}
