package replica

// Size returns the total length of the encoded keys, priorities and values, in bytes. It includes expired rows that no
// command has removed yet.
func (r *Replica) Size() int64 { return r.size }

// Quota returns the limit on Size, or zero if there is none; for a log, see [Log.MaxBytes]. Writers enforce it before they propose a command. Apply
// does not, so that replicas of all releases have the same rows.
func (r *Replica) Quota() int64 {
	if l, ok := r.rows.(*Log); ok {
		return l.MaxBytes()
	}
	return r.quota
}

// account adds the effect of a change to the size.
func (r *Replica) account(c *Change) {
	if c.Kind == ChangeCleared {
		r.size = 0
		return
	}
	if c.New.Type != 0 {
		r.size += int64(len(c.Key) + len(c.Priority) + len(c.New.Data))
	}
	if c.Old.Type != 0 {
		r.size -= int64(len(c.Key) + len(c.OldPriority) + len(c.Old.Data))
	}
}

// maxNumberSize is the largest encoding of a number, in bytes.
const maxNumberSize = 10

// MaxGrowth returns an upper bound on the bytes that the command adds to the size of a collection.
func (c *Command) MaxGrowth() (n int64) {
	for i := range c.Do {
		switch op := &c.Do[i]; op.Act {
		case Put, PutEphemeral, UpdateEntry, Edit, Insert, Replace, Push, Schedule, Enqueue, SetPriority, SetValue:
			n += int64(op.Size())
		case Add:
			n += int64(len(op.Key) + maxNumberSize)
		}
	}
	return n
}

// DryRun applies a command to f, which must be a private copy. It returns the size before and after the command, and
// whether the command's checks held. Neither size includes rows that have expired at now. The command's Since, History,
// Turn and Identity are ignored.
func (f *Frozen) DryRun(c Command, now int64) (before, after int64, held bool) {
	at := LogPosition{Version: f.applied.Version + 1, Time: now}
	f.Apply(at, &Command{})
	before = f.size
	c.Since = 0
	c.History = 0
	c.Turn = 0
	c.Identity = nil
	held = f.Apply(at, &c).Problem == None
	return before, f.size, held
}
