package p2p

import (
	"log"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/libp2p/go-libp2p/gologshim"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// A host changes neither the environment nor libp2p's logger, and quic-go does not warn about small UDP buffers. The
// test needs a fresh process in which no host has been opened.
func TestProcessStateIsUnchanged(t *testing.T) {
	t.Parallel()
	const child = "MOSAIK_TEST_PROCESS_STATE"
	if os.Getenv(child) == "" {
		cmd := proctest.Self(child+"=1", "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING=")
		cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$")
		proctest.MustRun(t, cmd)
		return
	}
	_ = syscall.Setuid(65534) // Root could exceed the system's limit for buffers. For other users the call fails.
	var standard, libp2p strings.Builder
	log.SetOutput(&standard)
	gologshim.SetDefaultHandler(slog.NewTextHandler(&libp2p, nil))
	before := os.Environ()
	h, err := New(transport.Config{Network: id.Of(t.Name()), Key: keyOf("a"), Reach: transport.ReachHost, Listen: []string{overQUIC}})
	if err != nil {
		t.Fatal(err)
	}
	h.Close()
	if !slices.Equal(os.Environ(), before) {
		t.Error("the environment has changed")
	}
	gologshim.Logger("program").Error("own message")
	if !strings.Contains(libp2p.String(), "own message") {
		t.Error("the program's handler for libp2p was replaced")
	}
	if standard.Len() > 0 {
		t.Errorf("package log got %q", standard.String())
	}
}
