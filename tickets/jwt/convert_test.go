package jwt

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// rawPublicKey is the public key of testdata/openssl/ed.pem.
func rawPublicKey(t *testing.T) []byte {
	t.Helper()
	return storedKey(t, "ed.pub.pem").Crypto().(ed25519.PublicKey)
}

func storedKey(t *testing.T, name string) Key {
	t.Helper()
	k, err := ParseKey([]byte(opensslFile(t, name)))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// encodings returns the bare forms of a key, by the name of the manual's command that decodes them.
func encodings(key []byte) map[string][]string {
	digits, padded := hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key)
	return map[string][]string{
		"binary":      {string(key)},
		"hexadecimal": {digits + "\n", strings.ToUpper(digits[:60] + "\r\n" + digits[60:]), strings.ReplaceAll(fmt.Sprintf("% x", key), " ", ":")},
		"Base64":      {padded + "\n", padded[:24] + "\r\n" + padded[24:], base64.RawURLEncoding.EncodeToString(key)},
	}
}

// Someone who knows only a public key cannot issue tokens, whichever way the key is written into a key file.
func TestPublicKeyIsNoSecret(t *testing.T) {
	t.Parallel()
	raw, pem := rawPublicKey(t), opensslFile(t, "ed.pub.pem")
	secret, err := PrivateKey("HS256", raw)
	if err != nil {
		t.Fatal(err)
	}
	forged := issue(t, secret, time.Hour).Data
	for _, forms := range encodings(raw) {
		for _, form := range forms {
			if k, err := ParseKey([]byte(form)); err == nil {
				t.Errorf("%q is read as %v", form, k)
			}
			if _, err := NewBearerValidator(KeyFile(keyFileWith(t, "key", form))); err == nil || !strings.Contains(err.Error(), "neither PEM nor JWK") {
				t.Errorf("%q: %v", form, err)
			}
			path := keyFileWith(t, "key", pem+form)
			if !utf8.ValidString(form) { // Such a file is an error at the start, so it can only replace another.
				if _, err := NewValidator(KeyFile(path)); err == nil || !strings.Contains(err.Error(), "not UTF-8") {
					t.Errorf("%q after PEM: %v", form, err)
				}
				overwrite(t, path, pem)
			}
			v := newValidator(t, KeyFile(path))
			checkRejected(t, v, forged, holder, noon, "the keys are for EdDSA")
			overwrite(t, path, form)
			checkRejected(t, v, forged, holder, noon.Add(time.Minute), "the keys are for EdDSA")
		}
	}
}

// bareKey is a key that v0.14 read without PEM or JWK.
type bareKey struct {
	kind  string // the name of the manual's command that converts it
	curve string
	forms map[string][]string
}

func bareKeys(t *testing.T) map[string]bareKey {
	t.Helper()
	keys := map[string]bareKey{
		"public key as a secret":  {kind: "an HMAC secret", forms: encodings(rawPublicKey(t))},
		"passphrase":              {kind: "an HMAC secret", forms: map[string][]string{"a secret that is used literally": {"correct horse, battery & staple!\r\n"}}},
		"16 bytes in hexadecimal": {kind: "an HMAC secret", forms: map[string][]string{"a secret that is used literally": {strings.Repeat("ab", 16)}}},
	}
	for _, size := range []int{32, 48, 64} {
		keys[fmt.Sprint("secret of ", size)] = bareKey{kind: "an HMAC secret", forms: encodings(bytes.Repeat([]byte{0xfb, 0xef, 0x01}, size)[:size])}
	}
	for _, curve := range []string{"prime256v1", "secp384r1", "secp521r1"} {
		long, err := storedKey(t, "ec-"+curve+".pub.pem").Crypto().(*ecdsa.PublicKey).Bytes()
		if err != nil {
			t.Fatal(err)
		}
		short := append([]byte{2 + long[len(long)-1]&1}, long[1:1+len(long)/2]...)
		keys["point on "+curve] = bareKey{"a point on P-256", curve, encodings(long)}
		keys["compressed point on "+curve] = bareKey{"a point on P-256", curve, encodings(short)}
	}
	for _, name := range []string{"ed.pub.pem", "rsa.pub.pem", "rsa.pub1.pem", "ec-secp256k1.pubc.pem", "ed.pem", "rsa.pkcs1.pem", "ec-secp256k1.pkcs8.pem", "ec-secp384r1.sec1.pem"} {
		kind := "a private key in DER"
		if strings.Contains(name, ".pub") {
			kind = "a public key in DER"
		}
		keys[name] = bareKey{kind: kind, forms: encodings(lastBlock([]byte(opensslFile(t, name))).Bytes)}
	}
	return keys
}

// The signatures that v0.14 computed for the bareKeys: with any of them in a KeyFile, and with each of them in Keys.
const releasedFileSignature = "6dfe1c8a28"

var releasedSignatures = map[string]string{
	"16 bytes in hexadecimal":        "2e71e81946",
	"compressed point on prime256v1": "e5c6fb71d5",
	"compressed point on secp384r1":  "128ce333f8",
	"compressed point on secp521r1":  "cce60c59aa",
	"ec-secp256k1.pkcs8.pem":         "1e6e838931",
	"ec-secp256k1.pubc.pem":          "1e6e838931",
	"ec-secp384r1.sec1.pem":          "128ce333f8",
	"ed.pem":                         "2a1051dbc4",
	"ed.pub.pem":                     "2a1051dbc4",
	"passphrase":                     "ac08af429b",
	"point on prime256v1":            "e5c6fb71d5",
	"point on secp384r1":             "128ce333f8",
	"point on secp521r1":             "cce60c59aa",
	"public key as a secret":         "49d5ba30e3",
	"rsa.pkcs1.pem":                  "75929b066e",
	"rsa.pub.pem":                    "75929b066e",
	"rsa.pub1.pem":                   "75929b066e",
	"secret of 32":                   "a7c7fdd16a",
	"secret of 48":                   "f8269b984b",
	"secret of 64":                   "fa535d0f00",
}

// runShell runs a script in a directory that has text in FILE and in key.bin, and returns its output.
func runShell(t *testing.T, script, text string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tier.Tool(t, "sh"), "-ec", script)
	cmd.Dir = filepath.Dir(keyFileWith(t, "FILE", text))
	overwrite(t, filepath.Join(cmd.Dir, "key.bin"), text)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return out
}

// The commands of the manual convert each bare key such that validators keep their signatures, and groups their ids.
func TestConvertedKeysKeepSignatures(t *testing.T) {
	t.Parallel()
	tier.Tool(t, "openssl")
	tier.Tool(t, "xxd")
	manual, err := os.ReadFile("../../docs/operate/tickets.md")
	if err != nil {
		t.Fatal(err)
	}
	command := func(name string) string {
		_, text, _ := strings.Cut(string(manual), "\n- For "+name)
		_, block, _ := strings.Cut(text, "```\n")
		block, _, _ = strings.Cut(block, "```")
		return block
	}
	keys := bareKeys(t)
	keys["public key"] = bareKey{kind: "an Ed25519 public key", forms: encodings(rawPublicKey(t))}
	for name, bare := range keys {
		want := releasedSignatures[name]
		if name == "public key" {
			want = releasedSignatures["ed.pub.pem"]
		}
		for encoding, forms := range bare.forms {
			for _, form := range forms {
				if k, err := ParseKey([]byte(form)); err == nil {
					t.Errorf("%s in %s is read as %v", name, encoding, k)
				}
				converted := runShell(t, command(encoding)+strings.ReplaceAll(command(bare.kind), "prime256v1", bare.curve), form)
				k, err := ParseKey(converted)
				if err != nil {
					t.Fatalf("%s in %s: %v", name, encoding, err)
				}
				fixed, file := newValidator(t, Keys(k)), newValidator(t, KeyFile(keyFileWith(t, "key", string(converted))))
				if got := fixed.Signature().Short(); got != want || file.Signature().Short() != releasedFileSignature {
					t.Errorf("%s in %s: the signatures are %s and %s, want %s and %s", name, encoding, got, file.Signature().Short(), want, releasedFileSignature)
				}
			}
		}
	}
}

// The commands in the error convert a public key and a secret, in Base64 and in hexadecimal.
func TestErrorShowsConversion(t *testing.T) {
	t.Parallel()
	tier.Tool(t, "openssl")
	tier.Tool(t, "xxd")
	forms := encodings(rawPublicKey(t))
	_, err := ParseKey([]byte(forms["Base64"][0]))
	quoted := strings.Split(fmt.Sprint(err), "`")
	if len(quoted) != 7 {
		t.Fatalf("the error does not have three commands: %v", err)
	}
	for name, script := range map[string]string{"ed.pub.pem": quoted[1], "public key as a secret": quoted[3]} {
		fromHex := strings.Replace(script, `tr -d ' \r\n' <FILE`, quoted[5], 1)
		for _, converted := range [][]byte{runShell(t, script, forms["Base64"][1]), runShell(t, fromHex, forms["hexadecimal"][1])} {
			if k, err := ParseKey(converted); err != nil || newValidator(t, Keys(k)).Signature().Short() != releasedSignatures[name] {
				t.Errorf("%s: got %v, %v", converted, k, err)
			}
		}
	}
}
