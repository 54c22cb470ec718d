package pebble_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// The disk of a node contains the data of its groups, but neither the network secret nor the group keys.
func TestStoreHasNoSecrets(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const network, key, command = "the secret of the network", "the secret of the group", "what a member wrote"
		dir := t.TempDir()
		s := open(t, dir)
		net := vtime.Net(t, 0).Add(mosaik.WithStorage(s), mosaik.WithSecret(network), mosaik.WithKeyFile(filepath.Join(dir, "node.key")))
		defer net.Close()
		g, err := groups.Join(net, groups.KeyFrom(key), newJournal, fastBootstrap)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := g.Execute(ctx, command); err != nil {
			t.Fatal(err)
		}
		net.Close()
		closeAll(t, s)
		found := make(map[string]bool)
		err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			text, err := os.ReadFile(path)
			for _, what := range []string{network, key, command} {
				found[what] = found[what] || bytes.Contains(text, []byte(what))
			}
			return err
		})
		if err != nil || found[network] || found[key] || !found[command] {
			t.Errorf("found %v, %v", found, err)
		}
	})
}
