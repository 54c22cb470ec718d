package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
	"github.com/mosaik-go/mosaik/internal/node"
)

// TokenFile is like [Token], but reads the token from a regular file. The file may have several tokens, one per line, so
// that clients can move to a new token while the old token is still valid. Each of them must then be a UUID, a JWT, or at
// least 32 hexadecimal or Base64 characters; docs/reference/security.md has the grammar. The file may also have blank lines,
// and comment lines that start with "#". Any other line is an error, and so is a file without a token.
//
// Changes apply within a second, and end the requests whose token was removed. A version with only comments removes all tokens,
// and clients still need a token. If the file becomes empty, unreadable or invalid, or ends in the middle of a previous token,
// the previous tokens remain valid. In all these cases, the node's log and status have a warning.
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
	warning string   // why the file is unusable or has no token; otherwise empty
}

// reload publishes the current tokens, and ends the lifetime of removed tokens. It returns an error if the file is unusable or
// has no token. It must not be called concurrently.
func (f *tokenFile) reload() error {
	previous, next := f.state.Load(), new(tokenFileState)
	lines, err := f.source.Load(time.Now())
	switch {
	case len(lines) == 0:
		err = cmp.Or(err, fmt.Errorf("%s: %w", f.source.Path, tokentext.ErrOnlyComments))
		next.warning = fmt.Sprintf("no static token is valid, and the server cannot restart with this token file: %v", err)
	case err != nil:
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

// logTokenFile returns the current tokens, and logs their number if they differ from previous.
func (s *server) logTokenFile(previous []string) []string {
	file, log := s.options.static.file, node.Of(s.net).Logger
	lines := file.state.Load().lines
	if !slices.Equal(lines, previous) {
		log.Info("read the token file", "path", file.source.Path, "tokens", len(lines))
	}
	return lines
}

func mergeTokens(previous, next []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(previous, next))))
}

// tokenFileParser parses the successive versions of one token file.
type tokenFileParser struct{ previous []string }

// parse returns no tokens for a version with only comments. It rejects a version that ends in the middle of a previous token,
// because a partly written file would otherwise make a prefix of that token valid.
func (p *tokenFileParser) parse(text []byte) ([]string, error) {
	tokens, err := tokentext.Tokens(text, MinTokenLength)
	if errors.Is(err, tokentext.ErrOnlyComments) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	last := tokens[len(tokens)-1]
	isPrefix := slices.ContainsFunc(p.previous, func(t string) bool { return strings.HasPrefix(t, last) }) && !slices.Contains(p.previous, last)
	if isPrefix && strings.HasSuffix(string(text), last) {
		return nil, errors.New("its last token is truncated")
	}
	p.previous = tokens
	return tokens, nil
}
