package tokentext

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const sample = "9f86d081884c7d659a2feaa0c55ad015"

func TestTokens(t *testing.T) {
	for _, token := range []string{
		sample, strings.ToUpper(sample), "/f86D081884c7d659a2f+A9f86d08188==", "_-86D081884c7d659a2f-A9f86d08188",
		"0f8fad5b-d9cb-469f-a165-70867728950e", "eyJhbGc.eyJzdWIi.c2ln",
	} {
		utf16 := "\xff\xfe" + strings.Join(strings.Split("# shop\r\n"+token+"\r\n"+sample, ""), "\x00") + "\x00"
		for _, text := range []string{
			token + "\n" + sample, "\n# März\n\n  " + token + "\t\r" + sample + "\n", "\ufeff" + token + "\r\n\ufeff" + sample + "\r\n",
			`"` + token + `" ` + "\n'" + sample + "'\n#" + token, utf16,
		} {
			if got, err := Tokens([]byte(text), 16); !slices.Equal(got, []string{token, sample}) {
				t.Errorf("%q: got %q, %v", text, got, err)
			}
		}
	}
}

func TestOtherLinesAreErrors(t *testing.T) {
	for _, line := range []string{
		sample[:15], "--------------------", "production-tokens:", "=====production=====", "--production-tokens--", "[production-tokens]",
		"//" + strings.Repeat("aB3", 14) + "x=", "//" + strings.Repeat("aB3", 14) + "x",
		"//production-tokens", ";production-tokens", "MOSAIK_WEB_TOKEN=", "k8s_worker_token=", "TOKEN=" + sample, "Bearer " + sample,
		sample + " # worker", sample + "," + sample, `"` + sample, "a passphrase with spaces", "-----BEGIN PUBLIC KEY-----", sample + "\x1a",
		"<html><body></body></html>", sample + "ä", "//" + sample, strings.Repeat("/", 44), strings.Repeat("+", 43) + "=",
	} {
		for _, other := range []string{sample, "# shop"} {
			got, err := Tokens([]byte("\r\n"+other+"\r\n"+line+"\r\n"), 16)
			if got != nil || err == nil || !strings.HasPrefix(err.Error(), "line 3 ") || strings.Contains(err.Error(), line[:10]) {
				t.Errorf("%q after %q: got %q, %v", line, other, got, err)
			}
		}
	}
	if _, err := Tokens([]byte(sample+"\n# M\xe4rz"), 16); err == nil || !strings.HasPrefix(err.Error(), "line 2: the text is not UTF-8") {
		t.Errorf("Windows-1252: %v", err)
	}
	for text, comments := range map[string]bool{"": false, "\ufeff\r\n": false, "#" + sample: true, "\xff\xfe#\x00": true} {
		got, err := Tokens([]byte(text), 16)
		if err == nil || !strings.Contains(err.Error(), "it has no token") || errors.Is(err, ErrOnlyComments) != comments {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

// A word that may be a label is a token only if it is the single entry of its file.
func TestLabelsAreNoTokens(t *testing.T) {
	check := func(t rapid.TB, word string) {
		if got, err := Tokens([]byte("# shop\n"+word+"\n"), 16); !slices.Equal(got, []string{word}) {
			t.Errorf("%q alone: got %q, %v", word, got, err)
		}
		for text, line := range map[string]string{word + "\n" + sample: "line 1 ", sample + "\n'" + word + "'": "line 2 "} {
			if got, err := Tokens([]byte(text), 16); got != nil || err == nil || !strings.HasPrefix(err.Error(), line) {
				t.Errorf("%q: got %q, %v", text, got, err)
			}
		}
	}
	for _, word := range []string{
		"production-tokens", "MOSAIK_WEB_TOKEN", "api.shop.example.com", "rotated-2027-01-09", "eyewear-shop.example.com",
		"Billing-Worker-Production-Tokens", "Billing-Worker-Production-2027", "Shop2.Billing.Worker.Production.example",
		sample[:31], "+/86D081884c7d659a2f+A==", "QWERTYUIOPASDFGHJKLZXCVBNM",
	} {
		check(t, word)
	}
	rapid.Check(t, func(t *rapid.T) {
		label := rapid.StringMatching(`[g-z][a-z0-9]{7,20}([._-][a-z0-9]{7,20}){1,5}`).Draw(t, "label")
		check(t, label)
		check(t, strings.ToUpper(label))
	})
}

// Every output of "openssl rand -hex 32" and "openssl rand -base64 32" is a token, alone and among others.
func TestGeneratedTokens(t *testing.T) {
	check := func(t rapid.TB, random []byte) {
		for _, token := range []string{hex.EncodeToString(random), base64.StdEncoding.EncodeToString(random)} {
			for _, want := range [][]string{{token}, {token, sample}} {
				if got, err := Tokens([]byte(strings.Join(want, "\n")), 16); !slices.Equal(got, want) {
					t.Errorf("%q: got %q, %v", want, got, err)
				}
			}
		}
	}
	for b := range 256 { // These include outputs with a single case, and with almost only punctuation.
		check(t, bytes.Repeat([]byte{byte(b)}, 32))
	}
	rapid.Check(t, func(t *rapid.T) {
		random := rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "random")
		check(t, random)
		check(t, append([]byte{0xfb, 0xff}, random[2:]...)) // The Base64 starts with "+/".
	})
}

func TestLabelBesideCommentedToken(t *testing.T) {
	const label = "leaked-2027-01-10"
	for comment, isEntry := range map[string]bool{"#" + sample: true, ` # "` + sample + `"`: true, "# shop": false, "# " + strings.Repeat("/", 40): false} {
		if got, err := Tokens([]byte(label+"\r\n"+comment), 16); (err != nil) != isEntry {
			t.Errorf("%q: got %q, %v", comment, got, err)
		}
	}
}
