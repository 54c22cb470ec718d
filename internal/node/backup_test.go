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
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
)

// fakeGroups is a service that supports backups and merges.
type fakeGroups struct{ *service }

func (fakeGroups) Backup(_ context.Context, what id.ID, w io.Writer) error {
	if what == id.Of("damaged") {
		_, err := w.Write([]byte("the first part"))
		return errors.Join(err, errors.New("the second part is damaged"))
	}
	if what != id.Of("held") {
		return errors.New("there is none")
	}
	_, err := w.Write([]byte("the state"))
	return err
}

func (fakeGroups) Merge(context.Context, id.ID, string) error { return nil }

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
func TestBackupOf(t *testing.T) {
	t.Setenv(local.Env, t.TempDir()+"/registry")
	n, other := openWithFakeGroups(t)
	var got bytes.Buffer
	if err := other.BackupOf(t.Context(), n.ID(), id.Of("held"), &got); err != nil || got.String() != "the state" {
		t.Errorf("got %q: %v", &got, err)
	}
	if err := other.BackupOf(t.Context(), n.ID(), id.Of("other"), &got); err == nil || !strings.Contains(err.Error(), "there is none") {
		t.Errorf("an unknown group: %v", err)
	}
	if err := other.BackupOf(t.Context(), n.ID(), id.Of("damaged"), io.Discard); err == nil || !strings.Contains(err.Error(), "its log shows the cause") {
		t.Errorf("a failure after the first bytes: %v", err)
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
		s, err := other.Host.Open(t.Context(), n.ID(), "backup/1")
		if err != nil {
			t.Fatal(err)
		}
		request, _ := json.Marshal(map[string]any{"proof": proof, "group": id.Of("held")})
		s.Write(request)
		s.CloseWrite()
		response, err := io.ReadAll(s)
		if !bytes.Contains(response, []byte("only to processes of its user")) || bytes.Contains(response, []byte("the state")) {
			t.Errorf("proof %q: %q, %v", proof, response, err)
		}
	}
}
