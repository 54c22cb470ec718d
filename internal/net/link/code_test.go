package link_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

func TestCodeNames(t *testing.T) {
	t.Parallel()
	seen := make(map[string]link.Code)
	for code, name := range link.CodeNames() {
		if other, ok := seen[name]; ok {
			t.Errorf("codes %d and %d are both %q", code, other, name)
		}
		seen[name] = code
		if code.String() != name {
			t.Errorf("code %d prints %q, want %q", code, code, name)
		}
		system := code > 0 && code < 1000
		streams := code >= 10000 && code < 20000 && strings.HasPrefix(name, "stream: ")
		functions := code >= 20000 && code < 30000 && strings.HasPrefix(name, "function: ")
		groups := code >= 30000 && code < 40000 && strings.HasPrefix(name, "group: ")
		if !system && !streams && !functions && !groups {
			t.Errorf("code %d (%s) is outside its range", code, name)
		}
	}
	if got := link.Code(7).String(); got != "code 7" {
		t.Errorf("a code without a name prints %q", got)
	}
	if got := link.CodeBanned.Label(); got != link.CodeBanned.String() {
		t.Errorf("the label of a code is %q", got)
	}
	if a, b := link.Code(7).Label(), link.Code(8).Label(); a != b {
		t.Errorf("codes without a name have the labels %q and %q", a, b)
	}
}

// The table in docs/reference/network.md lists every code.
func TestCodesAreDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/reference/network.md")
	if err != nil {
		t.Fatal(err)
	}
	for code, name := range link.CodeNames() {
		if row := "| " + strconv.Itoa(int(code)) + " | " + name + " |"; !strings.Contains(string(text), row) {
			t.Errorf("docs/reference/network.md has no row %q", row)
		}
	}
}

func TestDisconnectReason(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code   link.Code
		detail string
		remote bool
		want   string
	}{
		{link.CodeTimeout, "", true, "connection lost: nothing was heard from the peer for too long"},
		{link.CodeTimeout, "the producer did not respond", false, "the producer did not respond"},
		{link.CodeUnexpectedClose, "", true, "connection lost"},
		{link.CodeShutdown, "", true, "shutdown"},
		{link.CodeShutdown, "the producer was closed", true, "shutdown: the producer was closed"},
		{link.CodeStreamNotAllowed, "no ticket", true, "rejected by the peer: not allowed: no ticket"},
		{link.CodeGroupSchemaMismatch, "", false, "rejected here: schema mismatch"},
		{link.Code(7), "", true, "rejected by the peer: code 7"},
	} {
		if got := c.code.DisconnectReason(c.detail, c.remote); got != c.want {
			t.Errorf("%v: got %q, want %q", c.code, got, c.want)
		}
	}
}

func TestCodeOf(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want link.Code
	}{
		{&link.CloseError{Code: link.CodeBanned}, link.CodeBanned},
		{fmt.Errorf("open: %w", &link.CloseError{Code: link.CodeBanned, Remote: true}), link.CodeBanned},
		{fmt.Errorf("read: %w", os.ErrDeadlineExceeded), link.CodeTimeout},
		{io.EOF, link.CodeUnexpectedClose},
		{nil, link.CodeUnexpectedClose},
	} {
		if got := link.CodeOf(c.err); got != c.want {
			t.Errorf("CodeOf(%v) is %v, want %v", c.err, got, c.want)
		}
	}
}

func TestCloseError(t *testing.T) {
	t.Parallel()
	local, remote := &link.CloseError{Code: link.CodeTimeout}, &link.CloseError{Code: link.CodeTimeout, Remote: true}
	if !errors.Is(local, remote) || errors.Is(local, &link.CloseError{Code: link.CodeShutdown}) {
		t.Error("close errors must match by code alone")
	}
	if local.Error() != "closed: timeout" || remote.Error() != "closed by peer: timeout" {
		t.Errorf("the messages are %q and %q", local, remote)
	}
}
