package backup_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/testnet"
)

// withBackup runs a test with two groups that have one part each, and with an incremental backup of them in dir.
func withBackup(t *testing.T, test func(t *testing.T, net *mosaik.Network, g []*group, dir string, m *backup.Manifest)) {
	synctest.Test(t, func(t *testing.T) {
		net, dir := testnet.Simulated(t, 1).Node(0), t.TempDir()
		handles := join(t, []*mosaik.Network{net}, 2)[0]
		for _, g := range handles {
			must(g.Execute(t.Context(), 20_000))
		}
		test(t, net, handles, dir, must(backup.WriteDir(t.Context(), net, dir, backup.Incremental())))
	})
}

func damagePart(dir string, g backup.Group) {
	path := filepath.Join(dir, g.File.Name)
	data := must(os.ReadFile(path))
	data[len(data)/2] ^= 1
	os.WriteFile(path, data, 0o600)
}

func TestIncrementReplacesDamagedFile(t *testing.T) {
	withBackup(t, func(t *testing.T, net *mosaik.Network, _ []*group, dir string, m *backup.Manifest) {
		damagePart(dir, m.Groups[0])
		m = must(backup.WriteDir(t.Context(), net, dir, backup.Incremental()))
		if err := verify(t, dir); err != nil || len(m.Warnings()) != 1 || len(m.Groups[1].Bases) != 1 {
			t.Errorf("%+v: %v", m, err)
		}
	})
}

func TestStoppedGroupIsReported(t *testing.T) {
	withBackup(t, func(t *testing.T, net *mosaik.Network, g []*group, dir string, m *backup.Manifest) {
		g[1].Close()
		must(backup.WriteDir(t.Context(), net, dir, backup.Incremental()))
		if w := must(backup.Open(dir)).Manifest().Warnings(); !strings.Contains(strings.Join(w, ""), "--only") {
			t.Errorf("warnings: %q", w)
		}
		damagePart(dir, m.Groups[1])
		if m, err := backup.WriteDir(t.Context(), net, dir, backup.Incremental()); m == nil || !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("with a damaged earlier group: %v", err)
		}
	})
}

func TestMissingFileAffectsOnlyItsGroup(t *testing.T) {
	withBackup(t, func(t *testing.T, _ *mosaik.Network, _ []*group, dir string, m *backup.Manifest) {
		os.Remove(filepath.Join(dir, m.Groups[0].File.Name))
		if _, err := must(backup.Open(dir)).SkipTo("000"); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("SkipTo: %v", err)
		}
		r := must(backup.Open(dir))
		defer r.Close()
		must(r.Next())
		if _, err := io.ReadAll(r); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("Read: %v", err)
		}
		must(r.SkipTo("001"))
		must(groups.CheckBackup(r))
	})
}

func TestManifestChecksum(t *testing.T) {
	withBackup(t, func(t *testing.T, _ *mosaik.Network, _ []*group, dir string, _ *backup.Manifest) {
		path, want := filepath.Join(dir, backup.ManifestName), must(backup.Open(dir)).Manifest()
		data, f := must(os.ReadFile(path)), must(os.OpenFile(path, os.O_WRONLY, 0))
		defer f.Close()
		for i, b := range data {
			must(f.WriteAt([]byte{b ^ 1}, int64(i)))
			if r, err := backup.Open(dir); !errors.Is(err, backup.ErrDamaged) && (err != nil || !reflect.DeepEqual(r.Manifest(), want)) {
				t.Fatalf("with a flipped bit in byte %d: %v", i, err)
			}
			must(f.WriteAt([]byte{b}, int64(i)))
		}
		for name, data := range map[string][]byte{"no checksum": must(json.Marshal(want)), "CRLF": bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n"))} {
			os.WriteFile(path, data, 0o600)
			if err := verify(t, dir); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestBufferedArchiveIsNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1).Node(0)
		join(t, []*mosaik.Network{net}, 1)
		r, w := io.Pipe()
		r.Close()
		_, err := backup.Write(t.Context(), net, bufio.NewWriterSize(w, 1<<20))
		if at := net.Status().Groups[0].LastBackup; err == nil || !at.IsZero() {
			t.Errorf("last backup at %v: %v", at, err)
		}
	})
}

func TestIncrementsWithoutManifestAreKept(t *testing.T) {
	withBackup(t, func(t *testing.T, net *mosaik.Network, _ []*group, dir string, m *backup.Manifest) {
		os.Remove(filepath.Join(dir, backup.ManifestName))
		for _, opts := range [][]backup.Option{nil, {backup.Incremental()}} {
			if _, err := backup.WriteDir(t.Context(), net, dir, opts...); err == nil || !strings.Contains(err.Error(), "use a new directory") {
				t.Errorf("with %d options: %v", len(opts), err)
			}
		}
		r := must(backup.Open(filepath.Join(dir, m.Groups[0].File.Name)))
		defer r.Close()
		if w := strings.Join(r.Manifest().Warnings(), ""); !strings.Contains(w, "may have a newer state") {
			t.Errorf("a single increment has the warnings %q", w)
		}
	})
}
