package replica

import (
	"iter"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Replicas do not compute the ticks of a stored schedule, because their time zone databases may differ. Members do that, and
// send each tick together with its job. The replicas only ensure that a tick is accepted once.

const (
	// MaxStoredSchedules limits the stored schedules of a queue, and MaxStoredScheduleBytes the total size of their strings.
	MaxStoredSchedules     = 1000
	MaxStoredScheduleBytes = 4 << 20
)

// ScheduleEvent is the argument of [Replica.Notify] after a stored schedule was set or resumed.
const ScheduleEvent = "\xffschedules"

// Timing defines the ticks of a stored schedule: either Cron and TimeZone, or Every.
type Timing struct {
	Cron, TimeZone string
	Every          time.Duration
}

// ScheduleDefinition is the part of a stored schedule that its writer chooses.
type ScheduleDefinition struct {
	Timing
	CatchUp int

	// The following fields are the template of the jobs, and mean the same as for an Enqueue.
	Key, Priority, Value string
	Delay, UniqueFor     time.Duration
	Unique               bool
}

// Fields implements [wirefmt.Message].
func (d *ScheduleDefinition) Fields(c *wirefmt.Coder) {
	for _, text := range []*string{&d.Cron, &d.TimeZone, &d.Key, &d.Priority, &d.Value} {
		c.Text(text, maxTextSize)
	}
	for _, duration := range []*time.Duration{&d.Every, &d.Delay, &d.UniqueFor} {
		wirefmt.Int(c, duration, math.MaxInt64)
	}
	wirefmt.Int(c, &d.CatchUp, math.MaxInt32)
	c.Bool(&d.Unique)
}

func (d *ScheduleDefinition) size() int {
	return len(d.Cron) + len(d.TimeZone) + len(d.Key) + len(d.Priority) + len(d.Value)
}

// StoredSchedule is a schedule whose jobs the members of a queue enqueue.
type StoredSchedule struct {
	Name string
	ScheduleDefinition
	// Type is the type of the template's value; see Value.Type.
	Type   uint16
	Paused bool
	// Revision identifies the operation that has changed the schedule last. Ticks count as changes.
	Revision uint64
	// After is the time after which ticks are still to be enqueued, and Last is the latest enqueued tick or zero. Both are in
	// Unix nanoseconds.
	After, Last int64

	observed observedTicks // not encoded
}

// Fields implements [wirefmt.Message].
func (s *StoredSchedule) Fields(c *wirefmt.Coder) {
	c.Text(&s.Name, maxTextSize)
	s.ScheduleDefinition.Fields(c)
	wirefmt.Uint(c, &s.Type)
	if s.Type == 0 || s.Type > maxTypes {
		c.Fail("invalid type index %d", s.Type)
	}
	c.Bool(&s.Paused)
	wirefmt.Uint(c, &s.Revision)
	timeField(c, &s.After)
	timeField(c, &s.Last)
}

// SetScheduleOp returns an operation that stores a schedule. An existing schedule stays paused if it is, and loses no tick
// unless its Timing changes. The whole command fails with [QueueFull] if the queue has no room for the schedule.
func SetScheduleOp(name string, d ScheduleDefinition) Op {
	return Op{Act: SetSchedule, Key: Text(name), Value: Text(wirefmt.Append(nil, &d))}
}

// PauseScheduleOp returns an operation that pauses or resumes a schedule. A schedule has no ticks while it is paused. The
// result's OK reports whether the schedule exists.
func PauseScheduleOp(name string, paused bool) Op {
	return Op{Act: PauseSchedule, Key: Text(name), At: flag(paused)}
}

// TickCommand returns the command that advances the schedule to a tick, and enqueues a job under each encoded key. The command
// fails with [CheckFailed] if the schedule has changed since it was read, or if the tick is not due. Otherwise the result's Token
// is the new Revision.
func (s *StoredSchedule) TickCommand(schema *Schema, tick int64, keys ...string) Command {
	ops := []Op{{Act: TickSchedule, Key: Text(s.Name), At: s.Revision, With: uint64(tick)}}
	for _, key := range keys {
		push := Op{Key: Text(key), To: Text(s.Priority), Value: Text(s.Value), TTL: int64(s.Delay)}
		ops = append(ops, EnqueueOp(push, s.Unique, s.UniqueFor))
	}
	typ := RowType{schema.Key, schema.Priority, schema.Type(s.Type)}
	return NewCommand(typ.Digest(), ops...)
}

// Schedules returns the stored schedules in the order of their names.
func (q *Queue) Schedules() iter.Seq[StoredSchedule] {
	return func(yield func(StoredSchedule) bool) {
		if q.managed == nil {
			return
		}
		for e := range q.managed.schedules.all() {
			if !yield(e.value) {
				return
			}
		}
	}
}

// Schedule returns the stored schedule with a name.
func (q *Queue) Schedule(name string) (StoredSchedule, bool) {
	if q.managed == nil {
		return StoredSchedule{}, false
	}
	e, ok := q.managed.schedules.get(name)
	return e.value, ok
}

// HasSchedules reports whether the collection is a queue with stored schedules.
func (r *Replica) HasSchedules() bool {
	return r.format >= Format6 && r.Managed() && r.Queue().managed.schedules.len() > 0
}

// acceptsTick reports whether a TickSchedule may be executed.
func (m *managedState) acceptsTick(op *operation, now int64) bool {
	e, ok := m.schedules.get(op.key)
	return ok && e.value.Revision == op.revision() && !e.value.Paused && op.instant() > e.value.After && op.instant() <= now
}

// applyScheduleOp executes an operation on a stored schedule.
func (m *managedState) applyScheduleOp(r *Replica, op *operation, typ uint16, res *Result) {
	e, exists := m.schedules.get(op.key)
	s, now := e.value, max(r.applied.Time, 0)
	res.OK = exists
	switch {
	case op.act == SetSchedule:
		var d ScheduleDefinition
		if typ == 0 || wirefmt.Decode([]byte(op.value), &d) != nil || !m.hasRoomFor(op.key, &d) {
			res.Problem = QueueFull
			return
		}
		if !exists || d.Timing != s.Timing {
			s.After = now
		}
		s.observed.complete = s.observed.complete || !exists
		s.Name = op.key
		s.ScheduleDefinition = d
		s.Type = typ
	case !exists:
		return
	case op.act == DeleteSchedule:
		m.schedules.remove(op.key)
		r.changed = r.applied.Version
		return
	case op.act == PauseSchedule:
		if s.Paused && !op.pauses() {
			s.After = now
		}
		s.Paused = op.pauses()
	case op.act == TickSchedule:
		s.After = op.instant()
		s.Last = op.instant()
		res.Token = r.sequence()
		r.Queue().observeTick(r, &s)
	}
	s.Revision, r.changed = r.sequence(), r.applied.Version
	m.schedules.set(op.key, s, 0)
	if op.act != TickSchedule {
		r.notify(ScheduleEvent)
	}
}

// hasRoomFor reports whether the limits hold after a schedule is added or replaced.
func (m *managedState) hasRoomFor(name string, d *ScheduleDefinition) bool {
	n, size := 1, len(name)+d.size()
	for e := range m.schedules.all() {
		if e.key != name {
			n, size = n+1, size+len(e.key)+e.value.size()
		}
	}
	return n <= MaxStoredSchedules && size <= MaxStoredScheduleBytes
}
