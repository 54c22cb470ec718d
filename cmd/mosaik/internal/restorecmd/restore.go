// Package restorecmd implements "mosaik restore".
//
// Its tests are in cmd/mosaik and e2e/command.
package restorecmd

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// flags holds the flags of the command.
type flags struct {
	data, network, as, scratch string
	only                       []string
	allowIncomplete            bool
	nodes                      netflags.Metastore
}

// Command returns "mosaik restore".
func Command() *cobra.Command {
	var f flags
	cmd := &cobra.Command{
		Use:   "restore BACKUP",
		Short: "Restore a backup on a stopped node, or one collection into running nodes",
		Long: `Restores what "mosaik backup" has written. BACKUP is a directory, a file, or - for standard input.
The command prints its progress to standard error. If it fails, it has restored nothing.

With --data, it writes all groups into the store of a stopped node, which is DATA/store. Run it on
each new host, or at least on a majority of them, and then start the nodes:

  mosaik restore /backups/shop --data shop-data

For a program that opens /var/lib/ledger/store, DATA is /var/lib/ledger.

With --network, it creates one run-time collection on running "mosaik node" processes. The
collection must not exist, so delete it first or choose another name with --as:

  mosaik restore /backups/shop --network shop --only orders

GROUP is a group's name such as "log orders", a collection's name, or a prefix of the group's id.
See docs/operate/backup.md.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return err
			}
			from, err := open(cmd, args[0])
			if err != nil {
				return err
			}
			defer from.Close()
			p := &progress{Progress: cli.NewProgress(cmd.ErrOrStderr()), out: cmd.ErrOrStderr()}
			if f.data != "" {
				err = restoreStopped(cmd.Context(), from, &f, p, cmd.OutOrStdout())
			} else {
				err = restoreRunning(cmd.Context(), from, &f, p, cmd.OutOrStdout())
			}
			if err != nil {
				return err
			}
			for _, warning := range from.Manifest().Warnings() {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&f.data, "data", "", "data `directory` of a stopped node; it is created if needed")
	cmd.Flags().StringVar(&f.network, "network", "", "`name` of the network whose running nodes receive the collection")
	cmd.Flags().StringArrayVar(&f.only, "only", nil, "`GROUP` to restore; with --data, it may be repeated, and the default is all groups")
	cmd.Flags().BoolVar(&f.allowIncomplete, "allow-incomplete", false, "with --data, accept a backup in which saving a group has failed; that group starts empty")
	cmd.Flags().StringVar(&f.as, "as", "", "with --network, the `name` of the new collection (default: its name in the backup)")
	cmd.Flags().StringVar(&f.scratch, "scratch", ".", "with --network, a `directory` with space for a temporary copy of the collection")
	f.nodes.Add(cmd)
	addRetention(cmd)
	return cmd
}

func (f *flags) check() error {
	switch {
	case (f.data == "") == (f.network == ""):
		return errors.New("specify either --data for a stopped node, or --network and --only for running nodes")
	case f.data != "" && f.as != "":
		return errors.New("--as requires --network")
	case f.network != "" && len(f.only) > 1:
		return errors.New("--network restores one collection at a time")
	}
	return f.nodes.Check()
}

func open(cmd *cobra.Command, path string) (*backup.Reader, error) {
	if path == "-" {
		return backup.NewReader(cli.InterruptibleStdin(cmd))
	}
	return backup.Open(path)
}

// progress prints the progress of a restore, and its warnings to out.
type progress struct {
	*cli.Progress
	out io.Writer
}

func (p *progress) reading(g *backup.Group, read int64) {
	total := g.File.Size
	if len(g.Bases) > 0 { // the size of an increment does not include its bases
		total = 0
	}
	p.Bytes(g.Name, "read", read, total)
}

// describe returns the summary of a restored group.
func describe(name string, commands uint64, taken time.Time) string {
	return fmt.Sprintf("%s: the state of %s, after %s", name, humanize.Timestamp(taken), humanize.Count(commands, "command"))
}
