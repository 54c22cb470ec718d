package input_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// ReadFile never returns partial content, and its errors contain the path.
func TestReadFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	if _, err := input.ReadFile(path, 5); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	if err := os.WriteFile(path, []byte("12345"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := input.ReadFile(path, 5); err != nil || string(text) != "12345" {
		t.Errorf("got %q, %v", text, err)
	}
	text, err := input.ReadFile(path, 4)
	if _, ok := errors.AsType[*fs.PathError](err); !ok || text != nil || !strings.Contains(err.Error(), path+": it has more than 4 bytes") {
		t.Errorf("with a byte too many: %q, %v", text, err)
	}
}
