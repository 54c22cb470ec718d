package jwt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

func keyFileWith(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	overwrite(t, path, text)
	return path
}

func overwrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func opensslFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/openssl/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// rsaTestKey returns a stored key, because generating one is slow.
func rsaTestKey(t *testing.T) Key {
	t.Helper()
	k, err := ParseKey([]byte(opensslFile(t, "rsa.pem")))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Every way of removing the last key from a file rejects its tokens and changes the revision.
func TestLastKeyRemoved(t *testing.T) {
	t.Parallel()
	k, err := ParseKey([]byte(opensslFile(t, "ed.pem")))
	if err != nil {
		t.Fatal(err)
	}
	pem, one, token := opensslFile(t, "ed.pub.pem"), string(jwkOf(k.k.public).canonical()), issue(t, k, time.Hour).Data
	for name, text := range map[string]string{
		"empty set":         `{"keys": []}`,
		"null set":          `{"keys": null}`,
		"encryption key":    `{"keys": [` + strings.Replace(one, "{", `{"use":"enc",`, 1) + `]}`,
		"unknown key type":  `{"keys": [{"kty":"AKP"}]}`,
		"blank line":        "\r\n",
		"note":              "# key removed, stolen on 3 March\n",
		"note in UTF-16":    utf16Of("# key removed\r\n"),
		"PEM commented out": "#" + strings.ReplaceAll(strings.TrimSpace(pem), "\n", "\n#"),
		"JWK commented out": "// " + one,
		"member commented":  "{\"keys\": [\n  # " + one + "\n]}",
	} {
		path := keyFileWith(t, "keys", pem)
		v := newValidator(t, KeyFile(path), Audience("orders"))
		before := v.file.Revision(noon)
		overwrite(t, path, text)
		t.Log(name)
		checkRejected(t, v, token, holder, noon.Add(fileutil.ReloadInterval), "the key file "+path+" has no keys")
		if v.file.Revision(noon.Add(2*fileutil.ReloadInterval)) == before {
			t.Errorf("%s: the revision has not changed", name)
		}
		if got := strings.Join(v.Warnings(), "\n"); !strings.Contains(got, "has no keys") {
			t.Errorf("%s: the warnings are %q", name, got)
		}
		if _, err := NewValidator(KeyFile(path)); err == nil {
			t.Errorf("%s: a new validator accepts the file", name)
		}
	}
}

// A truncated file keeps its keys during the grace period. The period starts at the truncation, even if the file has
// not been read since.
func TestEmptyKeyFile(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	path, token := writeKeys(t, k), issue(t, k, time.Hour).Data
	busy, idle := newValidator(t, KeyFile(path)), newValidator(t, KeyFile(path))
	overwrite(t, path, "")
	if err := os.Chtimes(path, noon, noon); err != nil {
		t.Fatal(err)
	}
	for _, after := range []time.Duration{0, emptyGrace - fileutil.ReloadInterval} {
		if _, err := busy.validate(t.Context(), token, holder, noon.Add(after)); err != nil {
			t.Errorf("after %v: %v", after, err)
		}
	}
	checkRejected(t, busy, token, holder, noon.Add(emptyGrace), "has no keys: it is empty")
	checkRejected(t, idle, token, holder, noon.Add(emptyGrace), "has no keys: it is empty")
}

// A public key can be added to a key file by appending the file that "mosaik ticket keygen" wrote.
func TestConcatenatedKeySets(t *testing.T) {
	t.Parallel()
	const set = `{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "%s", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}` + "\n"
	text := fmt.Sprintf(set, "old") + `{"keys": []}` + fmt.Sprintf(set, "new")
	if got, err := parseKeys([]byte(text)); err != nil || len(got.keys) != 2 {
		t.Errorf("%d keys, want 2; %v", len(got.keys), err)
	}
	if _, err := parseKeys([]byte(text[:len(text)-5])); err == nil {
		t.Error("a file whose last set is incomplete was accepted")
	}
}

// A file with more keys than the limit is rejected as a whole, so that none of its keys is ignored.
func TestKeyFilePastTheLimit(t *testing.T) {
	t.Parallel()
	var jwks []string
	for range maxKeys + 1 {
		k, err := GenerateKey("EdDSA")
		if err != nil {
			t.Fatal(err)
		}
		jwks = append(jwks, string(jwkOf(k.k.public).canonical()))
	}
	for count, want := range map[int]error{maxKeys: nil, maxKeys + 1: errTooManyKeys} {
		path := keyFileWith(t, "keys.json", `{"keys": [`+strings.Join(jwks[:count], ",")+`]}`)
		if _, err := NewValidator(KeyFile(path), Audience("orders")); !errors.Is(err, want) {
			t.Errorf("%d keys: %v, want %v", count, err, want)
		}
	}
}

// A file with keys in several formats yields all of them, and a partly appended key does not remove any.
func TestMixedKeyFile(t *testing.T) {
	t.Parallel()
	pem := strings.TrimSpace(opensslFile(t, "ed.pub.pem"))
	jwk := string(jwkOf(newKeyFor(t, "ES256").k.public).canonical())
	bare := strings.Split(pem, "\n")[1]
	for _, parts := range [][]string{{pem, jwk}, {jwk, pem}, {pem, pem, pem}, {jwk, pem, jwk}} {
		for _, separator := range []string{"", "\n", "\n\ufeff# the new key\n"} {
			for how, text := range savedVariants(strings.Join(parts, separator)) {
				if all, err := parseKeys([]byte(text)); err != nil || all.unusable != nil || len(all.keys) != len(parts) {
					t.Errorf("%s: %q has %d keys: %v, %v", how, text, len(all.keys), err, all.unusable)
				}
			}
		}
	}
	for _, skipped := range []string{pem[:7], pem[:50], jwk[:20], bare, strings.Repeat("ab", 32), `{"keys":[{"kty":"AKP"}]}`} {
		v := newValidator(t, KeyFile(keyFileWith(t, "keys", pem+"\n"+skipped)), Audience("orders"))
		if got := v.Warnings(); len(got) != 1 || !strings.Contains(got[0], "skips a part") {
			t.Errorf("%q: the warnings are %q", skipped, got)
		}
	}
	for _, other := range []string{utf16Of(jwk), "# M\xe4rz"} {
		if _, err := parseKeys([]byte("# keys\n" + other + "\n" + pem)); err == nil || !strings.HasPrefix(err.Error(), "line 2: the text is not UTF-8") {
			t.Errorf("%q: %v", other, err)
		}
	}
	for _, last := range []string{pem, jwk} {
		for size := 1; size < len(last); size++ {
			var parser keyFileParser
			if _, err := parser.parse([]byte(pem + "\n" + last)); err != nil {
				t.Fatal(err)
			}
			if _, err := parser.parse([]byte(pem + "\n" + last[:size])); err == nil && last[:size] != "---" {
				t.Errorf("a version that ends with %q was accepted", last[:size])
			}
		}
	}
}

// A new version applies if keys were disabled by hand, but not if it has new damage.
func TestEditedKeyFile(t *testing.T) {
	t.Parallel()
	pem := strings.TrimSpace(opensslFile(t, "ed.pub.pem")) + "\n"
	jwk := string(jwkOf(newKeyFor(t, "ES256").k.public).canonical())
	const unsupported = "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n"
	for _, test := range []struct {
		first, next string
		keys        int // zero if next is rejected
	}{
		{pem + pem, pem + "DISABLED " + pem, 1},
		{pem + pem, "; " + strings.ReplaceAll(pem, "\n", "\n; ") + "\n" + pem, 1},
		{pem + pem, pem + "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n", 1},
		{"-----\n" + jwk + "\n-----\n", "---\n" + jwk + "\n---\n", 1},
		{unsupported + pem + pem, unsupported + pem, 1},
		{unsupported + pem + pem, unsupported + pem + pem[:50], 0},
		{pem + pem, unsupported + pem, 0},
	} {
		var parser keyFileParser
		if _, err := parser.parse([]byte(test.first)); err != nil {
			t.Errorf("%q: %v", test.first, err)
		}
		if all, err := parser.parse([]byte(test.next)); len(all.keys) != test.keys || (err != nil) != (test.keys == 0) {
			t.Errorf("%q has %d keys, want %d: %v", test.next, len(all.keys), test.keys, err)
		}
	}
	if k, err := ParseKey([]byte(pem + jwk)); err != nil || k.k.alg != "ES256" {
		t.Errorf("ParseKey did not return the JWK after a PEM block: %v", err)
	}
}
