package mosaik_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
)

// Nodes that create a key file concurrently all get the same identity. Invalid files are rejected.
func TestKeyFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "node.key")
	ids := make([]mosaik.PeerID, 4)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			net, err := mosaik.New(t.Context(), "key files", mosaik.WithKeyFile(path), mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0"))
			if err != nil {
				t.Error(err)
				return
			}
			ids[i] = net.ID()
			net.Close()
		})
	}
	wg.Wait()
	for _, id := range ids {
		if id != ids[0] || id.IsZero() {
			t.Errorf("identities %v", ids)
		}
	}
	info, err := os.Stat(path)
	if err != nil || !ostest.HasMode(info, 0o600) {
		t.Errorf("the file has mode %v, %v", info.Mode(), err)
	}
	others, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".*"))
	if len(others) > 0 {
		t.Errorf("temporary files remain: %v", others)
	}
	for _, text := range []string{"", "no key", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if net, err := mosaik.New(t.Context(), "key files", mosaik.WithKeyFile(path)); err == nil {
			net.Close()
			t.Errorf("a key was read from %q", text)
		}
	}
	if _, err := mosaik.New(t.Context(), "key files", mosaik.WithKeyFile(filepath.Join(path, "below a file"))); err == nil {
		t.Error("a key file was created at an invalid path")
	}
}

// The error names the requested path and not the temporary file.
func TestKeyFileErrorNamesPath(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "nowhere", "node.key")
	_, err := mosaik.New(t.Context(), "key files", mosaik.WithKeyFile(path), mosaik.WithoutRegistry())
	if err == nil || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), ".key-") {
		t.Errorf("got %v", err)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%v does not wrap its cause", err)
	}
}

// A node saves peer addresses next to its key file and uses them after a restart.
func TestKeyFileSavesPeerAddresses(t *testing.T) {
	t.Parallel()
	const network = "peers beside the key"
	path := filepath.Join(t.TempDir(), "node.key")
	other := openUnregistered(t, network)
	for _, bootstrap := range [][]mosaik.PeerAddr{{other.Addr()}, nil} {
		net := openUnregistered(t, network, mosaik.WithKeyFile(path), mosaik.WithBootstrap(bootstrap...))
		waitFor(t, time.Minute, "the node discovers its peer", func() bool {
			_, ok := net.Discovery().Catalog().Get(other.ID())
			return ok
		})
		if err := net.Close(); err != nil {
			t.Fatal(err)
		}
		file := path + ".peers-" + net.NetworkID().Short()
		if info, err := os.Stat(file); err != nil || !ostest.HasMode(info, 0o600) {
			t.Errorf("%s: %v, %v", file, info, err)
		}
		if left, _ := filepath.Glob(path + "*"); len(left) != 3 {
			t.Errorf("files %v, want the key, the incarnation and the peers", left)
		}
	}
}
