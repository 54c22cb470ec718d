package tokentext

import (
	"slices"
	"strings"
	"testing"
)

const sample = "9f86d081884c7d659a2feaa0c55ad015"

func TestTokens(t *testing.T) {
	for _, token := range []string{
		sample, "/f86D081884c7d659a2f+A==", "_f86D081884c7d659a2f-A", "QWERTYUIOPASDFGHJKLZXCVBNM", "0f8fad5b-d9cb-469f-a165-70867728950e",
		"eyJhbGc.eyJzdWIi.c2ln", sample[:16],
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
		"//production-tokens", ";production-tokens", "MOSAIK_WEB_TOKEN=", "k8s_worker_token=", "TOKEN=" + sample, "Bearer " + sample,
		sample + " # worker", sample + "," + sample, `"` + sample, "a passphrase with spaces", "-----BEGIN PUBLIC KEY-----", sample + "\x1a",
		"<html><body></body></html>", sample + "ä",
	} {
		got, err := Tokens([]byte("\r\n"+sample+"\r\n"+line+"\r\n"), 16)
		if got != nil || err == nil || !strings.HasPrefix(err.Error(), "line 3 ") || strings.Contains(err.Error(), line[:10]) {
			t.Errorf("%q: got %q, %v", line, got, err)
		}
	}
	if _, err := Tokens([]byte(sample+"\n# M\xe4rz"), 16); err == nil || !strings.HasPrefix(err.Error(), "line 2: the text is not UTF-8") {
		t.Errorf("Windows-1252: %v", err)
	}
	for _, text := range []string{"", "\ufeff\r\n", "#" + sample} {
		if got, err := Tokens([]byte(text), 16); err == nil || !strings.Contains(err.Error(), "it has no token") {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
