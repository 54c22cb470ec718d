package inspect

import (
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// screen prints successive pages. On a terminal each page replaces the previous page; otherwise pages are appended.
type screen struct {
	out   io.Writer
	fd    int // the terminal's file descriptor; negative if out is not a terminal
	drawn bool
}

func newScreen(out io.Writer) *screen {
	s := &screen{out: out, fd: -1}
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) && platform.EnableANSI(f) {
		s.fd = int(f.Fd())
	}
	return s
}

// draw prints a page. If more is true and the output is a terminal, the page replaces the previous page.
func (s *screen) draw(text string, more bool) error {
	if more && s.fd >= 0 {
		if _, height, err := term.GetSize(s.fd); err == nil {
			text = truncateLines(text, height-1)
		}
		text = "\x1b[H" + strings.ReplaceAll(text, "\n", "\x1b[K\n") + "\x1b[J" // Overwriting in place avoids flicker.
	} else if s.drawn {
		text = "\n" + text
	}
	s.drawn = true
	_, err := io.WriteString(s.out, text)
	return err
}

// truncateLines shortens text to maxLines lines, the last of which counts the omitted lines.
func truncateLines(text string, maxLines int) string {
	lines := strings.SplitAfter(strings.TrimSuffix(text, "\n"), "\n")
	if maxLines < 2 || len(lines) <= maxLines {
		return text
	}
	return strings.Join(lines[:maxLines-1], "") + "... and " + humanize.Number(len(lines)-maxLines+1) + " more lines\n"
}
