package jwt

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/id"
)

// utf16Of encodes a string as PowerShell saves it.
func utf16Of(s string) string {
	b := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(s)) {
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

// savedVariants returns the variants of text that editors and shells produce, by name.
func savedVariants(text string) map[string]string {
	lines := strings.TrimSpace(text) + "\n"
	return map[string]string{
		"unchanged":        text,
		"no line end":      strings.TrimSpace(text),
		"CRLF":             strings.ReplaceAll(lines, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(lines, "\n", "\r"),
		"byte-order mark":  "\ufeff" + lines,
		"UTF-16":           utf16Of(strings.ReplaceAll(lines, "\n", "\r\n")),
		"blank lines":      "\n\n" + lines + "\n\n",
		"quotes":           `"` + strings.TrimSpace(text) + `"`,
		"indented":         "    " + strings.ReplaceAll(lines, "\n", "\n    "),
		"zero-width space": "\u200b" + lines,
	}
}

// sameKey reports whether two keys have the same JWK encoding.
func sameKey(t *testing.T, a, b Key) bool {
	t.Helper()
	x, err := a.JWK()
	if err != nil {
		t.Fatal(err)
	}
	y, err := b.JWK()
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Equal(x, y)
}

// Keys in all OpenSSL formats are parsed, in all variants that editors produce.
func TestParsePEM(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/openssl/*.pem")
	if err != nil || len(files) != 22 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	first := make(map[string]Key) // by key name and by whether it is private
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		forms := savedVariants(string(text))
		forms["joined"] = strings.ReplaceAll(string(text), "\n", `\n`)
		forms["text around"] = "the key of staging:\n\n" + string(text) + "\nbest regards\n"
		for how, form := range forms {
			k, err := ParseKey([]byte(form))
			if err != nil {
				t.Errorf("%s, %s: %v", file, how, err)
				continue
			}
			name, _, _ := strings.Cut(filepath.Base(file), ".")
			if k.IsPrivate() != !strings.Contains(file, ".pub") {
				t.Errorf("%s is read as %v", file, k)
			}
			if k.IsPrivate() {
				name += " private"
			}
			if before, has := first[name]; has && !sameKey(t, k, before) {
				t.Errorf("%s, %s: differs from the other formats", file, how)
			}
			first[name] = k
		}
	}
	for name, alg := range map[string]string{"ec-prime256v1": "ES256", "ec-secp384r1": "ES384", "ec-secp521r1": "ES512", "ec-secp256k1": "ES256K", "ed": "EdDSA", "rsa": "RS256"} {
		private, public := first[name+" private"], first[name]
		if private.Algorithm() != alg || public.Algorithm() != alg {
			t.Errorf("%s is read as %v and %v", name, private, public)
		}
		half, err := private.Public()
		if err != nil || !sameKey(t, half, public) {
			t.Errorf("%s: the private and public keys do not match: %v", name, err)
		}
	}
}

func lastBlock(text []byte) (last *pem.Block) {
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			return last
		}
		last, text = block, rest
	}
}

// PublicKey decodes compressed and uncompressed points.
func TestPoints(t *testing.T) {
	t.Parallel()
	for alg := range curves {
		k := newKeyFor(t, alg).WithID("")
		j := jwkOf(k.k.public)
		long := slices.Concat([]byte{4}, j.X, j.Y)
		short := append([]byte{2 + j.Y[len(j.Y)-1]&1}, j.X...)
		want, err := k.Public()
		if err != nil {
			t.Fatal(err)
		}
		for _, point := range [][]byte{long, short} {
			if got, err := PublicKey(alg, point); err != nil || !sameKey(t, got, want) {
				t.Errorf("%s, %d bytes: %v, %v", alg, len(point), got, err)
			}
		}
	}
}

// All keys survive a round trip through JWK, including variants that browsers and editors produce.
func TestParseJWK(t *testing.T) {
	t.Parallel()
	for _, alg := range algorithms {
		k := newKeyFor(t, alg)
		keys := []Key{k}
		if public, err := k.Public(); err == nil {
			keys = append(keys, public)
		}
		for _, k := range keys {
			text, err := k.JWK()
			if err != nil {
				t.Fatal(err)
			}
			forms := savedVariants(string(text))
			delete(forms, "quotes")
			forms["set"] = `{"keys": [` + string(text) + `]}`
			forms["Markdown fences"] = "```json\n" + string(text) + "\n```\n"
			forms["comment"] = "// the key of staging\n" + string(text)
			for how, form := range forms {
				if got, err := ParseKey([]byte(form)); err != nil || !sameKey(t, got, k) || got.IsPrivate() != k.IsPrivate() {
					t.Errorf("%v, %s: %v, %v", k, how, got, err)
				}
			}
		}
	}
	// Unusable keys in a set are skipped.
	one, two := newKeyFor(t, "ES256"), newKeyFor(t, "EdDSA")
	a, _ := one.JWK()
	b, _ := two.JWK()
	set := `{"keys": [{"kty":"EC","crv":"P-256K"}, ` + string(a) + `, {"kty":"RSA","alg":"RSA-OAEP","n":"AQAB","e":"AQAB"},
		{"kty":"oct","k":"c2hvcnQ"}, ` + strings.Replace(string(a), `{`, `{"use":"enc",`, 1) + `, 7, {}, ` + string(b) + `]}`
	all, err := parseKeys([]byte(set))
	if err != nil || len(all.keys) != 2 || !sameKey(t, all.keys[0], one) || !sameKey(t, all.keys[1], two) {
		t.Errorf("%v, %v", all, err)
	}
	if _, err := ParseKey([]byte(set)); err == nil || !strings.Contains(err.Error(), "2 keys, want one") {
		t.Errorf("one of two: %v", err)
	}
}

// Invalid keys are rejected with an error that states the cause and does not leak the key.
func TestParseKeyErrors(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		text, err := os.ReadFile("testdata/openssl/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	ed := read("ed.pem")
	swapped := newKeyFor(t, "ES256")
	one, _ := swapped.JWK()
	other, _ := newKeyFor(t, "ES256").JWK()
	_, d, _ := strings.Cut(string(one), `"d":`)
	before, _, _ := strings.Cut(string(other), `"d":`)
	for text, reason := range map[string]string{
		"":                                      "it is empty",
		" \r\n":                                 "it is empty",
		"secret":                                "neither PEM nor JWK",
		`{"kty":""}`:                            "the type (kty) is missing",
		"[]":                                    "neither PEM nor JWK",
		`{"kty":`:                               "the JSON is not a JWK",
		`{"keys":[]}`:                           "the set has no keys",
		`{"kty":"oct","k":"c2hvcnQ"}`:           "the secret has 5 bytes, want at least 32",
		`{"kty":"oct","k":"!"}`:                 "not base64",
		`{"kty":"OKP","crv":"X25519","x":"AA"}`: `no algorithm uses the curve "X25519"`,
		`{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}`:         "JWK",
		`{"kty":"RSA","n":"AQAB","e":"AQAB"}`:                  "17 bits, want at least 2048",
		before + `"d":` + d:                                    "belongs to another public key",
		strings.Replace(string(one), "ES256", "HS256", 1):      "a key for ES256 cannot be used for HS256",
		strings.Replace(ed, "PRIVATE KEY", "CERTIFICATE", 2):   "openssl x509 -pubkey",
		strings.Replace(ed, "PRIVATE", "ENCRYPTED PRIVATE", 2): "the key is encrypted",
		strings.Replace(ed, "PRIVATE", "OPENSSH PRIVATE", 2):   "an OpenSSH key",
		"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ a@b":           "an OpenSSH key",
		ed[:90]: "malformed or incomplete",
		"-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----": "no key of a supported type",
		ed + read("ed.pub.pem"):             "2 keys, want one",
		"\x04" + strings.Repeat("\x01", 64): "neither PEM nor JWK",
	} {
		k, err := ParseKey([]byte(text))
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%.40q: %v, %v, want %q", text, k, err, reason)
		}
		if lines := strings.Split(text, "\n"); err != nil && len(lines) > 1 && len(lines[1]) > 20 && strings.Contains(err.Error(), lines[1]) {
			t.Errorf("the error shows the key: %v", err)
		}
	}
	for _, c := range []struct {
		alg    string
		bytes  int
		public bool
		reason string
	}{
		{"HS256", 31, false, "the secret has 31 bytes, want at least 32"}, {"HS512", 63, false, "63 bytes, want at least 64 for HS512"},
		{"HS256", 32, true, "shared secret"}, {"EdDSA", 31, false, "31 bytes, want 32 or 64"}, {"EdDSA", 64, false, "second half"},
		{"EdDSA", 33, true, "33 bytes, want 32"}, {"ES256", 31, false, "ES256"}, {"ES256", 0, true, "ES256"}, {"ES256K", 31, false, "ES256K"},
		{"ES256K", 33, true, "ES256K"}, {"RS256", 256, false, "PEM or JWK"}, {"RS256", 256, true, "PEM or JWK"}, {"none", 32, false, `"none"`}, {"", 32, true, `""`},
	} {
		read := PrivateKey
		if c.public {
			read = PublicKey
		}
		if k, err := read(c.alg, bytes.Repeat([]byte{1}, c.bytes)); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%+v: %v, %v", c, k, err)
		}
	}
	for _, alg := range []string{"none", "", "es256", "RS1"} {
		if k, err := GenerateKey(alg); err == nil {
			t.Errorf("%q gives %v", alg, k)
		}
	}
	secret := newKeyFor(t, "HS256")
	for _, shown := range []string{secret.String(), secret.GoString(), secret.WithID("x").String(), Key{}.String()} {
		if !strings.Contains(shown, "key") || strings.Contains(shown, string(secret.k.public.([]byte))) {
			t.Errorf("a key prints as %s", shown)
		}
	}
}

// Tokens are parsed in all variants that editors and shells produce.
func TestParseTicket(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "ES256")
	v := newValidator(t, Keys(k))
	want := issue(t, k, time.Hour)
	token := string(want.Data)
	forms := savedVariants(token)
	forms["bearer"] = "bearer " + token
	forms["wrapped"] = token[:76] + "\r\n" + token[76:152] + "\r\n " + token[152:]
	for how, form := range forms {
		got, err := ParseTicket([]byte(form))
		if err != nil || got.ID() != want.ID() {
			t.Errorf("%s: %.20s, %v", how, got.Data, err)
			continue
		}
		if _, err := v.validate(t.Context(), got.Data, holder, noon); err != nil {
			t.Errorf("%s: %v", how, err)
		}
	}
	for text, reason := range map[string]string{
		"":                             "empty",
		`{"access_token":"a.b.c"}`:     "this is JSON",
		token[:len(token)/2]:           "2 parts",
		"a.b.c":                        "header of the token is not base64",
		strings.Repeat(token+" ", 100): "at most 16,384 are allowed",
	} {
		if _, err := ParseTicket([]byte(text)); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%.20q: %v, want %q", text, err, reason)
		}
	}
}

// Parsing arbitrary input yields either working keys or an error.
func FuzzParseKey(f *testing.F) {
	for _, name := range []string{"ed.pem", "ec-secp256k1.pkcs8.pem", "ec-secp521r1.pubc.pem", "rsa.pub1.pem"} {
		text, err := os.ReadFile("testdata/openssl/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
		f.Add(lastBlock(text).Bytes)
	}
	for _, alg := range algorithms[:8] {
		text, err := newKeyFor(f, alg).JWK()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
		f.Add([]byte(`{"keys":[` + string(text) + `]}`))
	}
	f.Add(bytes.Repeat([]byte("0x"), 32))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := parseKeys(data)
		if err != nil {
			return
		}
		for _, k := range all.keys {
			text, err := k.JWK()
			if err != nil {
				t.Fatalf("%v: %v", k, err)
			}
			if again, err := ParseKey(text); err != nil || !sameKey(t, again, k) {
				t.Fatalf("%s was parsed as %v, %v", text, again, err)
			}
			if k.IsPrivate() {
				if _, err := newValidator(t, Keys(k)).validate(t.Context(), issue(t, k, time.Hour).Data, holder, noon); err != nil {
					t.Fatalf("%v: %v", k, err)
				}
			}
		}
	})
}

// No token causes a panic, and no unsigned token is accepted.
func FuzzValidate(f *testing.F) {
	secret, err := PrivateKey("HS256", holder[:])
	if err != nil {
		f.Fatal(err)
	}
	ec := newKeyFor(f, "ES256")
	v := newValidator(f, Keys(secret, ec), Issuer("a"), Audience("b"), Claim("c", []int{1}), MaxAge(time.Hour))
	good := issue(f, secret, time.Hour, Issuer("a"), Audience("b"), Claim("c", []int{1}), TokenID("x"))
	f.Add(good.Data)
	f.Add(issue(f, ec, time.Hour).Data)
	f.Add(sign(f, secret, map[string]any{"kid": nil, "crit": nil}, claims{"sub": 1, "cnf": claims{"jwk": claims{}}, "exp": 1e300, "aud": []any{nil}}))
	f.Fuzz(func(t *testing.T, token []byte) {
		if _, err := v.validate(t.Context(), token, holder, noon); err == nil && !bytes.Equal(token, good.Data) {
			t.Errorf("accepted %q", token)
		}
		if _, err := v.validate(t.Context(), token, id.PeerID{}, noon); err == nil {
			t.Errorf("accepted %q for the zero peer", token)
		}
		// Also use the input as the claims of a token with a valid signature.
		s := &signedToken{signingInput: "." + base64.RawURLEncoding.EncodeToString(token)}
		if decoded, err := s.decodeClaims(); err == nil {
			if e := v.expires(&decoded); v.checkClaims(&decoded, holder, noon) == nil && e.Expired(noon) {
				t.Errorf("%s is accepted until %v", token, e)
			}
		}
	})
}
