package replica

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// Format is the level of a collection's state and commands. It only increases, with a command that has a higher
// [Command.Format]. A release that does not know the format can neither apply that command nor read later snapshots, so package
// collections keeps such releases out of the collection.
//
// Each format includes the lower ones. The formats below Format5 are not encoded as numbers: they follow from [Command.Managed] and
// [Command.Identity], and from the state that these create. Command.Format is zero for them.
type Format uint8

const (
	// FormatManaged makes a queue managed.
	FormatManaged Format = 3
	// FormatDeduplicated adds deduplication.
	FormatDeduplicated Format = 4
	// Format5 adds:
	//
	//   - the names of sources, their forgotten numbers, [Identity.After], [Identity.Item] and DeleteSource;
	//   - the count of dropped dead letters;
	//   - for logs, the permanence of expiry and the mark of an estimated position.
	Format5 Format = 5
	// Format6 adds the features that docs/reference/compatibility.md lists for it.
	Format6 Format = 6
	// Format7 adds the features that docs/reference/compatibility.md lists for it.
	Format7 Format = 7
	// Format8 adds the features that docs/reference/compatibility.md lists for it.
	Format8 Format = 8

	// LatestFormat is the highest format that this release supports. CONTRIBUTING.md describes how to add one.
	LatestFormat = Format8
)

// Fields implements [wirefmt.Message].
func (f *Format) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, f)
	if *f < Format5 || *f > LatestFormat {
		c.Fail("unknown format %d", *f)
	}
}

// Format returns the format of the collection.
func (r *Replica) Format() Format { return max(r.format, ImpliedFormat(r.Managed(), r.Deduplicates())) }

// ImpliedFormat returns the lowest format that has the given features.
func ImpliedFormat(managed, deduplicates bool) Format {
	switch {
	case deduplicates:
		return FormatDeduplicated
	case managed:
		return FormatManaged
	default:
		return 0
	}
}

// ResultingFormat returns the format that a collection has at least after the command.
func (c *Command) ResultingFormat() Format {
	return max(c.Format, ImpliedFormat(c.Managed, c.Identity != nil))
}

// CommandFormat returns the ResultingFormat of an encoded command, and at least floor. It decodes the command only if the
// trailer indicates a higher format.
func CommandFormat(src []byte, floor Format) Format {
	if len(src) < 3 {
		return floor
	}
	level := src[len(src)-1]
	indicated := ImpliedFormat(level == levelManaged, level == levelIdentity)
	if start, _ := formatTrailerBounds(src); level == levelFormat && start >= 0 {
		indicated = Format(src[start])
	}
	if indicated <= floor || Codec().Decode(src, new(Command)) != nil { // a command of v0.2 can end with any byte
		return floor
	}
	return indicated
}

// raiseFormat converts the state to a higher format.
func (r *Replica) raiseFormat(f Format) {
	if r.dedup == nil {
		r.dedup = new(dedupTable)
	}
	if r.format < Format5 {
		r.dedup.startForgetting()
		if l, ok := r.rows.(*Log); ok {
			for w := range l.AllWorkers() {
				w.convertedAt = w.Next
			}
		}
	}
	r.format = f
}

// NeededFormat returns the format without which the command cannot be executed.
func (c *Command) NeededFormat() Format {
	if c.Identity.isStrictStep() || c.StartsWith(UpdateEntry) {
		return Format8
	}
	if (c.Identity != nil && c.Identity.Step != nil) || (len(c.Do) > 0 && NumberJobs <= c.Do[0].Act && c.Do[0].Act <= ExtendEntry) {
		return Format7
	}
	if c.hasFormat6QueueOp() || c.needsLogFormat6() {
		return Format6
	}
	if (c.Identity != nil && c.Identity.Batch != nil) || (len(c.Do) > 0 && c.Do[0].Act == CheckAdds) {
		return Format6
	}
	if (c.Identity != nil && (c.Identity.Item != nil || c.Identity.After != 0)) || (len(c.Do) > 0 && c.Do[0].Act == DeleteSource) {
		return Format5
	}
	return 0
}

// PreferredFormat returns the format in which the command has its whole effect. If that is higher than NeededFormat, the command
// still works as in earlier releases without it.
func (c *Command) PreferredFormat() Format {
	if c.Identity != nil && c.Identity.Name != "" {
		return Format5
	}
	for i := range c.Do {
		op := c.Do[i].plain()
		if (op.act == SeekCursor || op.act == SeekWorkers) && op.estimated() {
			return Format5
		}
	}
	return c.NeededFormat()
}

// extensionFields reads or writes what a snapshot of Format5 has after the fields of earlier formats.
func (r *Replica) extensionFields(c *wirefmt.Coder) {
	r.dedup.sourceFields(c)
	switch rows := r.rows.(type) {
	case *Queue:
		if rows.managed == nil {
			c.Fail("a queue in format %d is not managed", r.format)
			return
		}
		wirefmt.Uint(c, &rows.managed.totals.Dropped)
		if r.format >= Format6 {
			rows.managed.format6Fields(c)
		}
	case *Log:
		rows.extensionFields(c)
	}
}

// format7Fields reads or writes what a snapshot of Format7 has after its extensionFields.
func format7Fields(r *Replica, c *wirefmt.Coder) {
	r.dedup.steps.fields(c)
	switch rows := r.rows.(type) {
	case *Table:
		rows.leaseFields(c)
	case *Queue:
		rows.numberFields(c)
	case *Log:
		rows.pinFields(c)
	}
}
