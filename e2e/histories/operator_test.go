package histories

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

var (
	mergePattern   = regexp.MustCompile(`(?:up to ([\d,]+) writes? of \w+ without a copy, run )?("mosaik merge [^"]*?(\w+) --keep (\w+)( --drop-writes)? --yes")`)
	recoverPattern = regexp.MustCompile(`"mosaik recover[^"]*"`)
	// stoppedNodePattern matches the advice for a node that must stop first.
	stoppedNodePattern = regexp.MustCompile(`mosaik store |restart this process`)
)

// maxCommands limits the commands for one group. Each further history may need a recovery and a merge.
const maxCommands = 8

// command is a command that the status of a host prints.
type command struct {
	host *host
	text string

	// The following fields are zero for a recovery.
	drop, keep string
	dropWrites bool
	dropped    int // the number of writes that are dropped without a copy, according to the advice
}

// advice returns the reason and the notes of a group on a member.
func (h *host) advice(g group) string {
	s := h.report(g)
	return s.Reason + "; " + strings.Join(s.Notes, "; ")
}

// merges returns the merges that the status of a member prints.
func (h *host) merges(g group) (commands []command) {
	for _, m := range mergePattern.FindAllStringSubmatch(h.advice(g), -1) {
		c := command{host: h, text: m[2], drop: m[3], keep: m[4], dropWrites: m[5] != ""}
		if m[1] != "" {
			c.dropped = must(strconv.Atoi(strings.ReplaceAll(m[1], ",", "")))
		}
		commands = append(commands, c)
	}
	return commands
}

// groupService is the part of a node that runs the commands.
type groupService interface {
	node.Service
	node.Merger
	node.Recoverer
}

// perform does what the command line tool does with a command.
func (c command) perform(ctx context.Context, g group) error {
	service, err := node.Attach(node.Of(c.host.net), "groups", func(*node.Node) (groupService, error) {
		return nil, errors.New("the node has no groups")
	})
	if err != nil {
		return err
	}
	s := c.host.status(g)
	if c.keep == "" {
		_, err = service.Recover(ctx, s.Group, true)
		return err
	}
	other := c.drop
	if other == s.History {
		other = c.keep
	}
	return service.Merge(ctx, s.Group, node.MergeOrder{History: other, Keep: c.keep, DropWrites: c.dropWrites})
}

// followAdvice types the commands that the status prints, until all groups serve in one history. The commands must work, keep the
// writes of the original history, and drop other writes only with a copy or as announced.
func (r *run) followAdvice() {
	for _, g := range allGroups {
		// A split log has no original, and its remedy is to delete a store.
		if !r.Failed() && !r.isSettled(g) && !r.oracle.hasSplitLogs(g) {
			r.operate(g)
		}
	}
}

func (r *run) isSettled(g group) bool {
	members := filter(r.hosts, (*host).isMember)
	return united(g, members) && all(members, func(h *host) bool { return len(h.status(g).Conflicts) == 0 })
}

func (r *run) operate(g group) {
	o := r.oracle
	o.observe()
	writes, original, announced := o.kept(g), o.originalWrites(g), 0
	for range maxCommands {
		c, ok := r.nextCommand(g)
		if !ok {
			break
		}
		r.record("type %s for the %s on %v, whose status is: %s", c.text, g, c.host, c.host.advice(g))
		if c.keep == "" {
			o.recovered[g], o.outcomes[typedRecovery] = true, true
		} else {
			o.outcomes[typedMerge] = true
		}
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		err := c.perform(ctx, g)
		cancel()
		if err != nil {
			r.Errorf("%s for the %s on %v: %v", c.text, g, c.host, err)
			return
		}
		announced += c.dropped
		eventually(busyTime, func() bool { return r.isSettled(g) })
		o.observe()
	}
	needsStop := func(h *host) bool { return h.isMember() && stoppedNodePattern.MatchString(h.advice(g)) }
	if slices.ContainsFunc(r.hosts, needsStop) {
		o.outcomes[needsStoppedNode] = true
	} else if !eventually(recoveryTimeout, func() bool { return r.isSettled(g) }) { // some waits end by themselves
		r.Errorf("the %s does not serve in one history, although the operator has followed the advice", g)
	}
	time.Sleep(time.Second) // for the followers to apply the last writes
	o.checkAdvice(g, writes, original, announced)
}

// nextCommand returns the command that an operator types next. The operator resolves conflicts first, and recovers a history on a host
// that has its data. Where the status leaves the choice, the operator prefers a history with writes, and then the oldest.
func (r *run) nextCommand(g group) (command, bool) {
	o, members := r.oracle, filter(r.hosts, (*host).isMember)
	preference := func(a, b string) int { return o.rank(g, a).Compare(o.rank(g, b)) }
	slices.SortStableFunc(members, func(a, b *host) int { return preference(a.status(g).History, b.status(g).History) })
	for _, h := range members {
		merges := h.merges(g)
		if len(merges) == 0 {
			continue
		}
		c := slices.MinFunc(merges, func(a, b command) int { return preference(a.keep, b.keep) })
		members = o.membersOf(g, c.keep)
		if slices.ContainsFunc(members, func(h *host) bool { return h.status(g).Role == groups.Leader }) {
			return c, true
		}
		break // the history to keep needs a recovery first
	}
	for _, h := range members {
		s := h.status(g)
		advice := h.advice(g)
		if s.History != "" {
			advice += diagnose.For(h.report(g).Code).Action // "mosaik status" prints it below the reason
		} else if members[0].status(g).History != "" {
			break // an empty host starts the group only if no host has the data
		}
		if text := recoverPattern.FindString(advice); text != "" && s.Leader.IsZero() {
			return command{host: h, text: text}, true
		}
	}
	return command{}, false
}

// rank orders histories by the operator's preference. It is the time of the bootstrap, or later for a history without writes.
func (o *oracle) rank(g group, history string) time.Time {
	from := cmp.Or(o.origins[g][history], &origin{observed: time.Now().Add(time.Hour)})
	if len(o.writesOf(g, history)) == 0 {
		return from.observed.Add(24 * time.Hour)
	}
	return from.observed
}

// writesOf returns the acknowledged writes that the running members of a history have applied.
func (o *oracle) writesOf(g group, history string) []*write {
	if history == "" {
		return nil
	}
	members := o.membersOf(g, history)
	return slices.DeleteFunc(o.kept(g), func(w *write) bool {
		return all(members, func(h *host) bool { return !o.attached[h].replicas[g].applied[w] })
	})
}

// originalWrites returns the writes of the oldest history. One in memory that has never had several voters may be a mere trial.
func (o *oracle) originalWrites(g group) []*write {
	for history, from := range o.origins[g] {
		if len(o.membersOf(g, history)) > 0 && o.isOldest(g, history) && (o.medium == onDisk || from.severalVoters) {
			return o.writesOf(g, history)
		}
	}
	return nil
}

// checkAdvice checks what has become of the writes that existed before the operator's commands.
func (o *oracle) checkAdvice(g group, writes, original []*write, announced int) {
	o.observe()
	serving := filter(o.hosts, func(h *host) bool { return h.isMember() && h.status(g).Online })
	isServed := func(w *write) bool {
		return o.exists(w) && all(serving, func(h *host) bool { return o.attached[h].replicas[g].applied[w] })
	}
	if lost := slices.DeleteFunc(original, isServed); len(lost) > 0 {
		o.Errorf("the advice has lost %d writes of the original history of the %s; the first is %v", len(lost), g, lost[0].sale)
	}
	var copies [][]byte
	for _, h := range filter(o.hosts, func(h *host) bool { return h.dir != "" }) {
		for _, path := range savedCopies(h.dir) {
			copies = append(copies, must(os.ReadFile(path)))
		}
	}
	isKept := func(w *write) bool {
		return o.exists(w) || slices.ContainsFunc(copies, func(b []byte) bool { return bytes.Contains(b, []byte(w.Buyer)) })
	}
	if dropped := slices.DeleteFunc(writes, isKept); len(dropped) > announced {
		o.Errorf("the advice has dropped %d writes of the %s without a copy, and has announced %d; the first is %v",
			len(dropped), g, announced, dropped[0].sale)
	}
}
