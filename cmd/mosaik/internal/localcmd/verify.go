package localcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// VerifyCommand returns "mosaik verify".
func VerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify BACKUP",
		Short: "Read a whole backup and verify its checksums",
		Long: `Reads every file of a backup and compares it with its checksums and with the manifest. BACKUP is a
directory or an archive that "mosaik backup" wrote, or - for an archive on standard input.

The exit code is 1 if the backup is damaged, was interrupted, or lacks a group that could not be
saved. Missing items and a backup that is not consistent cause warnings.`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var r *backup.Reader
			if args[0] == "-" {
				r, err = backup.NewReader(cmd.InOrStdin())
			} else {
				r, err = backup.Open(args[0])
			}
			if err != nil {
				return err
			}
			defer r.Close()
			if err := r.Verify(cmd.Context()); err != nil {
				return err
			}
			m, out := r.Manifest(), cmd.OutOrStdout()
			for _, g := range m.Groups {
				fmt.Fprintf(out, "%s: the state after %s\n", g.Label(), humanize.Count(g.Index, "command"))
			}
			for _, g := range m.Earlier {
				fmt.Fprintf(out, "%s: from an earlier backup, taken at %s\n", g.Label(), humanize.Timestamp(g.Time))
			}
			fmt.Fprintf(out, "the backup of %s is intact; it was taken at %s\n", humanize.Count(len(m.Groups), "group"), humanize.Timestamp(m.Time))
			printWarnings(cmd.ErrOrStderr(), m)
			return nil
		},
	}
}
