package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
)

// fakeGroups is a service that supports merges.
type fakeGroups struct{ *service }

func (fakeGroups) Merge(context.Context, id.ID, node.MergeOrder) error { return nil }

// openWithFakeGroups returns a node that runs fakeGroups, and another node that knows its address.
func openWithFakeGroups(t *testing.T) (n, other *node.Node) {
	fabric, d := simnet.New(simnet.Options{}), new(eventLog)
	open := func(key string) *node.Node {
		cfg := config(fabric, d)
		cfg.Key, cfg.Listen = keyOf(key), nil
		n, err := node.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Kill)
		return n
	}
	n, other = open("one"), open("other")
	if _, err := node.Attach(n, "keeper", func(*node.Node) (fakeGroups, error) { return fakeGroups{&service{name: "keeper", events: d}}, nil }); err != nil {
		t.Fatal(err)
	}
	other.Host.Learn(n.Host.Addr())
	return n, other
}

// A node serves backups and merges only for processes of the same user on the same host.
func TestLocalRequestsNeedProof(t *testing.T) {
	t.Setenv(local.Env, t.TempDir()+"/registry")
	n, other := openWithFakeGroups(t)
	if err := other.MergeOn(t.Context(), n.ID(), id.Of("held"), node.MergeOrder{History: "history"}); err != nil {
		t.Errorf("merge: %v", err)
	}
	merge, err := other.Host.Open(t.Context(), n.ID(), "merge/1")
	if err != nil {
		t.Fatal(err)
	}
	merge.Write([]byte("{}"))
	merge.CloseWrite()
	if response, err := io.ReadAll(merge); !bytes.Contains(response, []byte("only for processes of its user")) {
		t.Errorf("merge without a proof: %q, %v", response, err)
	}
	recovery, err := other.Host.Open(t.Context(), n.ID(), "recover/1")
	if err != nil {
		t.Fatal(err)
	}
	recovery.Write([]byte(`{"apply":true}`))
	recovery.CloseWrite()
	if response, err := io.ReadAll(recovery); !bytes.Contains(response, []byte("only for processes of its user")) {
		t.Errorf("recovery without a proof: %q, %v", response, err)
	}
	for _, proof := range []string{"", "../../x", strings.Repeat("A", 26), "ABCDEFGHIJKLMNOPQRSTUVWXY2"} {
		s, err := other.Host.Open(t.Context(), n.ID(), "backup/2")
		if err != nil {
			t.Fatal(err)
		}
		request, _ := json.Marshal(map[string]any{"proof": proof})
		s.Write(append(request, '\n'))
		s.CloseWrite()
		response, err := io.ReadAll(s)
		if !bytes.Contains(response, []byte("only to processes of its user")) {
			t.Errorf("proof %q: %q, %v", proof, response, err)
		}
	}
}
