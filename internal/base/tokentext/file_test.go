package tokentext

import (
	"slices"
	"strings"
	"testing"
)

func TestInitialTokens(t *testing.T) {
	a, b := strings.Repeat("a", 64), strings.Repeat("b", 24)
	for text, want := range map[string][]string{
		"# put the token here":        nil,
		b + "\noops":                  nil,
		a + "\nthe token of the shop": nil,
		"#" + a + "\n#old\n" + b:      {b},
		"#" + b:                       {"#" + b},
		"# since March\n" + a:         {a},
		"a passphrase with spaces\n":  {"a passphrase with spaces"},
		a + "\n" + b + "\n":           {a, b, a + "\n" + b},
		a + "\nbb==\n":                {a + "\nbb=="},
	} {
		if got, err := InitialTokens(text, 16); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

const sample = "9f86d081884c7d659a2feaa0c55ad015"

func TestLayoutIsNoToken(t *testing.T) {
	for _, line := range []string{
		"--------------------", "####################", "-=-=-=-=-=-=-=-=-=-", "- - - - - - - - - -", "────────", "---",
		"production-tokens:", "k8s_tokens_2027_eu:", "Tokens for production:", "=====production=====", "[production-tokens]",
		"//production-tokens", "MOSAIK_WEB_TOKEN=",
	} {
		want := []string{sample}
		if len(line) < 16 || strings.ContainsAny(line, " [") {
			want = nil
		}
		if got, err := InitialTokens(line+"\n"+sample+"\x1a", 16); !slices.Equal(got, want) {
			t.Errorf("%q before a token: got %q, %v", line, got, err)
		}
		if got, err := InitialTokens(line, 16); err == nil {
			t.Errorf("%q alone: got %q", line, got)
		}
	}
}

// Skipping the headings of these files would turn public text into a token.
func TestOtherFilesHaveNoTokens(t *testing.T) {
	for _, text := range []string{
		"-----BEGIN PUBLIC KEY-----\n" + sample + "\n-----END PUBLIC KEY-----\n",
		"Cannot read the secret:\nAccessDeniedException\n",
		"Error:\nAccessDeniedException\n",
		"[default]\nregion=eu-central-1\n",
	} {
		if got, err := InitialTokens(text, 16); err == nil {
			t.Errorf("%q: got %q", text, got)
		}
	}
}

// A line remains a token as a whole, with or without a warning.
func TestMistake(t *testing.T) {
	for want, lines := range map[bool][]string{
		true: {sample + " # worker", "TOKEN=" + sample, `export T="` + sample + `"`, "Bearer " + sample, sample + "," + sample, "worker: " + sample},
		false: {sample, sample + "==", sample + ":", "//" + sample, "--" + sample + "--", "user:" + sample,
			"correct-horse-battery", "a passphrase with spaces", "!@$%^&*()_+-=~?|", "x7=Kq#2m,Zp$9w;Lb:"},
	} {
		for _, line := range lines {
			if got, err := InitialTokens(line, 16); !slices.Equal(got, []string{line}) || (Mistake(line) != "") != want {
				t.Errorf("%q: got %q, %v and the mistake %q", line, got, err, Mistake(line))
			}
		}
	}
}
