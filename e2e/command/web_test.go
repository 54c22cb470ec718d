package command

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestWebManual runs the commands in docs/reference/http-api.md and compares their output with the page. An ellipsis
// matches any text within a line.
func TestWebManual(t *testing.T) {
	t.Parallel()
	tier.Tool(t, "curl")
	net, err := mosaik.New(t.Context(), t.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	visits, err := collections.NewMap[string, int](net, "visits")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := visits.Add(t.Context(), "home", 1); err != nil {
		t.Fatal(err)
	}
	if _, err := functions.Serve(net, "upper", func(_ context.Context, s string) (string, error) { return strings.ToUpper(s), nil }); err != nil {
		t.Fatal(err)
	}
	page := proctest.Start(t, exec.Command("mosaik", "web", "--http", "127.0.0.1:0", t.Name())).Next()
	manual, err := os.ReadFile("../../docs/reference/http-api.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(manual), "```console\n$ ")
	text, _, ok := strings.Cut(text, "```")
	if !ok {
		t.Fatal("the manual has no commands")
	}
	before := ""
	for part := range strings.SplitSeq(text, "\n$ ") {
		command, want, _ := strings.Cut(part+"\n", "\n")
		command = strings.Replace(command, "http://127.0.0.1:7070/", page, 1)
		if strings.HasPrefix(command, "api=") {
			before = command + "\n"
			continue
		}
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(want)), "…", ".*")
		hasTimeLimit := strings.Contains(command, "-m ")
		var got []byte
		run := func() bool {
			got, err = exec.CommandContext(t.Context(), "sh", "-c", before+command).Output()
			if err != nil && !hasTimeLimit {
				t.Errorf("%s: %v", command, err)
			}
			return regexp.MustCompile("^" + pattern + "$").Match(bytes.TrimSpace(got))
		}
		matched := run()
		if !matched && hasTimeLimit { // The limit can truncate the event stream on a busy host.
			matched = eventually(run)
		}
		if !matched {
			t.Errorf("%s: got\n%s\nwant\n%s", command, got, want)
		}
	}
}
