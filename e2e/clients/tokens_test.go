package clients

import (
	byteorder "encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/mosaik-go/mosaik/internal/base/tokentext"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/web"
)

// tokenSources is the input of the script "tokens". An omitted argument is None in Python and null in JavaScript.
type tokenSources struct {
	Query  string            `json:"query"`
	Token  *string           `json:"token"`
	Result *string           `json:"result"` // of a token function
	File   string            `json:"file"`
	Env    map[string]string `json:"env"`
}

// startTokenScript returns a function that connects a new client, and returns the Authorization header of its request or
// its error.
func startTokenScript(t *testing.T, c client) func(tokenSources) string {
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%q", "sent "+r.Header.Get("Authorization")+";")
	}))
	script := proctest.Start(t, c.command(t, url, "tokens"))
	return func(sources tokenSources) string {
		line, err := json.Marshal(sources)
		check(t, err)
		return script.Ask(string(line))
	}
}

// The server and both clients accept the same token files, and reject the others at the same line.
func TestSharedTokenFile(t *testing.T) {
	const first, second = "9f86d081884c7d659a2feaa0c55ad015", "2c26b46b68ffc68ff99b453c1d304134"
	wide := func(order byteorder.ByteOrder, mark string) string {
		text, err := byteorder.Append(nil, order, utf16.Encode([]rune(mark+"# Büro\r\n"+first+"\r\n")))
		check(t, err)
		return string(text)
	}
	type file struct{ text, token, failure string }
	var files []file
	for _, text := range []string{
		first, "\ufeff" + first + "\r\n", "# shop\n\n" + first + "\n", first + "\n" + second + "\n", "# shop\r" + first + "\r",
		`"` + first + `"`, "'" + first + "'", " \t\u00a0" + first + "\u0085\u3000", "\ufeff# a\n\ufeff" + first + "\n\ufeff" + second,
		"# Büro\n" + first, "  #" + second + "\u2028x\n" + first,
		wide(byteorder.LittleEndian, "\ufeff"), wide(byteorder.BigEndian, "\ufeff"),
	} {
		files = append(files, file{text: text, token: first})
	}
	for _, token := range []string{
		first[:16], first[:31], "/f86D081884c7d659a2fea==", "+/86D081884c7d659a2fea==", "correct-horse-battery", "MOSAIK_WEB_TOKEN",
		"api.shop.example.com", "billing-worker-production-2027-01-09", "Billing-Worker-Production-Tokens", "Billing-Worker-Production-2027",
	} {
		files = append(files, file{text: token + "\n", token: token}, file{text: token + "\n" + second, failure: "line 1 is not a token"})
	}
	for _, token := range []string{
		"+/Zk3mQ1vT8wYb0nHc5LxR7uJd2sAe9fGi4oPq6tVyE=", strings.Repeat("/", 42) + "8=", strings.Repeat("A", 43) + "=",
		"_-Zk3mQ1vT8wYb0nHc5LxR7uJd2sAe9f", "0F8FAD5B-d9cb-469f-a165-70867728950e", "eyJhbGc.eyJzdWIi.c2ln",
	} {
		files = append(files, file{text: token + "\n", token: token}, file{text: token + "\n" + second, token: token})
	}
	for _, line := range []string{
		first[:15], "production-tokens:", "[production-tokens]", "--------------------", "--production-tokens--", "//production-tokens",
		"//" + strings.Repeat("aB3", 14) + "x=",
		"=====production=====", "MOSAIK_WEB_TOKEN=", "mosaik_web_token=", "TOKEN=" + second, "Bearer " + second, second + " # worker",
		second + "," + second, `"` + second + "'", `" ` + second + `"`, second + "é", second + "\x1c", "//" + second, strings.Repeat("/", 44),
	} {
		files = append(files, file{text: "# shop\r\n" + first + "\n" + line + "\n", failure: "line 3 is not a token"},
			file{text: line, failure: "line 1 is not a token"})
	}
	files = append(files, file{failure: "it has no token"}, file{text: "\ufeff# shop\n \n", failure: "it has no token"},
		file{text: first + "\n# B\xfcro\n", failure: "line 2: the text is not UTF-8"},
		file{text: "\ufeff# shop\r\n" + first + "\n" + second + "\xff", failure: "line 3: the text is not UTF-8"})

	agree := func(t *testing.T, read func(text string) string) {
		unmarked := file{text: wide(byteorder.BigEndian, ""), failure: "line 1: the text is not UTF-8"}
		if strings.Contains(t.Name(), "python") { // Its standard library also recognizes UTF-16 without a mark.
			unmarked.token, unmarked.failure = first, ""
		}
		for _, f := range append(slices.Clone(files), unmarked) {
			got := read(f.text)
			if f.failure == "" && got != "sent Bearer "+f.token+";" {
				t.Errorf("%q: got %q, want the token %s", f.text, got, f.token)
			}
			if f.failure != "" && (!strings.Contains(got, f.failure) || strings.Contains(got, first[:15]) || strings.Contains(got, second)) {
				t.Errorf("%q: got %q, want %q without the text of the file", f.text, got, f.failure)
			}
		}
	}
	t.Run("server", func(t *testing.T) {
		agree(t, func(text string) string {
			tokens, err := tokentext.Tokens([]byte(text), web.MinTokenLength)
			if err != nil {
				return err.Error()
			}
			return "sent Bearer " + tokens[0] + ";"
		})
	})
	eachClient(t, func(t *testing.T, c client) {
		connect, path := startTokenScript(t, c), filepath.Join(t.TempDir(), "token")
		agree(t, func(text string) string {
			check(t, os.WriteFile(path, []byte(text), 0o600))
			return connect(tokenSources{Env: map[string]string{"MOSAIK_WEB_TOKEN_FILE": path}})
		})
	})
}

// An empty token is an error that names its source, unless an earlier source provides the token.
func TestEmptyToken(t *testing.T) {
	env := func(value string) map[string]string { return map[string]string{"MOSAIK_WEB_TOKEN": value} }
	eachClient(t, func(t *testing.T, c client) {
		connect := startTokenScript(t, c)
		for i, test := range []struct {
			sources tokenSources
			want    string
		}{
			{tokenSources{}, "sent ;"},
			{tokenSources{Env: env("a\n")}, "sent Bearer a;"},
			{tokenSources{Token: new("b"), Query: "?token=", Env: env("")}, "sent Bearer b;"},
			{tokenSources{Query: "?token=c", Env: env("")}, "sent Bearer c;"},
			{tokenSources{Token: new(""), Env: env("a")}, " token is empty"},
			{tokenSources{Result: new(" "), Env: env("a")}, "the result of the token function is empty"},
			{tokenSources{Query: "?token=", Env: env("a")}, "the token in the URL is empty"},
			{tokenSources{File: os.DevNull, Env: env("a")}, "it has no token"},
			{tokenSources{Env: env("")}, "MOSAIK_WEB_TOKEN is empty"},
			{tokenSources{Env: env("\r\n")}, "MOSAIK_WEB_TOKEN is empty"},
			{tokenSources{Env: env("a\nb")}, "MOSAIK_WEB_TOKEN must be a single line"},
			{tokenSources{Env: map[string]string{"MOSAIK_WEB_TOKEN_FILE": ""}}, "MOSAIK_WEB_TOKEN_FILE is empty"},
		} {
			if got := connect(test.sources); !strings.Contains(got, test.want) {
				t.Errorf("case %d: got %q, want %q", i, got, test.want)
			}
		}
	})
}
