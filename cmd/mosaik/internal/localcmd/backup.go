// Package localcmd implements "mosaik backup", "mosaik merge" and "mosaik advance-time", which operate on the running group
// members on this host.
package localcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/platform"
	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/status"
)

// BackupCommand returns "mosaik backup".
func BackupCommand() *cobra.Command {
	var network netflags.Network
	cmd := &cobra.Command{
		Use:   "backup NETWORK DIR",
		Short: "Back up all groups and collections of the running nodes on this host",
		Long: `Backs up each group and collection of this user's nodes on this host to a separate file in DIR, and
creates DIR if needed. The nodes keep running. Run the command as the user of the service, and with
the service's $` + local.Env + ` if it sets that variable.

Each file contains every write that was acknowledged before the group was read. Use "mosaik store
check" to verify a file, and "mosaik store restore" to restore it on a stopped node.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			net, err := openUnlisted(cmd.Context(), &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			return backupLocalGroups(cmd.Context(), net, args[0], args[1], cmd.OutOrStdout())
		},
	}
	network.Add(cmd)
	return cmd
}

// openUnlisted opens a node that can query other nodes but does not appear in their catalogs.
func openUnlisted(ctx context.Context, flags *netflags.Network, network string) (*mosaik.Network, error) {
	opts, err := flags.Options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, mosaik.WithLogger(slog.New(slog.DiscardHandler)), func(c *node.Config) error {
		c.Unlisted = true
		return nil
	})
	return mosaik.New(ctx, network, opts...)
}

// localMember is a group member on this host.
type localMember struct {
	node  mosaik.PeerID
	group status.Group
}

// backupLocalGroups writes one file into dir for each group of this user's nodes on this host. It continues after a
// failure, and prints the result for each group to out.
func backupLocalGroups(ctx context.Context, net *mosaik.Network, network, dir string, out io.Writer) error {
	byGroup, err := localMembers(ctx, net, out)
	if err != nil {
		return err
	}
	if len(byGroup) == 0 {
		return fmt.Errorf("no node of this user on this host is a member of a group in network %q", network)
	}
	if err := platform.MkdirAllSynced(dir, 0o700); err != nil {
		return err
	}
	failed := 0
	for _, members := range byGroup {
		// Try only the members that are online. Without a quorum no member can make a consistent backup, so one attempt
		// is enough to get the error.
		if online := slices.DeleteFunc(slices.Clone(members), func(m localMember) bool { return !m.group.Online }); len(online) > 0 {
			members = online
		} else {
			members = members[:1]
		}
		g := members[0].group
		path := filepath.Join(dir, fileNamePrefix(g.Name)+g.ID.Short()+".backup")
		info, err := backupGroup(ctx, net, members, path)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			failed++
			fmt.Fprintf(out, "%s (%s): %v\n", g.Name, g.ID.Short(), err)
			continue
		}
		fmt.Fprintf(out, "%s (%s): wrote the state after %s to %s\n", g.Name, g.ID.Short(), humanize.Count(info.Index, "command"), path)
	}
	if failed > 0 {
		return fmt.Errorf("failed to back up %d of %s", failed, humanize.Count(len(byGroup), "group"))
	}
	return nil
}

// localMembers queries this user's nodes on this host and returns their members, one slice per group, in the order in
// which the nodes report the groups. It prints a line to out for each node that does not respond.
func localMembers(ctx context.Context, net *mosaik.Network, out io.Writer) (byGroup [][]localMember, err error) {
	position := make(map[id.ID]int)
	queried := make(map[mosaik.PeerID]bool)
	n := node.Of(net)
	for _, dir := range local.Dirs() {
		r, err := local.Open(dir, net.NetworkID(), net.ID())
		if err != nil {
			return nil, err
		}
		found, err := r.List()
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			if queried[f.Addr.ID] {
				continue
			}
			queried[f.Addr.ID] = true
			n.Host.Learn(f.Addr)
			st, err := net.StatusOf(ctx, f.Addr.ID)
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if err != nil {
				fmt.Fprintf(out, "node %s does not respond: %v\n", f.Addr.ID.Short(), err)
				continue
			}
			for _, g := range st.Groups {
				i, known := position[g.ID]
				if !known {
					i = len(byGroup)
					position[g.ID], byGroup = i, append(byGroup, nil)
				}
				byGroup[i] = append(byGroup[i], localMember{f.Addr.ID, g})
			}
		}
	}
	return byGroup, nil
}

// backupGroup writes a backup of a group to a new file. It tries the members in order until one succeeds. The backup is
// verified while it is written, and path is created only if the backup is valid.
func backupGroup(ctx context.Context, net *mosaik.Network, members []localMember, path string) (info groups.BackupInfo, err error) {
	if _, err := os.Lstat(path); err == nil {
		return info, fmt.Errorf("%s already exists; use a new directory for each backup", path)
	}
	var errs []error
	for _, m := range members {
		err = storecmd.CreateFileAtomic(path, func(w io.Writer) error {
			pr, pw := io.Pipe()
			verified := make(chan error, 1)
			go func() {
				var err error
				if info, err = groups.CheckBackup(pr); err == nil {
					_, err = io.Copy(io.Discard, pr) // ignore trailing data
				}
				pr.CloseWithError(err)
				verified <- err
			}()
			err := node.Of(net).BackupOf(ctx, m.node, m.group.ID, io.MultiWriter(w, pw))
			pw.CloseWithError(err) // a nil error closes the pipe with io.EOF
			if verifyErr := <-verified; err == nil {
				err = verifyErr
			}
			return err
		})
		if err == nil {
			return info, nil
		}
		errs = append(errs, err)
	}
	return info, errors.Join(errs...)
}

// fileNamePrefix converts a group name into a file name prefix that ends in a dash. It replaces each character other
// than a letter or digit with a dash, and returns "" if the name has no letter or digit.
func fileNamePrefix(name string) string {
	name = strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return '-'
	}, name)
	name = strings.Trim(name, "-")
	if name == "" {
		return ""
	}
	const maxLen = 100 // bytes; file systems allow 255
	for len(name) > maxLen {
		name = name[:strings.LastIndexFunc(name, func(rune) bool { return true })]
	}
	return name + "-"
}
