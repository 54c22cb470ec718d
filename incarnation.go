package mosaik

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// incarnationFile keeps the last incarnation of a node beside its key file, so that the next one is higher whatever the
// clock shows. It holds a decimal number. Losing it does no harm: peers remember the incarnation, too.
type incarnationFile string

func (f incarnationFile) Load() (transport.Incarnation, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(input.Setting(string(text)), 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%s does not hold an incarnation", string(f))
	}
	return transport.Incarnation(n), nil
}

func (f incarnationFile) Save(i transport.Incarnation) error {
	file := fileutil.AtomicFile{Path: string(f), TempPattern: ".incarnation-*"}
	return file.WriteBytes(fmt.Appendln(nil, int64(i)))
}
