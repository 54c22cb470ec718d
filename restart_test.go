package mosaik_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
)

// A graceful restart causes no identity warnings on the node or its peers.
func TestCleanRestartWithoutWarnings(t *testing.T) {
	t.Parallel()
	log := new(syncBuffer)
	logged := mosaik.WithLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	const network = "clean restart"
	hub := openUnregistered(t, network, logged)
	for n := range 3 {
		openUnregistered(t, network, logged, mosaik.WithSeed(fmt.Sprint("other ", n)), mosaik.WithBootstrap(hub.Addr()))
	}
	for range 10 {
		again, err := mosaik.New(t.Context(), network, logged, mosaik.WithoutRegistry(), mosaik.WithSeed("restarts"), mosaik.WithBootstrap(hub.Addr()))
		if err != nil {
			t.Fatal(err)
		}
		waitFor(t, time.Minute, "it sees the others", func() bool { return again.Discovery().Catalog().Len() == 4 })
		if err := again.Close(); err != nil {
			t.Error(err)
		}
	}
	if text := log.String(); strings.Contains(text, "supplanted") || strings.Contains(text, "identity") {
		t.Error(text)
	}
}
