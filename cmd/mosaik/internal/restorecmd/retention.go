package restorecmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

// minUncountedAge is the age of the last write from which the command warns about data that it cannot count.
const minUncountedAge = time.Hour

// addRetention adds --keep-expired to the command, and makes its restores report the data that has expired since the backup.
// Counting that data loads each collection, under a memoryGuard.
func addRetention(cmd *cobra.Command) {
	keep := cmd.Flags().Bool("keep-expired", false, "keep the data that has expired since the backup, by extending its retention by the age of the backup")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		guard := newMemoryGuard(cmd.ErrOrStderr())
		report := func(g rollback.Group) {
			g.State = guard.admit(g)
			switch name, what := names.Clean(g.Name), describeExpired(g, time.Now()); {
			case what == "":
			case *keep:
				fmt.Fprintf(cmd.ErrOrStderr(), "%s: keeping %s; a program or flag that sets the earlier retention again removes that data\n", name, what)
			default:
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s: retention will remove %s; to keep that data, delete the restored copy and restore with --keep-expired\n", name, what)
			}
		}
		cmd.SetContext(rollback.WithRetention(cmd.Context(), rollback.Retention{Keep: *keep, Inspect: report}))
		return run(cmd, args)
	}
}

// describeExpired describes the data of a group that has expired since the backup, or returns an empty string if there is none.
func describeExpired(g rollback.Group, now time.Time) string {
	kind, name, _ := strings.Cut(g.Name, " ")
	if name == collectionadmin.MetastoreName { // revocations outlast their tokens
		return ""
	}
	e, err := bridge.Collections.CountExpired(kind, g.State, g.Time, now)
	age := now.Sub(g.Time)
	// Other errors mean damage, or another state machine.
	switch {
	case age < minUncountedAge:
	case errors.Is(err, errors.ErrUnsupported):
		return fmt.Sprintf("any data that expired in the %s since the collection's last write", humanize.Duration(age))
	case errors.Is(err, errTooLarge):
		return fmt.Sprintf("any data that expired in the %s since the backup", humanize.Duration(age))
	}
	var all []string
	if e.Items > 0 && e.Estimated {
		all = append(all, "up to "+humanize.Count(e.Items, "item"))
	} else if e.Items > 0 {
		all = append(all, humanize.Count(e.Items, "item"))
	}
	if e.Entries > 0 {
		all = append(all, humanize.Count(e.Entries, "element"))
	}
	if e.DeadLetters > 0 {
		all = append(all, humanize.Count(e.DeadLetters, "dead letter"))
	}
	if e.Results > 0 {
		all = append(all, humanize.Count(e.Results, "job result"))
	}
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("%s that expired in the %s since the backup", strings.Join(all, " and "), humanize.Duration(age))
}
