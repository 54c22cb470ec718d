package browser

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/web"
)

const (
	clientPages   = "../../docs/clients/"
	defaultServer = "http://127.0.0.1:7070" // the default of "mosaik web"
)

// message is the element type of the list in examples/chat.
type message struct {
	From string
	Text string
	At   time.Time
}

// The programs from the manual join a chat with a Go program, and each receives the messages of all others.
func TestChat(t *testing.T) {
	chat, err := mosaik.New(t.Context(), t.Name(), mosaik.WithName("ann"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { chat.Close() })
	messages, err := collections.NewVec[message](chat, "messages")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := messages.PushBack(t.Context(), message{"go", "hello from Go", time.Now()}); err != nil {
		t.Fatal(err)
	}
	pages := listen(t)
	server := servePage(t, t.Name(), "127.0.0.1:0", web.Origins(pages.URL))
	address := strings.TrimSuffix(server, "/")

	programs := make(map[string]*proctest.Process)
	dir := t.TempDir()
	for _, p := range []struct{ name, page, language, file, program, module string }{
		{"python", "python.md", "python", "chat.py", "python3", "mosaik.py"},
		{"node", "javascript.md", "js", "chat.mjs", "node", "mosaik.mjs"},
		{"curl", "store.md", "sh", "chat.sh", "sh", ""},
	} {
		tier.Tool(t, p.program)
		if p.module != "" {
			download(t, server+p.module, filepath.Join(dir, p.module))
		}
		text := strings.ReplaceAll(codeBlock(t, p.page, p.language), defaultServer, address)
		if err := os.WriteFile(filepath.Join(dir, p.file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		programs[p.name] = run(t, dir, address, p.program, p.file)
	}
	page := strings.ReplaceAll(codeBlock(t, "javascript.md", "html"), defaultServer, address)
	pages.Config.Handler.(*http.ServeMux).HandleFunc("/chat.html", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, page) })
	sent := []string{"hello from Go"}
	for name := range programs {
		sent = append(sent, map[string]string{"python": "hello from Python", "node": "hello from Node", "curl": "hello from curl"}[name])
	}
	tab := openBrowser(t).open(pages.URL + "/chat.html")
	tab.wait("the chat", "document.querySelector('ul').textContent.includes('hello from Go')")
	if err := tab.eval(`document.querySelector("input").value = "hello from <b>a browser</b>"; document.querySelector("button").click()`, nil); err != nil {
		t.Fatal(err)
	}
	sent = append(sent, "hello from <b>a browser</b>")
	for _, line := range sent {
		tab.wait(line, fmt.Sprintf("document.querySelector('ul').textContent.includes(%q)", line))
	}
	for _, s := range programs {
		for _, line := range sent {
			s.Find(timeout, regexp.QuoteMeta(line))
		}
	}
	for i, line := range sent {
		if i > 0 && !contains(messages, line) {
			t.Errorf("the Go program does not see %q", line)
		}
	}
}

func contains(messages *collections.Vec[message], text string) bool {
	for _, m := range messages.All() {
		if m.Text == text {
			return true
		}
	}
	return false
}

// codeBlock returns the first code block of a page that is in the given language and uses the chat's messages.
func codeBlock(t testing.TB, page, language string) string {
	t.Helper()
	text, err := os.ReadFile(clientPages + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(found[1], "messages") {
			return found[1]
		}
	}
	t.Fatalf("%s has no chat program in %s", page, language)
	return ""
}

func download(t testing.TB, url, file string) {
	t.Helper()
	res, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", url, res.Status, err)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// listen starts a server for pages with a different origin.
func listen(t testing.TB) *httptest.Server {
	s := httptest.NewServer(http.NewServeMux())
	t.Cleanup(s.Close)
	return s
}

// run runs a program until the test finishes, with MOSAIK_WEB_URL set to server.
func run(t testing.TB, dir, server string, args ...string) *proctest.Process {
	t.Helper()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "MOSAIK_WEB_URL="+server)
	cmd.WaitDelay = time.Second // The children of a shell script keep its output open.
	p := proctest.Start(t, cmd, proctest.MergeStderr())
	p.CloseInput()
	return p
}
