package replica

import (
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// Format is the level of a collection's state and commands. It only increases, with a command that has a higher
// [Command.Format]. Package member converts a collection to [LatestFormat] before it sends any other command. The lower formats
// remain, because a stored command must yield the same state and the same snapshot as when it was committed.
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
	// Format6 adds schedules, results, trims, protected retention and [Identity.Batch].
	Format6 Format = 6
	// Format7 adds the outcomes of steps, job numbers, the bounds of batches and ephemeral entries.
	Format7 Format = 7
	// Format8 adds the digests of steps and UpdateEntry.
	Format8 Format = 8
	// Format9 adds large values; see [Command.HasLargeValue]. Only a command with such a value raises a collection to it.
	Format9 Format = groupformat.LargeValues
	// Format10 exempts the internal sources from [MaxSources]. Only a collection that is near that limit is raised to it.
	Format10 Format = 10

	// LatestFormat is the format to which all collections are converted.
	LatestFormat = Format8
)

// Fields implements [wirefmt.Message].
func (f *Format) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, f)
	if *f < Format5 || *f > Format10 {
		c.Fail("unknown format %d", *f)
	}
}

// Format returns the format of the collection.
func (r *Replica) Format() Format { return max(r.format, impliedFormat(r.Managed(), r.Deduplicates())) }

// impliedFormat returns the lowest format that has the given features.
func impliedFormat(managed, deduplicates bool) Format {
	switch {
	case deduplicates:
		return FormatDeduplicated
	case managed:
		return FormatManaged
	default:
		return 0
	}
}

// CommandFormat returns the format that a collection has after an encoded command, and at least floor. It decodes the command
// only if the trailer indicates a higher format.
func CommandFormat(src []byte, floor Format) Format {
	if len(src) < 3 {
		return floor
	}
	level := src[len(src)-1]
	indicated := impliedFormat(level == levelManaged, level == levelIdentity)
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

// format returns the lowest [Command.Format] with which all fields of o are encoded. o may be nil.
func (o *Identity) format() Format {
	switch {
	case o == nil:
		return 0
	case o.Step != nil:
		return Format7
	case o.Batch != nil:
		return Format6
	case o.Item != nil, o.After != 0, o.Name != "":
		return Format5
	default:
		return 0
	}
}

// The sizes in bytes above which an operation and a job's result need Format9. Stored logs depend on them.
const (
	maxOpBeforeFormat9     = 1 << 20
	maxResultBeforeFormat9 = 256 << 10
)

// HasLargeValue reports whether a command has an operation or a job's result that needs Format9. The codec gives such a command
// that format.
func (c *Command) HasLargeValue() bool {
	for i := range c.Do {
		if op := &c.Do[i]; op.Size() > maxOpBeforeFormat9 || (op.Act == Complete && len(op.Value) > maxResultBeforeFormat9) {
			return true
		}
	}
	return false
}

// sizeFormat returns the lowest [Command.Format] that allows the size of a command's values.
func (c *Command) sizeFormat() Format {
	if c.HasLargeValue() {
		return Format9
	}
	return 0
}

// maxMergedSize returns the size in bytes up to which a value preserves unknown fields. Replicas must agree on it.
func (f Format) maxMergedSize() int {
	if f < Format9 {
		return 2 * maxOpBeforeFormat9
	}
	return maxTextSize
}

// NeedsConversion reports whether a version 2 replica would execute the command, but ignore a part of its meaning: its Identity,
// the type that must hold a removed JSON value, or the import of a failed job.
func (c *Command) NeedsConversion() bool {
	return c.Identity != nil || c.Managed || c.HasLargeValue() || slices.ContainsFunc(c.Do, func(op Op) bool {
		removes := op.Act == PopMin || op.Act == PopMax || op.Act == Remove
		return (removes && op.Value != "") || (op.Act == Push && op.To == TopPriority)
	})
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
