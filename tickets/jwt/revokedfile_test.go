package jwt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/revocation"
)

// The revocation file is parsed in all variants that editors and spreadsheets produce.
func TestRevokedFileFormats(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	one, two := issue(t, k, time.Hour, TokenID("one")), issue(t, k, time.Hour, TokenID("two"))
	for _, text := range []string{
		"one", "one\n", "\ufeffone\r\nthree\r\n", "# stolen in March\n\n  one  \n", "three\none # laptop of Ann\n", "one laptop of Ann\n", "one#\n",
		"jti,holder\r\none,laptop of Ann\r\n", `"one","laptop of Ann"`, "one;three\n", "- three\n- one\n",
		"three\rone\r", `"one"`, utf16Of("three\r\none\r\n"), "\tone\x00", string(one.Data),
	} {
		path := filepath.Join(t.TempDir(), "revoked")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		v := newValidator(t, Keys(k), RevokedFile(path))
		checkRejected(t, v, one.Data, holder, noon, `jti is "one": the token is revoked`)
		if _, err := v.validate(t.Context(), two.Data, holder, noon); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// NewValidator fails without the file. If the file becomes unreadable later, its last version remains in effect.
func TestRevokedFileUnreadable(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	path := filepath.Join(t.TempDir(), "revoked")
	if _, err := NewValidator(Keys(k), RevokedFile(path)); err == nil || !strings.Contains(err.Error(), syscall.ENOENT.Error()) {
		t.Errorf("a missing file: %v", err)
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(`["one"]`)
	if _, err := NewValidator(Keys(k), RevokedFile(path)); err == nil || !strings.Contains(err.Error(), "JSON") {
		t.Errorf("a list in JSON: %v", err)
	}
	const guid = "{0f8fad5b-d9cb-469f-a165-70867728950e}"
	if list, err := revocation.Parse([]byte(guid + "\ntwo\n")); err != nil || !list.IDs[guid] || !list.IDs["two"] {
		t.Errorf("an id in braces: %v, %v", list, err)
	}
	write("one\n")
	v := newValidator(t, Keys(k), RevokedFile(path))
	v.settings.leeway = time.Since(noon).Abs() + 24*time.Hour // The tokens were issued at noon.
	one, two := issue(t, k, time.Hour, TokenID("one")).Data, issue(t, k, time.Hour, TokenID("two")).Data
	now := time.Now()
	step := func(revoked, valid []byte) {
		t.Helper()
		now = now.Add(fileutil.ReloadInterval)
		checkRejected(t, v, revoked, holder, now, "the token is revoked")
		if _, err := v.validate(t.Context(), valid, holder, now); err != nil {
			t.Error(err)
		}
	}
	step(one, two)
	write(strings.Repeat("two\n", fileutil.MaxReloadBytes/4+1))
	step(one, two)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	step(one, two)
	write("two\n")
	step(two, one)
}

// idList is an in-memory revocation list.
type idList struct {
	mu      sync.Mutex
	ids     map[string]bool
	changes int
}

func (l *idList) Has(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ids[id]
}

func (l *idList) Version() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changes
}

func TestRevokedList(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	list := &idList{ids: map[string]bool{"one": true}}
	v := newValidator(t, Keys(k), Revoked(list))
	plain := newValidator(t, Keys(k))
	if v.Signature() != plain.Signature() {
		t.Error("the list is part of the signature")
	}
	one, two := issue(t, k, time.Hour, TokenID("one")), issue(t, k, time.Hour, TokenID("two"))
	checkRejected(t, v, one.Data, holder, noon, "the token is revoked")
	if _, err := v.validate(t.Context(), two.Data, holder, noon); err != nil {
		t.Error(err)
	}
	before := v.Revision()
	if v.Revision() != before {
		t.Error("the revision changes without a change")
	}
	list.mu.Lock()
	list.ids["two"], list.changes = true, 1
	list.mu.Unlock()
	if v.Revision() == before {
		t.Error("the revision does not show a change of the list")
	}
	checkRejected(t, v, two.Data, holder, noon, "the token is revoked")
	if _, err := NewValidator(Keys(k), Revoked[int](nil)); err == nil {
		t.Error("a nil list was accepted")
	}
}

// While a list is rewritten in place, additions apply at once, and removals apply when it has stopped changing.
func TestRevokedFileRewritten(t *testing.T) {
	t.Parallel()
	k, path := newKeyFor(t, "EdDSA"), keyFileWith(t, "revoked", "a\nc\n")
	v, now := newValidator(t, Keys(k), RevokedFile(path)), noon
	expect := func(after time.Duration, revoked string) {
		t.Helper()
		now = now.Add(after)
		for _, id := range []string{"a", "b", "c"} {
			_, err := v.validate(t.Context(), issue(t, k, time.Hour, TokenID(id)).Data, holder, now)
			if (err != nil) != strings.Contains(revoked, id) {
				t.Errorf("token %s: got %v, want that only %q are revoked", id, err, revoked)
			}
		}
	}
	write := func(text string) {
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, now, now)); err != nil {
			t.Fatal(err)
		}
	}
	expect(0, "ac")
	write("<html>502</html>")
	expect(time.Minute, "ac")
	write("<html>\nBad Gateway\n</html>")
	expect(time.Minute, "ac")
	expect(time.Minute, "ac")
	for range 2 { // The validator is idle between two downloads.
		now = now.Add(time.Minute)
		write("")
		expect(2*time.Second, "ac")
	}
	if err := os.Rename(path, path+".old"); err != nil {
		t.Fatal(err)
	}
	expect(time.Second, "ac")
	write("")
	expect(2*time.Second, "ac")
	write("a\nb\n")
	expect(fileutil.ReloadInterval, "abc")
	expect(time.Second/2, "ab")
	write("a\n")
	expect(time.Second, "a")
	if err := os.Rename(keyFileWith(t, "next", "b\n"), path); err != nil {
		t.Fatal(err)
	}
	expect(fileutil.ReloadInterval, "b")
	write("")
	expect(3*time.Second, "")
}
