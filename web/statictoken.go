package web

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
)

// staticToken is a token that grants full access. It is immutable.
type staticToken struct {
	text string
	hash [sha256.Size]byte // for comparisons in constant time
	// The login cookie derives from the hash and does not reveal the token. Its name depends on the token because browsers
	// share cookies between all ports of a host.
	cookieName, cookieValue string

	lifetime context.Context // canceled when the token is removed from its file; nil without a file
	remove   context.CancelFunc
}

func newStaticToken(text string) *staticToken {
	hash := sha256.Sum256([]byte(text))
	sum := sha256.Sum256(append([]byte("mosaik web cookie "), hash[:]...))
	return &staticToken{text: text, hash: hash, cookieName: "mosaik-web-" + hex.EncodeToString(sum[:4]), cookieValue: hex.EncodeToString(sum[4:])}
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
	file  *tokenFile
}

func (s staticTokens) configured() bool { return s.fixed != nil || s.file != nil }

// current returns the valid tokens.
func (s staticTokens) current() []*staticToken {
	if s.file == nil {
		return s.fixed
	}
	return s.file.state.Load().tokens
}

// warning describes why the file is unusable or has no token, or returns "".
func (s staticTokens) warning() string {
	if s.file == nil {
		return ""
	}
	return s.file.state.Load().warning
}
