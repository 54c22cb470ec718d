package main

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
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/platform"
	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
	"github.com/mosaik-go/mosaik/status"
)

func backupCommand() *cobra.Command {
	var network networkFlags
	cmd := &cobra.Command{
		Use:   "backup NETWORK DIR",
		Short: "Write all groups and collections of running nodes to files",
		Long: `Writes the state of each group and collection that the nodes of this user on this machine have, to a
file of its own in DIR, which is made if it is not there. The nodes keep running. Run it as the
user of the service, and, if that has one, with its $` + local.Env + `.

Each file has what was acknowledged anywhere before the command read it. "mosaik store check" reads
a file, and "mosaik store restore" puts it into the store of a stopped node, one after the other.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			net, err := openUnlisted(cmd.Context(), &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			return backupNodes(cmd.Context(), net, args[0], args[1], cmd.OutOrStdout())
		},
	}
	network.add(cmd)
	return cmd
}

// openUnlisted opens a node that talks to the nodes of this host without joining their network.
func openUnlisted(ctx context.Context, flags *networkFlags, network string) (*mosaik.Network, error) {
	opts, err := flags.options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, mosaik.WithLogger(slog.New(slog.DiscardHandler)), func(c *node.Config) error {
		c.Unlisted = true
		return nil
	})
	return mosaik.New(ctx, network, opts...)
}

// holder is a node of this machine that has a group.
type holder struct {
	node  mosaik.PeerID
	group status.Group
}

// backupNodes writes the groups of all nodes of this user on this machine.
func backupNodes(ctx context.Context, net *mosaik.Network, network, dir string, out io.Writer) error {
	holders, err := localGroups(ctx, net, out)
	if err != nil {
		return err
	}
	if len(holders) == 0 {
		return fmt.Errorf("no node of this user on this machine is in network %q and has a group", network)
	}
	if err := platform.MkdirAllSynced(dir, 0o700); err != nil {
		return err
	}
	failed := 0
	for _, all := range holders {
		// Without a majority no node can tell what was acknowledged: the first one reports that.
		if online := slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return !h.group.Online }); len(online) > 0 {
			all = online
		} else {
			all = all[:1]
		}
		g := all[0].group
		path := filepath.Join(dir, fileName(g.Name)+g.ID.Short()+".backup")
		info, err := backupGroup(ctx, net, all, path)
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
		return fmt.Errorf("%s of %d not written", humanize.Count(failed, "group"), len(holders))
	}
	return nil
}

// localGroups returns the nodes of this user on this machine that have each group, in the order of the first node's status.
// It tells of nodes that do not answer.
func localGroups(ctx context.Context, net *mosaik.Network, out io.Writer) (holders [][]holder, err error) {
	position := make(map[id.ID]int)
	asked := make(map[mosaik.PeerID]bool)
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
			if asked[f.Addr.ID] {
				continue
			}
			asked[f.Addr.ID] = true
			n.Host.Learn(f.Addr)
			st, err := net.StatusOf(ctx, f.Addr.ID)
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			if err != nil {
				fmt.Fprintf(out, "node %s does not answer: %v\n", f.Addr.ID.Short(), err)
				continue
			}
			for _, g := range st.Groups {
				i, known := position[g.ID]
				if !known {
					i = len(holders)
					position[g.ID], holders = i, append(holders, nil)
				}
				holders[i] = append(holders[i], holder{f.Addr.ID, g})
			}
		}
	}
	return holders, nil
}

// backupGroup writes the state of a group to a new file, from the first node that can give it. The file has its name only
// when the backup was read to its end.
func backupGroup(ctx context.Context, net *mosaik.Network, from []holder, path string) (info groups.BackupInfo, err error) {
	if _, err := os.Lstat(path); err == nil {
		return info, fmt.Errorf("%s exists already: write each backup into a directory of its own", path)
	}
	var errs []error
	for _, h := range from {
		err = newFile(path, func(w io.Writer) error {
			check, written := io.Pipe()
			checked := make(chan error, 1)
			go func() {
				var err error
				if info, err = groups.CheckBackup(check); err == nil {
					_, err = io.Copy(io.Discard, check) // what comes behind it does not count
				}
				check.CloseWithError(err)
				checked <- err
			}()
			err := node.Of(net).BackupOf(ctx, h.node, h.group.ID, io.MultiWriter(w, written))
			written.CloseWithError(err) // nil: the end
			if bad := <-checked; err == nil {
				err = bad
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

// fileName makes a name of a group the beginning of a file's name: what is neither a letter nor a digit becomes a dash.
func fileName(name string) string {
	name = strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return '-'
	}, name)
	if name = strings.Trim(name, "-"); name == "" {
		return ""
	}
	const most = 100 // bytes; file systems allow 255
	for len(name) > most {
		name = name[:strings.LastIndexFunc(name, func(rune) bool { return true })]
	}
	return name + "-"
}
