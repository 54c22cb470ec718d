package jwt

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/tickets"
)

type claims = map[string]any

// TestClaims tests each check at its boundary, and the error message of each rejection.
//
// defects: 91, 92
func TestClaims(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	at := func(d time.Duration) float64 { return float64(noon.Add(d).UnixMilli()) / 1000 }
	print := Thumbprint(holder)
	for name, c := range map[string]struct {
		claims claims // adds to or overrides sub and exp; a nil value removes a claim
		opts   []Option
		reason string // empty if the token is accepted
		until  time.Duration
	}{
		"minimal":        {until: time.Hour},
		"sub upper case": {claims: claims{"sub": strings.ToUpper(holder.String())}, until: time.Hour},

		"issuer":             {claims{"iss": "a"}, []Option{Issuer("a")}, "", time.Hour},
		"one of two":         {claims{"iss": "b"}, []Option{Issuer("a"), Issuer("b")}, "", time.Hour},
		"another issuer":     {claims{"iss": "c"}, []Option{Issuer("a", "b")}, `iss is "c", want one of "a", "b"`, 0},
		"issuer prefix":      {claims{"iss": "a"}, []Option{Issuer("a,b")}, `iss is "a", want "a,b"`, 0},
		"no issuer":          {nil, []Option{Issuer("a")}, `iss is missing, want "a"`, 0},
		"issuer is a number": {claims{"iss": 7}, nil, `iss is 7, want a string`, 0},

		"audience":           {claims{"aud": "a"}, []Option{Audience("a")}, "", time.Hour},
		"several audiences":  {claims{"aud": []string{"x", "b"}}, []Option{Audience("a", "b")}, "", time.Hour},
		"other audiences":    {claims{"aud": []string{"x", "y"}}, []Option{Audience("a")}, `aud is "x", "y", want "a"`, 0},
		"no audience":        {nil, []Option{Audience("a")}, `aud is missing, want "a"`, 0},
		"empty audience":     {claims{"aud": []string{}}, []Option{Audience("a")}, `aud is missing`, 0},
		"unwanted audience":  {claims{"aud": "a"}, nil, `the validator has no audience`, 0},
		"audience, a number": {claims{"aud": 1}, nil, `aud is 1, want a string or a list of strings`, 0},

		"another peer":          {claims{"sub": thief.String()}, nil, "bound to another peer: sub is " + thief.Short() + ", want " + holder.Short(), 0},
		"no peer":               {claims{"sub": "alice"}, nil, `bound to no peer: sub is "alice"`, 0},
		"no subject":            {claims{"sub": nil}, nil, `bound to no peer: sub is missing`, 0},
		"fixed subject":         {claims{"sub": "alice"}, []Option{Subject("alice")}, "bound to no peer", 0},
		"subject and key":       {claims{"sub": "alice", "cnf": claims{"jkt": print}}, []Option{Subject("alice")}, "", time.Hour},
		"another subject":       {claims{"sub": "bob", "cnf": claims{"jkt": print}}, []Option{Subject("alice")}, `sub is "bob", want "alice"`, 0},
		"key alone":             {claims{"sub": nil, "cnf": claims{"kid": print}}, nil, "", time.Hour},
		"whole key":             {claims{"sub": "x", "cnf": claims{"jwk": claims{"kty": "OKP", "crv": "Ed25519", "x": octets(holder[:])}}}, nil, "", time.Hour},
		"another key":           {claims{"sub": "x", "cnf": claims{"jkt": Thumbprint(thief)}}, nil, "bound to another peer: cnf", 0},
		"another key, same sub": {claims{"cnf": claims{"jkt": Thumbprint(thief)}}, nil, "bound to another peer: cnf", 0},
		"two keys":              {claims{"cnf": claims{"jkt": print, "jwk": claims{"kty": "OKP", "crv": "Ed25519", "x": octets(thief[:])}}}, nil, "cnf has two different keys", 0},
		"key of another kind":   {claims{"cnf": claims{"jwk": claims{"kty": "EC", "crv": "P-256", "x": octets(holder[:])}}}, nil, "not Ed25519", 0},
		"unknown confirmation":  {claims{"cnf": claims{"x5t#S256": print}}, nil, "", time.Hour},
		"only unknown cnf":      {claims{"sub": "x", "cnf": claims{"x5t#S256": print}}, nil, "bound to no peer", 0},
		"cnf is a string":       {claims{"cnf": print}, nil, "want an object with jkt or jwk", 0},

		"expires next moment":     {claims{"exp": at(time.Millisecond)}, nil, "", time.Millisecond},
		"expires now":             {claims{"exp": at(0)}, nil, "exp is 2030-01-01T12:00:00Z, 0s ago: the token has expired", 0},
		"expired":                 {claims{"exp": at(-time.Hour)}, nil, "1h ago: the token has expired", 0},
		"expired within leeway":   {claims{"exp": at(-9 * time.Second)}, []Option{Leeway(10 * time.Second)}, "", time.Second},
		"expired with leeway":     {claims{"exp": at(-10 * time.Second)}, []Option{Leeway(10 * time.Second)}, "has expired", 0},
		"no exp":                  {claims{"exp": nil}, nil, "exp is missing", 0},
		"no exp, allowed":         {claims{"exp": nil}, []Option{AllowNonExpiring()}, "", 0},
		"optional exp has passed": {claims{"exp": at(0)}, []Option{AllowNonExpiring()}, "has expired", 0},
		"exp in milliseconds":     {claims{"exp": noon.Add(time.Hour).UnixMilli()}, nil, "exp is 1893502800000, want seconds since 1970", 0},
		"negative exp":            {claims{"exp": int64(-62135596800)}, nil, "want seconds since 1970", 0},
		"exp is a string":         {claims{"exp": "tomorrow"}, nil, `exp is "tomorrow", want seconds since 1970`, 0},
		"exp overflows":           {claims{"exp": json.Number("1e400")}, nil, "want seconds since 1970", 0},

		"nbf at iat":        {claims{"nbf": at(30 * time.Second), "iat": at(30 * time.Second)}, nil, "", time.Hour},
		"nbf after iat":     {claims{"nbf": at(3 * time.Second), "iat": at(2 * time.Second)}, nil, "not valid yet", 0},
		"nbf now":           {claims{"nbf": at(0)}, nil, "", time.Hour},
		"nbf in 1ms":        {claims{"nbf": at(time.Millisecond)}, nil, "the token is not valid yet", 0},
		"nbf within leeway": {claims{"nbf": at(time.Second)}, []Option{Leeway(time.Second)}, "", time.Hour + time.Second},
		"nbf in an hour":    {claims{"nbf": at(time.Hour)}, []Option{Leeway(time.Minute)}, "nbf is 2030-01-01T13:00:00Z, in 1h", 0},

		"issued a bit ahead":     {claims{"iat": at(30 * time.Second)}, nil, "", time.Hour},
		"issued in the future":   {claims{"iat": at(31 * time.Second)}, nil, "the issuer's clock or the local clock is wrong", 0},
		"ahead within leeway":    {claims{"iat": at(time.Minute)}, []Option{Leeway(time.Minute)}, "", time.Hour + time.Minute},
		"maximum lifetime":       {claims{"iat": at(0)}, []Option{MaxLifetime(time.Hour)}, "", time.Hour},
		"lifetime too long":      {claims{"iat": at(-time.Second)}, []Option{MaxLifetime(time.Hour)}, "want at most 1h", 0},
		"lifetime without iat":   {nil, []Option{MaxLifetime(time.Hour)}, "", time.Hour},
		"too long without iat":   {claims{"exp": at(time.Hour + time.Second)}, []Option{MaxLifetime(time.Hour)}, "exp is 1h after the token was issued", 0},
		"unlimited lifetime":     {claims{"exp": nil}, []Option{MaxLifetime(time.Hour)}, "exp is missing", 0},
		"maximum age":            {claims{"iat": at(-time.Minute)}, []Option{MaxAge(time.Minute)}, "", 1},
		"too old":                {claims{"iat": at(-2 * time.Minute)}, []Option{MaxAge(time.Minute)}, "iat is 2m ago, want at most 1m", 0},
		"becomes too old":        {claims{"iat": at(0)}, []Option{MaxAge(time.Minute)}, "", time.Minute + 1},
		"expires before too old": {claims{"iat": at(0)}, []Option{MaxAge(2 * time.Hour)}, "", time.Hour},
		"age unknown":            {nil, []Option{MaxAge(time.Minute)}, "iat is missing", 0},

		"claim":             {claims{"role": "db"}, []Option{Claim("role", "db")}, "", time.Hour},
		"another claim":     {claims{"role": "web"}, []Option{Claim("role", "db")}, `"role" is "web", want "db"`, 0},
		"no claim":          {nil, []Option{Claim("role", nil)}, `"role" is missing, want null`, 0},
		"one of two claims": {claims{"a": 1}, []Option{Claim("a", 1), Claim("b", 2)}, `"b" is missing`, 0},
		"claim, a number":   {claims{"n": json.Number("1.0")}, []Option{Claim("n", 1)}, "", time.Hour},
		"large numbers":     {claims{"n": json.Number("9007199254740993")}, []Option{Claim("n", int64(9007199254740992))}, `"n" is`, 0},
		"claim, an object": {claims{"o": json.RawMessage(`{"b":[1e0],"a":{}}`)},
			[]Option{Claim("o", claims{"a": struct{}{}, "b": []int{1}})}, "", time.Hour},
		"claim, another type": {claims{"n": "1"}, []Option{Claim("n", 1)}, `"n" is "1", want 1`, 0},
		"long claim":          {claims{"role": strings.Repeat("x", 9999)}, []Option{Claim("role", "db")}, `"xxxxx`, 0},
	} {
		all := claims{"sub": holder.String(), "exp": at(time.Hour)}
		for name, value := range c.claims {
			all[name] = value
			if value == nil {
				delete(all, name)
			}
		}
		v := newValidator(t, append(c.opts, Keys(k))...)
		token := sign(t, k, nil, all)
		e, err := v.validate(t.Context(), token, holder, noon)
		if c.reason != "" {
			if err == nil || !strings.Contains(err.Error(), c.reason) || len(err.Error()) > 400 {
				t.Errorf("%s: %v, %v, want %q", name, e, err, c.reason)
			}
			continue
		}
		if err != nil || c.until == 0 != e.Never() || c.until > 0 && e.At.Sub(noon).Round(time.Microsecond) != c.until.Round(time.Microsecond) {
			t.Errorf("%s: until %v, %v, want %v", name, e, err, c.until)
		}
		if e.Expired(noon) {
			t.Errorf("%s: accepted until %v, which is not later than now", name, e)
		}
	}
}

// Malformed tokens are rejected with an error that describes the problem.
func TestMalformedTokens(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "HS256")
	v := newValidator(t, Keys(k))
	token := string(issue(t, k, time.Hour).Data)
	header, rest, _ := strings.Cut(token, ".")
	for text, reason := range map[string]string{
		"":                                  "empty",
		"a.b":                               "2 parts, want 3",
		"a.b.c.d.e":                         "encrypted",
		`{"payload":"x"}`:                   "JSON",
		"!!." + rest:                        "header of the token is not base64",
		header + "=." + rest:                "header of the token is not base64",
		"\n" + token:                        "header of the token is not base64",
		token + "\n":                        "signature of the token is not base64",
		token + "=":                         "signature of the token is not base64",
		"W10." + rest:                       "header of the token is not a JSON object",
		"bnVsbA." + rest:                    "header of the token is not a JSON object",
		strings.Repeat("x", maxTokenSize+1): "16,385 bytes, at most 16,384 are allowed",
	} {
		checkRejected(t, v, []byte(text), holder, noon, reason)
	}
	for _, payload := range []any{"text", 1, nil, []int{1}} {
		checkRejected(t, v, sign(t, k, nil, payload), holder, noon, "payload of the token is not a JSON object")
	}
	if _, err := Read(tickets.Ticket{Class: id.Of("other"), Data: []byte(token)}); err == nil {
		t.Error("a ticket of another class was read")
	}
}

// The signature is part of group ids. It must not depend on the order of options or on the version of mosaik, and
// settings with different meanings must have different signatures.
func TestSignature(t *testing.T) {
	t.Parallel()
	a, err := PublicKey("EdDSA", holder[:])
	if err != nil {
		t.Fatal(err)
	}
	b, err := PrivateKey("HS256", thief[:])
	if err != nil {
		t.Fatal(err)
	}
	one, two := writeKeys(t, a), writeKeys(t, b)
	seen := make(map[id.ID]int)
	for i, same := range [][][]Option{
		{{Keys(a)}, {Keys(a, a)}, {Keys(a.WithID("x"))}, {Keys(a), Leeway(time.Minute)}},
		{{Keys(b)}},
		{{Keys(a, b)}, {Keys(b), Keys(a)}},
		{{KeyFile(one)}, {KeyFile(two)}},
		{{KeyFile(one), Keys(a)}},
		{{Keys(a), Issuer("a", "b")}, {Keys(a), Issuer("b"), Issuer("a")}},
		{{Keys(a), Issuer("a,b")}},
		{{Keys(a), Audience("a", "b")}, {Audience("b", "a", "b"), Keys(a)}},
		{{Keys(a), Subject("a")}},
		{{Keys(a), Issuer("a")}},
		{{Keys(a), Audience("a")}},
		{{Keys(a), Claim("a", 1)}, {Keys(a), Claim("a", 1.0)}},
		{{Keys(a), Claim("a", "1")}},
		{{Keys(a), Claim("a", 1), Claim("b", 1)}, {Keys(a), Claim("b", 1), Claim("a", 1)}},
		{{Keys(a), MaxAge(time.Hour)}},
		{{Keys(a), MaxLifetime(time.Hour)}},
		{{Keys(a), AllowNonExpiring()}},
		{{Keys(a), BindByAudience()}, {Keys(a), BindByAudience(), BindByAudience()}},
		{{Keys(a), BindByClaim("a")}},
		{{Keys(a), BindByClaim("a"), BindByAudience()}, {Keys(a), BindByAudience(), BindByClaim("a")}},
	} {
		for _, opts := range same {
			s := newValidator(t, opts...).Signature()
			if before, has := seen[s]; has && before != i {
				t.Errorf("settings %d and %d have the same signature", before, i)
			}
			seen[s] = i
		}
		if len(seen) != i+1 {
			t.Fatalf("settings %d have several signatures", i)
		}
	}
	if got, want := newValidator(t, Keys(a, b), Issuer("ops"), Claim("role", "db"), MaxAge(time.Hour)).Signature().String(), "aa35856649b524f686434ed408f81caee7b48f9dcadbe96e72a8bbde53ad9d51"; got != want {
		t.Errorf("the signature is %s, want %s", got, want)
	}
}

// writeKeys writes a JWK set to a temporary file and returns its path.
func writeKeys(t testing.TB, keys ...Key) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys.json")
	replaceKeys(t, path, keys...)
	return path
}

// replaceKeys replaces a key file by renaming a new file over it, as editors and Kubernetes do.
func replaceKeys(t testing.TB, path string, keys ...Key) {
	t.Helper()
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	for _, k := range keys {
		text, err := k.JWK()
		if err != nil {
			t.Fatal(err)
		}
		set.Keys = append(set.Keys, text)
	}
	text, err := json.Marshal(set)
	if err == nil {
		err = os.WriteFile(path+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Keys can be rotated while the validator is in use. An unreadable file does not change the keys, but rejections
// mention it.
func TestKeyFileRotation(t *testing.T) {
	t.Parallel()
	old, next := newKeyFor(t, "ES256"), newKeyFor(t, "EdDSA")
	path := writeKeys(t, old)
	v := newValidator(t, KeyFile(path))
	signature := v.Signature()
	byOld, byNext := issue(t, old, time.Hour).Data, issue(t, next, time.Hour).Data
	now := time.Now()
	step := func(accepted []byte, other []byte, reason string) {
		t.Helper()
		now = now.Add(fileutil.ReloadInterval)
		v.settings.leeway = now.Sub(noon).Abs() + 24*time.Hour // The tokens were issued at noon.
		if _, err := v.validate(t.Context(), accepted, holder, now); err != nil {
			t.Error(err)
		}
		if other != nil {
			checkRejected(t, v, other, holder, now, reason)
		}
	}
	step(byOld, byNext, `alg is "EdDSA", and the keys are for ES256`)
	replaceKeys(t, path, old, next)
	step(byOld, nil, "")
	step(byNext, nil, "")
	replaceKeys(t, path, next)
	step(byNext, byOld, `alg is "ES256", and the keys are for EdDSA`)

	for _, broken := range []string{`{"keys": [`, "text of 32 characters, by mistake"[:32]} {
		if err := os.WriteFile(path, []byte(broken), 0o600); err != nil {
			t.Fatal(err)
		}
		step(byNext, byOld, "new keys could not be read: "+path)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	step(byNext, byOld, syscall.ENOENT.Error())
	replaceKeys(t, path, old)
	step(byOld, byNext, "the keys are for ES256")
	if v.Signature() != signature {
		t.Error("the signature depends on the keys in the file")
	}
}

// A ticket with a custom subject is still bound to its peer.
//
// defects: 92
func TestCustomSubjectIsBound(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	ticket := issue(t, k, time.Hour, Subject("alice"))
	for _, v := range []*validator{newValidator(t, Keys(k)), newValidator(t, Keys(k), Subject("alice"))} {
		if _, err := v.validate(t.Context(), ticket.Data, holder, noon); err != nil {
			t.Error(err)
		}
		checkRejected(t, v, ticket.Data, thief, noon, "bound to another peer")
	}
}

// A custom check is called only for otherwise valid tokens, and its error is the reason for the rejection.
//
// defects: 93
func TestCustomCheck(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	revoked := errors.New("revoked")
	var asked []string
	v := newValidator(t, Keys(k), Check(func(ctx context.Context, token Token) error {
		asked = append(asked, token.ID)
		if token.ID == "2" {
			return revoked
		}
		return ctx.Err()
	}))
	one, two, old := issue(t, k, time.Hour, TokenID("1")), issue(t, k, time.Hour, TokenID("2")), issue(t, k, -1, TokenID("3"))
	if _, err := v.validate(t.Context(), one.Data, holder, noon); err != nil {
		t.Error(err)
	}
	if _, err := v.validate(t.Context(), two.Data, holder, noon); !errors.Is(err, revoked) {
		t.Errorf("a revoked ticket: %v", err)
	}
	checkRejected(t, v, old.Data, holder, noon, "has expired")
	if !slices.Equal(asked, []string{"1", "2"}) {
		t.Errorf("the check was called for %v", asked)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := v.Validate(ctx, issue(t, k, time.Hour, IssuedAt(time.Now())).Data, tickets.Subject{Peer: holder}); !errors.Is(err, context.Canceled) {
		t.Errorf("the context does not reach the check: %v", err)
	}
}

// Invalid options are rejected with an error that names the option.
func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "ES256")
	for reason, opts := range map[string][]Option{
		"no keys":                             nil,
		"Keys: a key is the zero value":       {Keys(Key{})},
		"KeyFile: open":                       {KeyFile(filepath.Join(t.TempDir(), "none"))},
		"KeyFile: the option can be set only": {KeyFile(writeKeys(t, k)), KeyFile(writeKeys(t, k))},
		"contradict each other":               {Keys(k), AllowNonExpiring(), MaxLifetime(1)},
		"MaxAge: 0s, want more than 0":        {Keys(k), MaxAge(0)},
		"Check: the function is nil":          {Keys(k), Check(nil)},
		"Leeway: -1ns":                        {Keys(k), Leeway(-1)},
		"Issuer: a value is missing":          {Keys(k), Issuer()},
		"Audience: a value is missing":        {Keys(k), Audience("")},
		"Subject: a value is missing":         {Keys(k), Subject("")},
		`Claim: "iss": use Issuer`:            {Keys(k), Claim("iss", "x")},
		`Claim: "x": json`:                    {Keys(k), Claim("x", func() {})},
		"TokenID: the option applies to an issuer, not to a validator": {Keys(k), TokenID("x")},
	} {
		if _, err := NewValidator(opts...); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v, want %q", err, reason)
		}
	}
	for reason, opt := range map[string]Option{
		"Issuer: an issuer has one name":                              Issuer("a", "b"),
		"MaxAge: the option applies to a validator, not to an issuer": MaxAge(time.Hour),
	} {
		if _, err := NewIssuer(k, opt); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v, want %q", err, reason)
		}
	}
	s, err := NewIssuer(k, Issuer("a"), Audience("x"), Claim("n", 1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Issue(id.PeerID{}, time.Hour); err == nil {
		t.Error("a ticket for the zero id is issued")
	}
	if _, err := s.Issue(holder, time.Hour, Claim("long", strings.Repeat("x", maxTokenSize))); err == nil {
		t.Error("an oversized ticket was issued")
	}
	ticket, err := s.Issue(holder, 0, Issuer("b"), Audience("y"), Claim("m", 2), TokenID("7"), NotBefore(noon), IssuedAt(noon))
	if err != nil {
		t.Fatal(err)
	}
	got, err := Read(ticket)
	if err != nil || got.Issuer != "b" || len(got.Audience) != 2 || len(got.Claims) != 8 || got.ID != "7" || !got.NotBefore.Equal(noon) ||
		!got.IssuedAt.Equal(noon) || !got.Expires.IsZero() || got.Subject != holder.String() || got.KeyID != k.ID() || got.Algorithm != "ES256" {
		t.Errorf("%+v, %v", got, err)
	}
	if again, err := s.Issue(holder, time.Hour); err != nil {
		t.Error(err)
	} else if got, err := Read(again); err != nil || got.Issuer != "a" || len(got.Audience) != 1 || got.ID == "7" {
		t.Errorf("the options of one ticket affected the next: %+v, %v", got, err)
	}
}

// Error messages contain no control characters from the token.
func TestMessagesArePrintable(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	signer, err := NewIssuer(k, Claim("role", "\u009b2J\u202e\x7f"))
	if err != nil {
		t.Fatal(err)
	}
	ticket, err := signer.Issue(holder, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	_, err = newValidator(t, Keys(k), Claim("role", "db")).Validate(t.Context(), ticket.Data, tickets.Subject{Peer: holder})
	if err == nil || strings.ContainsFunc(err.Error(), func(r rune) bool { return !unicode.IsPrint(r) }) {
		t.Errorf("the reason is %q", err)
	}
}

// An unusable signing key in a set is skipped, and mentioned when a token is rejected. Encryption keys are not
// mentioned.
func TestUnusableKeyInSet(t *testing.T) {
	t.Parallel()
	one, two := newKeyFor(t, "EdDSA").WithID("one"), newKeyFor(t, "EdDSA").WithID("two")
	a, _ := one.JWK()
	b, _ := two.JWK()
	for with, reason := range map[string]string{
		`"kty":"okp"`:             `no key for EdDSA has this id; the key "two" of the key file cannot be used: JWK: the type (kty) is "okp", want EC, OKP, RSA or oct`,
		`"use":"enc","kty":"OKP"`: "no key for EdDSA has this id",
	} {
		path := filepath.Join(t.TempDir(), "keys.json")
		set := `{"keys": [` + string(a) + "," + strings.Replace(string(b), `"kty":"OKP"`, with, 1) + `]}`
		if err := os.WriteFile(path, []byte(set), 0o600); err != nil {
			t.Fatal(err)
		}
		v := newValidator(t, KeyFile(path))
		if _, err := v.validate(t.Context(), issue(t, one, time.Hour).Data, holder, noon); err != nil {
			t.Error(err)
		}
		if _, err := v.validate(t.Context(), issue(t, two, time.Hour).Data, holder, noon); err == nil || !strings.HasSuffix(err.Error(), reason) {
			t.Errorf("got %v, want %s", err, reason)
		}
	}
}
