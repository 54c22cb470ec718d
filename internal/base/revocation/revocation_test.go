package revocation

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/filecalls"
)

var node = id.PeerID(id.Of("node"))

// A node id is recognized in the forms in which commands print it and users save it.
func TestNodeIDs(t *testing.T) {
	t.Parallel()
	full := node.String()
	for text, want := range map[string]string{
		full: full, strings.ToUpper(full): full, `"` + full + `",stolen`: full, full + "@/ip4/10.0.0.1/tcp/4001,/ip4/10.0.0.1/udp/4001": full,
		"- " + full + ": stolen": full, "`" + full + "`": full, "(" + node.Short() + ")": node.Short(),
		"token " + full: "", "# " + full: "", full[:63]: "", full[:12]: "",
	} {
		list, err := Parse([]byte(text))
		ids := list.IDs
		if err != nil || ids[full] != (want == full) || ids[node.Short()] != (want == node.Short()) {
			t.Errorf("%q: got %v, %v, want %q", text, ids, err, want)
		}
	}
}

// A bad line is reported by its number, disables no other line, and keeps the entries of the previous version.
func TestBadLine(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"[revoked]", `{"ids": ["x"]}`, "<p>", "\x1b[01;31mx", "x\x00y\x00z", "M\xe4rz", "\xff\xfe\x81x"} {
		var parser Parser
		if _, err := parser.Parse([]byte("old")); err != nil {
			t.Fatal(err)
		}
		if list, err := parser.Parse([]byte(bad)); err == nil {
			t.Errorf("%q alone counts as the list %v", bad, list)
		}
		for text, line := range map[string]string{bad + "\none\ntwo": "line 1 ", "\r\none\r\n" + bad + "\r\ntwo": "line 3 "} {
			list, err := parser.Parse([]byte("\ufeff" + text))
			if err != nil || !list.IDs["one"] || !list.IDs["two"] || !list.IDs["old"] || list.BadLine == nil || !strings.HasPrefix(list.BadLine.Error(), line) {
				t.Errorf("%q: got %v, %v", text, list, err)
			}
		}
		if list, err := parser.Parse([]byte("one two\n---\n")); err != nil || len(list.IDs) != 1 || list.BadLine != nil {
			t.Errorf("after %q was removed: got %v, %v", bad, list, err)
		}
	}
}

// A power loss does not undo a revocation.
func TestAddIsDurable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "revoked")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := filecalls.New(t).Durably(filepath.Dir(path), func() error {
		_, err := Add(path, node.Short())
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// Add preserves the entries and the line endings of a file, and does not change UTF-16.
func TestAdd(t *testing.T) {
	t.Parallel()
	short := node.Short()
	little := func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	big := func(s string) string { return "\xfe\xff\x00" + strings.Join(strings.Split(s, ""), "\x00") }
	path := filepath.Join(t.TempDir(), "revoked")
	if _, err := Add(path, short); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	for before, after := range map[string]string{
		"":                         short + "\n",
		"one # no line end":        "one # no line end\n" + short + "\n",
		"\ufeffone\r\n":            "\ufeffone\r\n" + short + "\r\n",
		little("one\r\n"):          "",
		big("one"):                 "",
		strings.ToUpper(short):     strings.ToUpper(short),
		`["one"]`:                  "",
		strings.Repeat("#", 1<<20): "",
	} {
		if err := os.WriteFile(path, []byte(before), 0o600); err != nil {
			t.Fatal(err)
		}
		added, err := Add(path, short)
		if (err != nil) != (after == "") {
			t.Errorf("%.40q: %v", before, err)
		}
		if after == "" {
			after = before
		}
		if got, _ := os.ReadFile(path); string(got) != after || added != (after != before) {
			t.Errorf("%.40q became %.80q, added: %v", before, got, added)
		}
	}
}

// A restart must not readmit revoked tokens because some lines of an error page or of a JSON document look like ids.
func TestDocumentsAreNoLists(t *testing.T) {
	for _, text := range []string{"<html>\nService Unavailable\n</html>", "{\n\"revoked\": [\"ID\"],\n\"version\":\n2\n}", "{'revoked': ['ID']}"} {
		if list, err := Parse([]byte(text)); err == nil {
			t.Errorf("%q revokes %v", text, list.IDs)
		}
	}
}
