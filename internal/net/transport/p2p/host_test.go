package p2p

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/transporttest"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	runChild()
	parallel.Tests(32) // The tests mostly wait for timeouts and use little CPU.
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

// listeningOn returns an opener for hosts that listen on a single transport.
func listeningOn(listen string) transporttest.Opener {
	return func(cfg transport.Config) (transport.Host, error) {
		cfg.Listen = []string{listen}
		return New(cfg)
	}
}

const (
	overTCP  = "/ip4/127.0.0.1/tcp/0"
	overQUIC = "/ip4/127.0.0.1/udp/0/quic-v1"
)

// overBothTransports runs a test over TCP and over QUIC.
func overBothTransports(t *testing.T, test func(t *testing.T, listen string)) {
	t.Parallel()
	for name, listen := range map[string]string{"TCP": overTCP, "QUIC": overQUIC} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, listen)
		})
	}
}

func TestConformance(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, c := range []struct {
		name string
		open transporttest.Opener
	}{
		{"both", New},
		{"TCP", listeningOn(overTCP)},
		{"QUIC", listeningOn(overQUIC)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			transporttest.Run(t, c.open)
		})
	}
}
