package storecmd

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// TestSelectGroups checks that groups can be selected by name, label or id, and that ambiguous arguments are rejected.
func TestSelectGroups(t *testing.T) {
	t.Parallel()
	stored := func(i byte, name string, known id.ID) groups.StoredGroup {
		return groups.StoredGroup{Group: id.ID{i}, Name: name, Known: known}
	}
	all := []groups.StoredGroup{
		stored(0xab, "map prices", id.ID{0xab}), stored(0xac, "queue prices", id.ID{0xac}), stored(0xad, "ledger", id.ID{0x17}), stored(0xae, "", id.ID{}),
		stored(0xaf, "order book", id.ID{0xaf}), stored(0xb0, "map users", id.ID{0xb0}),
	}
	for name, want := range map[string]string{
		"ledger": "ad", "ledger (1700000000)": "ad", "17": "ad", "ad": "ad", id.ID{0x17}.String(): "ad", "ae": "ae",
		"map prices": "ab", "queue prices": "ac", "users": "b0",
		"prices": `"prices" is ambiguous: it matches map prices (ab00000000) and queue prices (ac00000000)`, "a": `"a" is ambiguous: it matches map prices`,
		"book": "has no group", "": "has no group", "map ": "has no group",
	} {
		got, err := selectGroups("store", all, []string{name})
		if err != nil {
			if len(want) == 2 || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %s", name, err, want)
			}
		} else if len(got) != 1 || got[0].Group.String()[:2] != want {
			t.Errorf("%q: got %+v, want %s", name, got, want)
		}
	}
}

// A backup does not replace a file that was created while the backup was being written.
func TestBackupFileIsNeverReplaced(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "backup")
	err := CreateFileAtomic(path, func(io.Writer) error { return os.WriteFile(path, []byte("another backup"), 0o600) })
	if content, _ := os.ReadFile(path); !errors.Is(err, os.ErrExist) || string(content) != "another backup" {
		t.Errorf("the file holds %q after %v", content, err)
	}
}
