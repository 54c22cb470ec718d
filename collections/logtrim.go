package collections

import (
	"cmp"
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// logTrimPoint resolves the position of a trim, linearizably. It also returns the history in which the offset is valid.
type logTrimPoint struct {
	logread.Locate
	history uint64
}

func (*logTrimPoint) method() method             { return methodLogTrimPoint }
func (x *logTrimPoint) request(c *wirefmt.Coder) { x.Position.Fields(c) }

func (x *logTrimPoint) response(c *wirefmt.Coder) {
	x.ResponseFields(c)
	c.Fixed64(&x.history)
}

func (x *logTrimPoint) serve(ctx context.Context, m *member, _ func() error) error {
	return m.readLog(ctx, groups.Strong, func(sm *stateMachine) { x.history = sm.data.History().Number() }, x.Resolve)
}

// trim implements logStore.
func (l *logCore) trim(ctx context.Context, before Position) error {
	id, err := writeIDOf(ctx)
	if err != nil {
		return err
	}
	x := &logTrimPoint{Locate: logread.Locate{Position: before.at}}
	if err := l.call(ctx, x, modeOf(false)); err != nil {
		return asNotApplied(err)
	}
	if x.Diverged {
		return notApplied(ErrHistoryChanged)
	}
	if err := checkNotBeyondEnd(&x.Locate); err != nil {
		return err
	}
	request := replica.NewCommand(0, replica.Op{Act: replica.Trim, Key: replica.Text(before.String())}) // a repetition may resolve it differently
	cmd := replica.NewCommand(0, replica.TrimOp(x.At.Offset, x.history))
	cmd.Identity = id.identity(&request, 0)
	res, _, err := l.coll.backend.apply(ctx, cmd)
	if err == nil && res.Problem == replica.CheckFailed {
		return notApplied(ErrHistoryChanged)
	}
	return err
}

var errObsoleteRewrite = errors.New("the part has changed since it was read")

// executeCleanup executes a command, which removes expired entries like every command. In a log, the command also rewrites a part that
// holds removed items, if that is due.
func executeCleanup(ctx context.Context, c *member) error {
	var cmd replica.Command
	var readErr error
	if c.kind == kindLog {
		cmd, readErr = rewriteCommand(ctx, c)
	}
	res, err := c.group.Execute(ctx, cmd)
	if err == nil && len(cmd.Do) > 0 && !res.Value.OK {
		err = errObsoleteRewrite
	}
	return cmp.Or(err, readErr)
}

// rewriteCommand returns the command with the replica.RewritePart that is due, or else an empty command.
func rewriteCommand(ctx context.Context, c *member) (cmd replica.Command, err error) {
	var history uint64
	err = c.readLog(ctx, groups.Weak, func(m *stateMachine) { history = m.data.History().Number() }, func(v *logread.View) error {
		v.ReadBestEffort(ctx) // another member rewrites a part that is damaged here
		op, due, err := v.NextRewrite(v.Read, v.Now, history)
		if due {
			cmd = replica.NewCommand(0, op)
			cmd.Format = cmd.NeededFormat()
		}
		return err
	})
	return cmd, err
}
