package web

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
	"github.com/mosaik-go/mosaik/internal/node"
)

// TokenFile is like [Token], but reads the token from a regular file. The file may have several tokens, one per line, so
// that clients can move to a new token while the old token is still valid. Lines that start with "#" are comments.
// Headings, such as "production-tokens:", and rows of dashes are not tokens. Any other line is a token as a whole. The node
// logs the number of tokens, and warns about forms such as NAME=TOKEN.
//
// Changes apply within a second, and end the requests whose token was removed. If the file becomes empty or unreadable, or
// gets a line that is too short, has spaces or starts like HTML or JSON, the previous tokens remain valid and the node's log
// and status have a warning. The same applies if the file ends in the middle of a previous token.
func TokenFile(path string) Option {
	return func(o *options) error {
		file := &tokenFile{source: fileutil.Reloader[[]string]{
			Path: path, Parse: fileutil.ParseSingle(new(tokenFileParser).parse), Merge: mergeTokens, Quiet: true,
		}}
		file.state.Store(new(tokenFileState))
		if err := file.reload(); err != nil {
			return fmt.Errorf("web: TokenFile: %w", err)
		}
		o.static = staticTokens{file: file}
		return nil
	}
}

// tokenFile holds the tokens of a file. Requests read only state, so a stalled file system does not block them.
type tokenFile struct {
	source fileutil.Reloader[[]string]
	state  atomic.Pointer[tokenFileState]
}

// tokenFileState is the immutable result of a reload.
type tokenFileState struct {
	tokens  []*staticToken
	lines   []string // the text of each token
	warning string   // why the file is unusable; empty if it is usable
}

// reload publishes the current tokens, and ends the lifetime of removed tokens. It must not be called concurrently.
func (f *tokenFile) reload() error {
	previous, next := f.state.Load(), new(tokenFileState)
	lines, err := f.source.Load(time.Now())
	if err != nil {
		next.warning = fmt.Sprintf("cannot use the token file, so the previous tokens remain valid: %v", err)
	}
	next.lines = lines
	for _, line := range lines {
		t := findStaticToken(previous.tokens, line)
		if t == nil {
			t = newStaticToken(line)
			t.lifetime, t.remove = context.WithCancel(context.Background())
		}
		next.tokens = append(next.tokens, t)
	}
	f.state.Store(next)
	for _, t := range previous.tokens {
		if !slices.Contains(next.tokens, t) {
			t.remove()
		}
	}
	return err
}

// watchTokenFile reloads the token file and logs each change and each new problem, until the server closes.
func (s *server) watchTokenFile() {
	tick := time.NewTicker(tokenCheckInterval)
	defer tick.Stop()
	read := s.logTokenFile(nil)
	for static := s.options.static; chans.Wait(s.baseCtx, tick.C); {
		logged := static.warning()
		err := static.file.reload()
		read = s.logTokenFile(read)
		switch log := node.Of(s.net).Logger; {
		case static.warning() == logged:
		case err != nil:
			log.Warn("the token file needs attention", "reason", static.warning())
		default:
			log.Info("the token file is usable again")
		}
	}
}

// logTokenFile returns the current tokens, and logs their number and their mistakes if they differ from previous.
func (s *server) logTokenFile(previous []string) []string {
	file, log := s.options.static.file, node.Of(s.net).Logger
	lines := file.state.Load().lines
	if !slices.Equal(lines, previous) {
		log.Info("read the token file", "path", file.source.Path, "tokens", len(lines))
		tokentext.Warn(log, "the token file", lines...)
	}
	return lines
}

func mergeTokens(previous, next []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(previous, next))))
}

// tokenFileParser parses the successive versions of one token file.
type tokenFileParser struct{ previous []string }

func (p *tokenFileParser) parse(text []byte) ([]string, error) {
	parse := tokentext.Tokens
	if p.previous == nil {
		parse = tokentext.InitialTokens
	}
	tokens, err := parse(string(text), MinTokenLength)
	if err != nil {
		return nil, err
	}
	last := tokens[len(tokens)-1]
	if strings.HasSuffix(string(text), last) && !slices.Contains(p.previous, last) &&
		slices.ContainsFunc(p.previous, func(t string) bool { return strings.HasPrefix(t, last) }) {
		return nil, errors.New("its last token is truncated")
	}
	for _, token := range p.previous { // A token of the first version may be wrapped or look like a comment.
		if !slices.Contains(tokens, token) && strings.Contains(cleanLines(string(text)), cleanLines(token)) {
			tokens = append(tokens, token)
		}
	}
	p.previous = tokens
	return tokens, nil
}

// cleanLines returns the lines of text without padding, with a line break before and after each.
func cleanLines(text string) string {
	lines := strings.Split(input.Text(text), "\n")
	for i, line := range lines {
		lines[i] = input.Setting(line)
	}
	return "\n" + strings.Join(lines, "\n") + "\n"
}
