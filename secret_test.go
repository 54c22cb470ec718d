package mosaik_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A running network rotates its secret: each node restarts with both secrets, and then without the former secret. The
// nodes see each other after each restart, and no node is rejected.
func TestSecretRotation(t *testing.T) {
	t.Parallel()
	const network = "turnover" // must not contain "secret", because the test searches the log for it
	log := new(syncBuffer)
	logged := mosaik.WithLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	var nodes [3]*mosaik.Network
	start := func(i int, opts ...mosaik.Option) {
		if nodes[i] != nil {
			nodes[i].Close()
		}
		opts = append(opts, logged, mosaik.WithSeed(fmt.Sprint("node ", i)))
		if other := nodes[(i+1)%len(nodes)]; other != nil {
			opts = append(opts, mosaik.WithBootstrap(other.Addr()))
		}
		nodes[i] = openUnregistered(t, network, opts...)
		waitFor(t, 20*time.Second, "all nodes see each other", func() bool {
			started := 0
			for _, n := range nodes {
				if n != nil {
					started++
				}
			}
			for _, n := range nodes {
				if n != nil && n.Discovery().Catalog().Len() != started-1 {
					return false
				}
			}
			return true
		})
	}
	for _, i := range []int{2, 1, 0} {
		start(i, mosaik.WithSecret("old"))
	}
	for i := range nodes {
		start(i, mosaik.WithSecret("new"), mosaik.WithFormerSecret("old\n"))
	}
	for i := range nodes {
		start(i, mosaik.WithSecret("new"))
	}
	if strings.Contains(log.String(), "secret") {
		t.Error(log.String())
	}
}

func TestFormerSecretFromEnvironment(t *testing.T) {
	vtime.Run(t, func(t *testing.T) {
		t.Setenv(mosaik.FormerSecretEnv, "old")
		if _, err := mosaik.New(t.Context(), "former", mosaik.WithoutRegistry()); err == nil || !strings.Contains(err.Error(), mosaik.SecretEnv) {
			t.Errorf("a former secret without a current secret: %v", err)
		}
		t.Setenv(mosaik.SecretEnv, "new")
		network := vtime.Net(t, 0)
		current, old := network.Add(), network.Add(mosaik.WithSecret("old"), mosaik.WithFormerSecret("older"))
		if err := current.Discovery().Dial(t.Context(), old.Addr()); err != nil {
			t.Error(err)
		}
		many := []mosaik.Option{mosaik.WithoutRegistry()}
		for i := range 4 {
			many = append(many, mosaik.WithFormerSecret(fmt.Sprint(i)))
		}
		if _, err := mosaik.New(t.Context(), "former", many...); err == nil {
			t.Error("four former secrets were accepted")
		}
	})
}

// A running open network gets its first secret. Afterwards, a node without the secret is rejected.
func TestAddSecretToOpenNetwork(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		log := new(syncBuffer)
		logged := mosaik.WithLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})))
		network := vtime.Net(t, 0)
		var nodes [3]*mosaik.Network
		for _, opts := range [][]mosaik.Option{nil, {mosaik.WithSecretOptional(), mosaik.WithSecret("new")}, {mosaik.WithSecret("new")}} {
			for i := range nodes {
				if nodes[i] != nil {
					nodes[i].Close()
				}
				nodes[i] = network.Add(append(opts, logged)...)
				for j, other := range nodes {
					if j == i || other == nil {
						continue
					}
					from, to := nodes[max(i, j)], nodes[min(i, j)] // so that both old and new settings dial
					if err := from.Discovery().Dial(t.Context(), to.Addr()); err != nil {
						t.Fatalf("nodes %d and %d with %d options: %v", i, j, len(opts), err)
					}
				}
			}
		}
		if text := log.String(); strings.Count(text, "the network is open to all") != len(nodes) || strings.Contains(text, "another network secret") {
			t.Error(text)
		}
		if err := network.Add().Discovery().Dial(t.Context(), nodes[0].Addr()); err == nil {
			t.Error("a node without the secret has connected")
		}
	})
}

func TestOptionalSecretFromEnvironment(t *testing.T) {
	vtime.Run(t, func(t *testing.T) {
		network := vtime.Net(t, 0)
		open := network.Add()
		fails := func(want string, opts ...mosaik.Option) {
			t.Helper()
			if _, err := mosaik.New(t.Context(), "optional", append(opts, mosaik.WithoutRegistry())...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error about %s", err, want)
			}
		}
		t.Setenv(mosaik.SecretOptionalEnv, "\"On\"\r\n")
		fails(mosaik.SecretEnv)
		t.Setenv(mosaik.SecretEnv, "new")
		fails("former secrets", mosaik.WithFormerSecret("1"), mosaik.WithFormerSecret("2"), mosaik.WithFormerSecret("3"))
		if err := network.Add().Discovery().Dial(t.Context(), open.Addr()); err != nil {
			t.Error(err)
		}
		t.Setenv(mosaik.SecretOptionalEnv, "perhaps")
		fails(mosaik.SecretOptionalEnv)
		t.Setenv(mosaik.SecretOptionalEnv, "off")
		if err := network.Add().Discovery().Dial(t.Context(), open.Addr()); err == nil {
			t.Error("a node with a mandatory secret has connected to an open node")
		}
	})
}
