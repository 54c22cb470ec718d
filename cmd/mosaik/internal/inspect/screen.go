package inspect

import (
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/platform"
)

// screen shows one text after the other: in the same place of a terminal, below each other elsewhere.
type screen struct {
	out   io.Writer
	fd    int // of the terminal; negative: it is none
	drawn bool
}

func newScreen(out io.Writer) *screen {
	s := &screen{out: out, fd: -1}
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) && platform.EnableANSI(f) {
		s.fd = int(f.Fd())
	}
	return s
}

// draw shows a text, which replaces the one before if more are to come and there is a terminal.
func (s *screen) draw(text string, more bool) error {
	if more && s.fd >= 0 {
		if _, height, err := term.GetSize(s.fd); err == nil {
			text = top(text, height-1)
		}
		text = "\x1b[H" + strings.ReplaceAll(text, "\n", "\x1b[K\n") + "\x1b[J" // without a blank screen in between
	} else if s.drawn {
		text = "\n" + text
	}
	s.drawn = true
	_, err := io.WriteString(s.out, text)
	return err
}

// top returns the first lines of a text, and how many there are more.
func top(text string, most int) string {
	lines := strings.SplitAfter(strings.TrimSuffix(text, "\n"), "\n")
	if most < 2 || len(lines) <= most {
		return text
	}
	return strings.Join(lines[:most-1], "") + "... and " + humanize.Number(len(lines)-most+1) + " more lines\n"
}
