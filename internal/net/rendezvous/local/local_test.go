package local

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

var network = id.Of("registry test")

func peer(n byte) id.PeerID { return id.PeerID{n} }

func addrOf(n byte) id.PeerAddr {
	return id.PeerAddr{ID: peer(n), Addrs: []string{"/ip4/127.0.0.1/tcp/" + string('0'+rune(n))}}
}

// base returns an empty directory that a registry accepts.
func base(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mosaik")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func open(t *testing.T, dir string, n byte) *Registry {
	t.Helper()
	r, err := Open(dir, network, peer(n))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func publish(t *testing.T, dir string, n byte) *Registry {
	t.Helper()
	r := open(t, dir, n)
	if err := r.Publish(addrOf(n), 1); err != nil {
		t.Fatal(err)
	}
	return r
}

func listed(t *testing.T, r *Registry) (out []id.PeerID) {
	t.Helper()
	found, err := r.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range found {
		out = append(out, f.Addr.ID)
	}
	return out
}

func TestPublishAndList(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a, b := publish(t, dir, 1), publish(t, dir, 2)
	found, err := a.List()
	if err != nil || len(found) != 1 || found[0].Addr.String() != addrOf(2).String() {
		t.Fatalf("found %v, %v", found, err)
	}
	moved := id.PeerAddr{ID: peer(2), Addrs: []string{"/ip4/127.0.0.1/tcp/99"}}
	if err := b.Publish(moved, 1); err != nil {
		t.Fatal(err)
	}
	if found, err := a.List(); err != nil || len(found) != 1 || found[0].Addr.Addrs[0] != moved.Addrs[0] {
		t.Errorf("after an address change: %v, %v", found, err)
	}
	other, err := Open(dir, id.Of("another"), peer(3))
	if err != nil {
		t.Fatal(err)
	}
	if got := listed(t, other); got != nil {
		t.Errorf("another network lists %v", got)
	}
	if strings.Contains(a.Path(), network.String()) {
		t.Error("the directory name reveals the network id")
	}
	if err := a.Publish(addrOf(2), 1); err == nil {
		t.Error("published as another node")
	}
	if err := b.Withdraw(); err != nil {
		t.Fatal(err)
	}
	if err := b.Withdraw(); err != nil {
		t.Errorf("second Withdraw: %v", err)
	}
	if got := listed(t, a); got != nil {
		t.Errorf("listed after Withdraw: %v", got)
	}
	if left, err := filepath.Glob(filepath.Join(a.Path(), tempPrefix+"*")); err != nil || left != nil {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}

// Within a process, only one registry can claim an identity until it releases the claim.
func TestClaim(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a, again, other := open(t, dir, 1), open(t, dir, 1), open(t, dir, 2)
	elsewhere := open(t, base(t), 1)
	for _, r := range []*Registry{a, a, other, elsewhere} {
		if pid, ok := r.Claim(); !ok {
			t.Errorf("held by %d", pid)
		}
		defer r.Release()
	}
	if f, ok := other.Find(peer(1)); !ok || f.process != thisProcess() {
		t.Errorf("other processes do not see the claim: %+v, %v", f, ok)
	}
	if got := listed(t, other); got != nil {
		t.Errorf("listed before they were published: %v", got)
	}
	for range 2 {
		if pid, ok := again.Claim(); ok || pid != os.Getpid() {
			t.Errorf("claimed twice: %d, %v", pid, ok)
		}
		again.Release() // no effect, because a holds the claim
		if err := a.Publish(addrOf(1), 1); err != nil {
			t.Fatal(err)
		}
	}
	a.Release()
	if pid, ok := again.Claim(); !ok {
		t.Errorf("Claim after Release failed: held by %d", pid)
	}
	again.Release()
}

func TestTouch(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a := publish(t, dir, 1)
	old := time.Now().Add(-time.Hour)
	if err := os.Chtimes(a.file(peer(1)), old, old); err != nil {
		t.Fatal(err)
	}
	if !a.Touch() {
		t.Fatal("Touch did not find the file")
	}
	if info, err := os.Stat(a.file(peer(1))); err != nil || time.Since(info.ModTime()) > time.Minute {
		t.Errorf("touched at %v, %v", info.ModTime(), err)
	}
	a.Withdraw()
	if a.Touch() {
		t.Error("Touch succeeded after Withdraw")
	}
}

// Unreachable removes a stale file but keeps a recently touched file.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a, b := publish(t, dir, 1), publish(t, dir, 2)
	a.Unreachable(peer(2))
	if got := listed(t, a); len(got) != 1 {
		t.Error("a fresh file was removed")
	}
	old := time.Now().Add(-orphanAge - time.Second)
	if err := os.Chtimes(b.file(peer(2)), old, old); err != nil {
		t.Fatal(err)
	}
	if got := listed(t, a); len(got) != 1 {
		t.Error("an old file of a live process was removed")
	}
	a.Unreachable(peer(2))
	a.Unreachable(peer(3)) // this peer has no file
	if got := listed(t, a); got != nil {
		t.Errorf("still listed: %v", got)
	}
}

// Invalid files are skipped but not removed.
func TestInvalidFilesAreSkipped(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a := publish(t, dir, 1)
	write := func(name string, data []byte) string {
		path := filepath.Join(a.Path(), name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	valid, err := json.Marshal(record{Addr: addrOf(2), Process: thisProcess()})
	if err != nil {
		t.Fatal(err)
	}
	var many record
	many.Addr.ID = peer(3)
	for range maxAddrs + 1 {
		many.Addr.Addrs = append(many.Addr.Addrs, "/x")
	}
	tooMany, err := json.Marshal(many)
	if err != nil {
		t.Fatal(err)
	}
	paths := []string{
		write("README", []byte("hello")),
		write(peer(2).String(), []byte("{")),
		write(peer(3).String(), tooMany),
		write(peer(4).String(), valid), // holds another peer's id
		write(peer(5).String(), nil),
		write(peer(6).String(), append(valid, bytes.Repeat([]byte(" "), maxFileSize)...)),
	}
	link := filepath.Join(a.Path(), peer(7).String())
	err = os.Symlink(write("target", bytes.Replace(valid, []byte(peer(2).String()), []byte(peer(7).String()), 1)), link)
	if _, missing := os.Lstat(link); missing == nil {
		paths = append(paths, link)
	} else if runtime.GOOS == "windows" {
		t.Log("skipping the symbolic link, which needs a privilege on Windows and has no effect in Wine")
	} else {
		t.Fatal(err, missing)
	}
	if err := os.Mkdir(filepath.Join(a.Path(), peer(8).String()), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := listed(t, a); got != nil {
		t.Errorf("listed: %v", got)
	}
	for _, p := range paths {
		if _, err := os.Lstat(p); err != nil {
			t.Errorf("%s was removed", p)
		}
	}
	fresh, stale := write(tempPrefix+"1", nil), write(tempPrefix+"2", nil)
	old := time.Now().Add(-tempMaxAge - time.Second)
	if err := os.Chtimes(stale, old, old); err != nil {
		t.Fatal(err)
	}
	listed(t, a)
	if _, err := os.Lstat(fresh); err != nil {
		t.Error("a temporary file that may be in use was removed")
	}
	if _, err := os.Lstat(stale); err == nil {
		t.Error("an abandoned temporary file was not removed")
	}
}

// A directory that other users can access is rejected, because they could plant files in it.
func TestOpenRejectsUnsafeDirectories(t *testing.T) {
	t.Parallel()
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no file modes")
	}
	open := base(t)
	if err := os.Chmod(open, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(base(t), link); err != nil {
		t.Fatal(err)
	}
	for name, dir := range map[string]string{"open to others": open, "a file": file, "a link": link, "relative": "mosaik"} {
		if _, err := Open(dir, network, peer(1)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	fresh := filepath.Join(base(t), "a", "b")
	if _, err := Open(fresh, network, peer(1)); err != nil {
		t.Errorf("Open of a new directory: %v", err)
	}
	if info, err := os.Stat(fresh); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("created with mode %v, %v", info.Mode(), err)
	}
}

func TestDirectoryRemovedExternally(t *testing.T) {
	t.Parallel()
	a := publish(t, base(t), 1)
	if err := os.RemoveAll(a.Path()); err != nil {
		t.Fatal(err)
	}
	if _, err := a.List(); err == nil {
		t.Error("List succeeded on a removed directory")
	}
	if err := a.Publish(addrOf(1), 1); err != nil {
		t.Errorf("Publish after the directory was removed: %v", err)
	}
	if b := publish(t, a.base, 2); len(listed(t, b)) != 1 {
		t.Error("the republished entry is not listed")
	}
}

// The last node of a network removes the directory.
func TestLastNodeRemovesDirectory(t *testing.T) {
	t.Parallel()
	dir := base(t)
	a, b := publish(t, dir, 1), publish(t, dir, 2)
	if err := a.Withdraw(); err != nil {
		t.Fatal(err)
	}
	if len(listed(t, a)) != 1 {
		t.Error("the remaining node is not listed")
	}
	if err := b.Withdraw(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(a.Path()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory still exists: %v", err)
	}
}

// Open and Publish succeed while the last other node of the network removes the directory.
func TestOpenRacesWithWithdraw(t *testing.T) {
	t.Parallel()
	dir := base(t)
	var wg sync.WaitGroup
	for n := range byte(4) {
		wg.Go(func() {
			for range 300 {
				r, err := Open(dir, network, peer(n+1))
				if err == nil {
					err = r.Publish(addrOf(n+1), 1)
				}
				if err == nil {
					_, err = r.List()
				}
				if err == nil {
					err = r.Withdraw()
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestDirs(t *testing.T) {
	temp, runtimeDir := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temp)
	t.Setenv("TMP", temp) // on Windows
	t.Setenv("XDG_RUNTIME_DIR", runtimeDir)
	t.Setenv(Env, "")
	inTemp := filepath.Join(temp, "mosaik-")
	if got := Dirs(); len(got) != 2 || got[0] != filepath.Join(runtimeDir, "mosaik") || !strings.HasPrefix(got[1], inTemp) {
		t.Errorf("with a runtime directory: %v", got)
	}
	t.Setenv("XDG_RUNTIME_DIR", "relative")
	if got := Dirs(); len(got) != 1 || !strings.HasPrefix(got[0], inTemp) {
		t.Errorf("without a runtime directory: %v", got)
	}
	t.Setenv(Env, "/mine")
	if got := Dirs(); !slices.Equal(got, []string{"/mine"}) {
		t.Errorf("with %s: %v", Env, got)
	}
}
