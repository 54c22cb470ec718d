package web

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/chans"
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
)

// TokenFile is like [Token], but reads the token from a regular file. The file may have several tokens, one per line, so
// that clients can move to a new token while the old token is still valid. Lines that start with "# " are comments.
//
// Changes apply within a second, and end the requests whose token was removed. If the file becomes empty or unreadable, or
// gets a line that is too short, has spaces or starts like HTML or JSON, the previous tokens remain valid and the node's log
// and status have a warning.
func TokenFile(path string) Option {
	return func(o *options) error {
		file := &fileutil.Reloader[[]*staticToken]{Path: path, Parse: fileutil.ParseSingle(new(tokenFileParser).parse), Quiet: true}
		if _, err := file.Load(time.Now()); err != nil {
			return fmt.Errorf("web: TokenFile: %w", err)
		}
		o.static = staticTokens{file: file}
		return nil
	}
}

// staticToken is a token that grants full access. It is immutable.
type staticToken struct {
	hash [sha256.Size]byte
	// The login cookie derives from the hash and does not reveal the token. Its name depends on the token because browsers
	// share cookies between all ports of a host.
	cookieName, cookieValue string

	lifetime context.Context // canceled when the token is removed from its file; nil without a file
	remove   context.CancelFunc
}

func newStaticToken(text string) *staticToken {
	hash := sha256.Sum256([]byte(text))
	sum := sha256.Sum256(append([]byte("mosaik web cookie "), hash[:]...))
	return &staticToken{hash: hash, cookieName: "mosaik-web-" + hex.EncodeToString(sum[:4]), cookieValue: hex.EncodeToString(sum[4:])}
}

// bind returns a request that is canceled when the token is removed. The caller must call release.
func (t *staticToken) bind(r *http.Request) (_ *http.Request, release func()) {
	if t.lifetime == nil {
		return r, func() {}
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	stop := context.AfterFunc(t.lifetime, func() { cancel(errTokenEnded) })
	return r.WithContext(ctx), func() {
		stop()
		cancel(nil)
	}
}

// findStaticToken returns the token with the given text, or nil.
func findStaticToken(tokens []*staticToken, text string) *staticToken {
	if len(tokens) == 0 {
		return nil
	}
	hash := sha256.Sum256([]byte(text))
	for _, t := range tokens {
		if subtle.ConstantTimeCompare(hash[:], t.hash[:]) == 1 {
			return t
		}
	}
	return nil
}

// staticTokens holds the result of [Token] or [TokenFile]. The zero value has no tokens. It is safe for concurrent use.
type staticTokens struct {
	fixed []*staticToken
	file  *fileutil.Reloader[[]*staticToken]
}

func (s staticTokens) configured() bool { return s.fixed != nil || s.file != nil }

// current returns the valid tokens.
func (s staticTokens) current() []*staticToken {
	if s.file == nil {
		return s.fixed
	}
	tokens, _ := s.file.Load(time.Now()) // warning reports the error.
	return tokens
}

// warning describes why the file is unusable, or returns "".
func (s staticTokens) warning() string {
	if s.file == nil {
		return ""
	}
	if _, err := s.file.Load(time.Now()); err != nil {
		return fmt.Sprintf("cannot use the token file, so the previous tokens remain valid: %v", err)
	}
	return ""
}

// watchTokenFile reloads the token file and logs each new problem, until the server closes.
func (s *server) watchTokenFile() {
	tick := time.NewTicker(tokenCheckInterval)
	defer tick.Stop()
	for logged := ""; chans.Wait(s.baseCtx, tick.C); {
		warning := s.options.static.warning()
		if warning != "" && warning != logged {
			node.Of(s.net).Logger.Warn("the token file needs attention", "reason", warning)
		}
		logged = warning
	}
}

// tokenFileParser parses the successive versions of one token file.
type tokenFileParser struct{ tokens []*staticToken }

// parse returns the tokens of a new version, and ends the lifetime of the tokens that it lacks.
func (p *tokenFileParser) parse(text []byte) ([]*staticToken, error) {
	lines, err := input.Tokens(string(text), MinTokenLength)
	if whole := input.Setting(string(text)); err != nil && p.tokens == nil && len(whole) >= MinTokenLength {
		lines, err = []string{whole}, nil // The first version may be anything that Token accepts, such as a passphrase.
	}
	if err != nil {
		return nil, err
	}
	var tokens []*staticToken
	for _, line := range lines {
		t := findStaticToken(p.tokens, line)
		if t == nil {
			t = newStaticToken(line)
			t.lifetime, t.remove = context.WithCancel(context.Background())
		}
		tokens = append(tokens, t)
	}
	for _, t := range p.tokens {
		if !slices.Contains(tokens, t) {
			t.remove()
		}
	}
	p.tokens = tokens
	return tokens, nil
}
