//go:build unix

package rolling

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
)

// Environment variables that make the test binary run as a process of the service.
const (
	childRole    = "MOSAIK_TEST_CHILD_ROLE"
	childName    = "MOSAIK_TEST_CHILD_NAME"
	childNetwork = "MOSAIK_TEST_CHILD_NETWORK"
)

func TestMain(m *testing.M) {
	role, ok := os.LookupEnv(childRole)
	if !ok {
		os.Exit(isolate.Run(m))
	}
	name := os.Getenv(childName)
	log.SetPrefix(name + " ")
	go reportStalls()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	// The gap of a killed producer is reported after PurgeAfter, whose default is too long for a test.
	purge := mosaik.WithDiscovery(discovery.Config{AnnounceInterval: 2 * time.Second, PurgeAfter: 15 * time.Second})
	net := must(mosaik.New(ctx, os.Getenv(childNetwork), mosaik.WithReach(mosaik.Host), purge))
	report(event{Kind: started, Peer: net.ID()})
	if role == "server" {
		runServer(ctx, net)
	} else {
		runGateway(ctx, net, name)
	}
	report(event{Kind: closed, Err: errorText(net.Close())})
}

// event is a line of a process's output. Its kind determines which fields are set.
type event struct {
	Kind     kind
	Peer     mosaik.PeerID `json:",omitzero"`
	Call     call          `json:",omitzero"`
	N        int           `json:",omitzero"`
	Err      string        `json:",omitzero"`
	NotBegun bool          `json:",omitzero"`
	Exact    bool          `json:",omitzero"`
}

type kind int

const (
	started  kind = iota // the process has the identity Peer
	ready                // the deploy may continue with the next process
	stalled              // the process did not run for N milliseconds
	closed               // Network.Close returned Err
	ran                  // a handler started Call
	returned             // Call returned N responses and Err, which may be NotBegun
	sent                 // the producer sent item N, counting from zero
	received             // the consumer received item N of Peer
	missed               // the consumer got a gap of N items of Peer, which may be Exact
	stored               // the map has the count N for Call
)

// report prints an event without buffering, so that SIGKILL cannot lose it.
func report(e event) { fmt.Printf("%s\n", must(json.Marshal(e))) }

// reportStalls reports each time that the host does not run this process for more than maxStall.
func reportStalls() {
	last := time.Now()
	for range time.Tick(pollInterval) {
		now := time.Now()
		if d := now.Sub(last); d > maxStall {
			report(event{Kind: stalled, N: int(d.Milliseconds())})
		}
		last = now
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
