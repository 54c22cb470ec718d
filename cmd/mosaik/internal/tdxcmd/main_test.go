package tdxcmd

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/credentials"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// run runs "mosaik tdx" or "mosaik ticket" in this process and returns its standard output and standard error.
func run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	root := &cobra.Command{Use: "mosaik", SilenceUsage: true, SilenceErrors: true}
	root.AddCommand(Command(), credentials.TicketCommand())
	cli.ConfigureUsage(root)
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&out)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func mustContain(t *testing.T, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("output does not contain %q:\n%s", w, text)
		}
	}
}
