package functions

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

// Environment variables that make the test binary run as a handler process.
const (
	childName   = "MOSAIK_TEST_CHILD_NETWORK"
	childListen = "MOSAIK_TEST_CHILD_LISTEN" // listen address; empty means loopback
)

// runChild serves the function "job" until standard input is closed. It prints the number of each call as soon as the
// call starts.
func runChild(name string) {
	opts := []mosaik.Option{mosaik.WithReach(mosaik.Host)}
	if listen := os.Getenv(childListen); listen != "" {
		opts = []mosaik.Option{mosaik.WithReach(mosaik.LAN), mosaik.WithListen(listen), mosaik.WithoutRegistry()}
	}
	net, err := mosaik.New(context.Background(), name, opts...)
	if err == nil {
		_, err = functions.Serve(net, "job", func(ctx context.Context, call uint64) (uint64, error) {
			fmt.Println(call)
			select {
			case <-time.After(rand.N(50 * time.Millisecond)):
				return call, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	io.Copy(io.Discard, os.Stdin)
	net.Close()
}

func TestMain(m *testing.M) {
	if name, ok := os.LookupEnv(childName); ok {
		runChild(name)
		return
	}
	os.Setenv("MOSAIK_OPEN", "on") // the hosts are in private namespaces
	os.Exit(netlab.Main(func() int { return leak.Check(isolate.Run(m)) }))
}
