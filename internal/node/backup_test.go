package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/transport/simnet"
)

// keeper is a service with a state.
type keeper struct{ *service }

func (keeper) Backup(_ context.Context, what id.ID, w io.Writer) error {
	if what != id.Of("held") {
		return errors.New("there is none")
	}
	_, err := w.Write([]byte("the state"))
	return err
}

func (keeper) Merge(context.Context, id.ID, string) error { return nil }

// A node gives the state of its groups to processes of its user on its host, and to no others.
func TestBackupOf(t *testing.T) {
	t.Setenv(local.Env, t.TempDir()+"/registry")
	fabric, d := simnet.New(simnet.Options{}), new(diary)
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
	n, other := open("one"), open("other")
	if _, err := node.Attach(n, "keeper", func(*node.Node) (keeper, error) { return keeper{&service{name: "keeper", diary: d}}, nil }); err != nil {
		t.Fatal(err)
	}
	other.Host.Learn(n.Host.Addr())
	var got bytes.Buffer
	if err := other.BackupOf(t.Context(), n.ID(), id.Of("held"), &got); err != nil || got.String() != "the state" {
		t.Errorf("got %q: %v", &got, err)
	}
	if err := other.BackupOf(t.Context(), n.ID(), id.Of("other"), &got); err == nil || !strings.Contains(err.Error(), "there is none") {
		t.Errorf("a group that is not there: %v", err)
	}
	if err := other.MergeOn(t.Context(), n.ID(), id.Of("held"), "history"); err != nil {
		t.Errorf("merge: %v", err)
	}
	merge, err := other.Host.Open(t.Context(), n.ID(), "merge/1")
	if err != nil {
		t.Fatal(err)
	}
	merge.Write([]byte("{}"))
	merge.CloseWrite()
	if answer, err := io.ReadAll(merge); !bytes.Contains(answer, []byte("only for processes of its user")) {
		t.Errorf("merge without a proof: %q, %v", answer, err)
	}
	for _, proof := range []string{"", "../../x", strings.Repeat("A", 26), "ABCDEFGHIJKLMNOPQRSTUVWXY2"} {
		s, err := other.Host.Open(t.Context(), n.ID(), "backup/1")
		if err != nil {
			t.Fatal(err)
		}
		request, _ := json.Marshal(map[string]any{"proof": proof, "group": id.Of("held")})
		s.Write(request)
		s.CloseWrite()
		answer, err := io.ReadAll(s)
		if !bytes.Contains(answer, []byte("only to processes of its user")) || bytes.Contains(answer, []byte("the state")) {
			t.Errorf("proof %q: %q, %v", proof, answer, err)
		}
	}
}
