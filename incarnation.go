package mosaik

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// incarnationFile is the path of a file next to the key file that stores the node's last incarnation as a decimal
// number. It makes the next incarnation higher regardless of the clock. Losing the file is harmless, because peers also
// remember the incarnation.
type incarnationFile string

func (f incarnationFile) Load() (transport.Incarnation, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%s: %w", string(f), transport.ErrInvalidIncarnation)
	}
	return transport.Incarnation(n), nil
}

func (f incarnationFile) Save(i transport.Incarnation) error {
	file := fileutil.AtomicFile{Path: string(f), TempPattern: ".incarnation-*"}
	return file.WriteBytes(fmt.Appendln(nil, int64(i)))
}
