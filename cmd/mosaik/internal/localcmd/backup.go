// Package localcmd implements commands such as "mosaik backup" and "mosaik recover", which operate on the running group
// members on this host, and "mosaik verify".
package localcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/bridge/backupprogress"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// BackupCommand returns "mosaik backup".
func BackupCommand() *cobra.Command {
	var network netflags.Network
	var incremental, skipDamaged bool
	var excluded []string
	cmd := &cobra.Command{
		Use:   "backup NETWORK DIR",
		Short: "Back up all groups and collections of the running nodes on this host",
		Long: `Backs up all groups and collections of this user's nodes on this host at one point in time. It
writes one file per group and a manifest to DIR, and creates DIR if needed. If DIR is -, it writes
the same files to standard output as a tar archive. The nodes keep running, and writes wait for
about one round trip. Run the command as the user of the service, and with the service's
$` + mosaik.SecretEnv + ` and $` + local.Env + ` if it sets those variables.
If standard error is a terminal, the command prints its progress there.

If the backup holds a write, it holds every write to any group that was acknowledged before that
write began.

If a node has stored a group that no program has open, the command writes the backup of the other
groups and exits with 1, unless --exclude names the group or a successor has replaced it.

With --incremental, the backup replaces the one in DIR, and copies only the new parts of logs. The
earlier backup stays intact until the new one is complete. The files are then usable only together.
Each run verifies the files in DIR, and copies the data of a damaged file again.

Use "mosaik verify" to verify a backup, and "mosaik restore" to restore it.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts := []backup.Option{backup.FromHost(), backup.Exclude(excluded...)}
			if incremental {
				opts = append(opts, backup.Incremental())
			}
			if skipDamaged {
				opts = append(opts, backup.SkipDamaged())
			}
			net, err := openUnlisted(cmd.Context(), &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			err = writeBackup(cmd, net, args[1], opts)
			if errors.Is(err, backup.ErrNoGroups) && len(excluded) == 0 {
				_, notes, _ := strings.Cut(err.Error(), backup.ErrNoGroups.Error())
				return fmt.Errorf("no node of this user on this host is a member of a group in network %q%s", args[0], cmp.Or(notes, registryHint))
			}
			return err
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&incremental, "incremental", false, "replace the backup in DIR, and copy only the parts of logs that it lacks")
	cmd.Flags().BoolVar(&skipDamaged, "skip-damaged", false, "if no intact copy of some items exists, back up the rest and name the missing items")
	cmd.Flags().StringArrayVar(&excluded, "exclude", nil, "`name` or id of a group or collection to omit; may be repeated")
	return cmd
}

// writeBackup writes a backup to a directory or to standard output, and prints the result for each group.
func writeBackup(cmd *cobra.Command, net *mosaik.Network, dir string, opts []backup.Option) (err error) {
	var m *backup.Manifest
	out, report := cmd.OutOrStdout(), cmd.OutOrStdout()
	ctx := cmd.Context()
	if isTerminal(cmd.ErrOrStderr()) { // the log of a scheduled backup gets only the result and the warnings
		p := cli.NewProgress(cmd.ErrOrStderr())
		ctx = backupprogress.With(ctx, func(group string, written, size int64) { p.Bytes(group, "wrote", written, size) })
	}
	switch {
	case dir != "-":
		m, err = backup.WriteDir(ctx, net, dir, opts...)
	case isTerminal(out):
		return errors.New("standard output is a terminal; redirect the archive to a file or a pipe")
	default:
		dir, report = "", cmd.ErrOrStderr()
		m, err = backup.Write(ctx, net, out, opts...)
	}
	if m == nil {
		return err
	}
	for _, g := range m.Groups {
		fmt.Fprintf(report, "%s: wrote the state after %s to %s\n", g.Label(), humanize.Count(g.Index, "command"), filepath.Join(dir, g.File.Name))
	}
	for _, o := range m.Omitted {
		if o.Failed {
			fmt.Fprintf(report, "%s: %s\n", o.Label(), o.Reason)
		}
	}
	if len(m.Groups) > 0 {
		printWarnings(cmd.ErrOrStderr(), m)
	}
	return err
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	null, _ := os.Stat(os.DevNull)
	return err == nil && info.Mode()&os.ModeCharDevice != 0 && !os.SameFile(info, null)
}

func printWarnings(w io.Writer, m *backup.Manifest) {
	for _, line := range m.Warnings() {
		fmt.Fprintln(w, "warning:", line)
	}
}
