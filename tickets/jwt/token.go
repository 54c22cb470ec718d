package jwt

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/tickets"
)

// Token is a decoded JSON Web Token. The field for a missing claim is zero.
type Token struct {
	Algorithm string    // alg in the header
	KeyID     string    // kid in the header
	ID        string    // jti
	Issuer    string    // iss
	Subject   string    // sub: the peer's id or another name
	Audience  []string  // aud
	IssuedAt  time.Time // iat
	NotBefore time.Time // nbf
	Expires   time.Time // exp; zero if the token never expires

	// Confirms is the [Thumbprint] of the key that cnf names. It is empty if cnf is missing or has only unknown
	// members.
	Confirms string

	// Claims holds all claims as JSON, including the claims above.
	Claims map[string]json.RawMessage
}

// Read decodes a ticket without checking its signature or its claims. Use the result only for display; use a validator
// for authorization.
func Read(t tickets.Ticket) (Token, error) {
	if t.Class != class {
		return Token{}, fmt.Errorf("jwt: the ticket is of class %s, not a JSON Web Token", t.Class.Short())
	}
	s, err := splitToken(t.Data)
	if err != nil {
		return Token{}, fmt.Errorf("jwt: %w", err)
	}
	out, err := s.decodeClaims()
	if err != nil {
		return Token{}, fmt.Errorf("jwt: %w", err)
	}
	return out, nil
}

// ParseTicket converts a token from an identity provider, as stored in a file or an environment variable, into a
// ticket. It accepts UTF-16, and ignores white space, line breaks, quotes, a byte-order mark and a leading "Bearer". It
// does not check the signature or the claims.
func ParseTicket(text []byte) (tickets.Ticket, error) {
	clean := input.Setting(string(text))
	if first, rest, ok := strings.Cut(clean, " "); ok && strings.EqualFold(first, "Bearer") {
		clean = rest
	}
	t := tickets.Ticket{Class: class, Data: []byte(strings.Join(strings.Fields(clean), ""))}
	if _, err := Read(t); err != nil {
		return tickets.Ticket{}, err
	}
	return t, nil
}

// signedToken is a token whose header and signature are decoded, but whose claims are not.
type signedToken struct {
	signingInput string // encoded header and claims, joined by a dot
	signature    []byte
	alg, kid     string
}

// splitToken decodes the header and the signature of a token.
func splitToken(data []byte) (*signedToken, error) {
	if len(data) > maxTokenSize {
		return nil, fmt.Errorf("the token has %s, at most %s are allowed", humanize.Count(len(data), "byte"), humanize.Number(maxTokenSize))
	}
	parts := strings.Split(string(data), ".")
	switch {
	case len(data) == 0:
		return nil, errors.New("the token is empty")
	case data[0] == '{':
		return nil, errors.New("this is JSON, want a token in its compact form: three parts with dots between them")
	case len(parts) == 5:
		return nil, errors.New("the token is encrypted (JWE), want a signed token")
	case len(parts) != 3:
		return nil, fmt.Errorf("the token has %s, want 3 with dots between them", humanize.Count(len(parts), "part"))
	}
	header, err := decodeObject(parts[0], "header")
	if err != nil {
		return nil, err
	}
	s := &signedToken{signingInput: parts[0] + "." + parts[1]}
	if s.signature, err = decodeSegment(parts[2], "signature"); err != nil {
		return nil, err
	}
	if s.alg, err = header.getString("alg"); err != nil {
		return nil, err
	}
	if s.kid, err = header.getString("kid"); err != nil {
		return nil, err
	}
	s.alg = algorithmName(s.alg)
	if _, has := header["crit"]; has {
		return nil, errors.New("the header has critical extensions (crit), which are not supported")
	}
	return s, nil
}

// decodeSegment decodes one segment of a token. It accepts only the canonical encoding, so that each token has a single
// representation.
func decodeSegment(text, what string) ([]byte, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") {
		return nil, fmt.Errorf("the %s of the token is not base64url without padding", what)
	}
	return b, nil
}

// jsonObject is a JSON object with undecoded values.
type jsonObject map[string]json.RawMessage

func decodeObject(text, what string) (jsonObject, error) {
	b, err := decodeSegment(text, what)
	if err != nil {
		return nil, err
	}
	var m jsonObject
	if err := json.Unmarshal(b, &m); err != nil || m == nil {
		return nil, fmt.Errorf("the %s of the token is not a JSON object", what)
	}
	return m, nil
}

func (o jsonObject) getString(name string) (s string, err error) {
	if raw, has := o[name]; has && json.Unmarshal(raw, &s) != nil {
		err = fmt.Errorf("%s is %s, want a string", name, quoteJSON(raw))
	}
	return s, err
}

// maxUnixSeconds is the end of the year 9999. Larger values are mistakes, such as times in milliseconds.
const maxUnixSeconds = 253402300799

// getTime decodes a member that holds Unix seconds, possibly with a fraction.
func (o jsonObject) getTime(name string) (time.Time, error) {
	raw, has := o[name]
	if !has || string(raw) == "null" {
		return time.Time{}, nil
	}
	f, err := strconv.ParseFloat(string(raw), 64)
	if err != nil || f < 0 || f > maxUnixSeconds {
		return time.Time{}, fmt.Errorf("%s is %s, want seconds since 1970", name, quoteJSON(raw))
	}
	whole, part := math.Modf(f)
	return time.Unix(int64(whole), int64(part*1e9)).UTC(), nil
}

// getStrings decodes a member that holds a string or a list of strings.
func (o jsonObject) getStrings(name string) (list []string, err error) {
	raw, has := o[name]
	if !has || string(raw) == "null" {
		return nil, nil
	}
	var one string
	if json.Unmarshal(raw, &one) == nil {
		return []string{one}, nil
	}
	if json.Unmarshal(raw, &list) != nil {
		return nil, fmt.Errorf("%s is %s, want a string or a list of strings", name, quoteJSON(raw))
	}
	return list, nil
}

// decodeClaims decodes the claims of the token.
func (s *signedToken) decodeClaims() (t Token, err error) {
	_, claims, _ := strings.Cut(s.signingInput, ".")
	m, err := decodeObject(claims, "payload")
	if err != nil {
		return Token{}, err
	}
	t = Token{Algorithm: s.alg, KeyID: s.kid, Claims: m}
	var errs [8]error
	t.ID, errs[0] = m.getString("jti")
	t.Issuer, errs[1] = m.getString("iss")
	t.Subject, errs[2] = m.getString("sub")
	t.IssuedAt, errs[3] = m.getTime("iat")
	t.NotBefore, errs[4] = m.getTime("nbf")
	t.Expires, errs[5] = m.getTime("exp")
	t.Audience, errs[6] = m.getStrings("aud")
	t.Confirms, errs[7] = m.confirmation()
	return t, cmp.Or(errs[:]...)
}

// confirmation returns the thumbprint of the key that cnf names in jkt (RFC 9449), or in jwk or kid (RFC 7800). It
// ignores other members (RFC 7800, section 3.1), so the result can be empty.
func (o jsonObject) confirmation() (string, error) {
	raw, has := o["cnf"]
	if !has {
		return "", nil
	}
	var cnf struct {
		Thumbprint string `json:"jkt"`
		ID         string `json:"kid"`
		Key        *jwk   `json:"jwk"`
	}
	if json.Unmarshal(raw, &cnf) != nil {
		return "", fmt.Errorf("cnf is %s, want an object with jkt or jwk", quoteJSON(raw))
	}
	named := cmp.Or(cnf.Thumbprint, cnf.ID)
	if cnf.Key != nil {
		if cnf.Key.Type != "OKP" || cnf.Key.Curve != "Ed25519" || len(cnf.Key.X) != id.Size {
			return "", errors.New("the key in cnf is not Ed25519, so it cannot be a peer's key")
		}
		whole := Thumbprint(id.PeerID(cnf.Key.X))
		if cnf.Thumbprint != "" && cnf.Thumbprint != whole {
			return "", errors.New("cnf has two different keys")
		}
		named = whole
	}
	return named, nil
}

// maxQuoted limits how many bytes of an untrusted value appear in a message.
const maxQuoted = 80

// quote truncates s and quotes it.
func quote(s string) string {
	if len(s) > maxQuoted {
		s = s[:maxQuoted] + "…"
	}
	return strconv.Quote(s)
}

// quoteJSON truncates a JSON value and replaces its non-printable characters, to prevent terminal escape injection.
func quoteJSON(raw json.RawMessage) string {
	text := string(raw)
	if len(text) > maxQuoted {
		text = text[:maxQuoted] + "…"
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}
