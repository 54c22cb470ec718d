package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
)

// ScheduleSpec describes the ticks of a schedule that a queue stores; see [PriorityQueue.SetSchedule]. It has either Cron or
// Every.
type ScheduleSpec struct {
	// Name identifies the schedule within the queue. It has 1 to 256 bytes of printable text without a slash.
	Name string
	// Cron is an expression for [Cron], and TimeZone is the IANA name of its location, such as "Europe/Berlin". The default is
	// UTC. The members of the queue need that location; a program on a host without a time zone database imports time/tzdata.
	Cron, TimeZone string
	// Every is an interval for [Every]. The minimum is 10 ms.
	Every time.Duration
	// CatchUp is as in [Periodic].
	CatchUp int
}

// ScheduleInfo describes a stored schedule. Times are on the group's clock.
type ScheduleInfo struct {
	ScheduleSpec
	// Job is the template of the schedule's jobs.
	Job    JobSpec[JSON, JSON, JSON]
	Paused bool
	// Last is the latest tick that was enqueued, or zero. Next is the tick after it. Next is in the past while the queue has no
	// room for the job, and zero if the schedule is paused or has an Error.
	Last, Next time.Time
	// Error is why the member that was asked cannot compute the ticks, such as an unknown time zone. It is usually empty.
	Error string
}

// maxTemplateSize limits the encoded key, priority and value of a schedule's template, in bytes.
const maxTemplateSize = 256 << 10

// Validate returns the error with which SetSchedule would reject the specification, or nil.
func (s ScheduleSpec) Validate() error {
	_, err := s.resolve()
	return err
}

// resolve validates and normalizes the specification, and fills in its defaults.
func (s ScheduleSpec) resolve() (ScheduleSpec, error) {
	s.Name, s.Cron, s.TimeZone = input.Text(s.Name), strings.Join(strings.Fields(input.Text(s.Cron)), " "), input.Text(s.TimeZone)
	s.CatchUp = cmp.Or(s.CatchUp, 1)
	isInvalid := func(r rune) bool { return r == '/' || r == utf8.RuneError || !unicode.IsPrint(r) }
	switch {
	case s.Name == "" || len(s.Name) > maxScheduleName:
		return s, fmt.Errorf("the name of a schedule must have 1 to %d bytes", maxScheduleName)
	case s.Name == "." || s.Name == ".." || strings.ContainsFunc(s.Name, isInvalid):
		return s, fmt.Errorf("the name %q cannot be a segment of a URL path; use printable text without a slash", s.Name)
	case (s.Cron == "") == (s.Every == 0):
		return s, errors.New("a schedule needs either a cron expression or an interval")
	case s.Cron == "" && s.TimeZone != "":
		return s, errors.New("a schedule with an interval has no time zone")
	case s.CatchUp < 0 || s.CatchUp > maxCatchUp:
		return s, fmt.Errorf("the catch-up limit %d is not between 1 and %d", s.CatchUp, maxCatchUp)
	case s.Cron != "":
		s.TimeZone = cmp.Or(s.TimeZone, "UTC")
	}
	_, err := scheduleOf(s.timing())
	return s, err
}

func (s ScheduleSpec) timing() replica.Timing {
	return replica.Timing{Cron: s.Cron, TimeZone: s.TimeZone, Every: s.Every}
}

// scheduleOf returns the ticks of a stored schedule.
func scheduleOf(t replica.Timing) (Schedule, error) {
	if t.Cron == "" {
		if t.Every < minInterval {
			return nil, fmt.Errorf("the interval %v is shorter than %v", t.Every, minInterval)
		}
		return Every(t.Every), nil
	}
	location, err := time.LoadLocation(t.TimeZone)
	if err != nil || location == time.Local || t.TimeZone == "localtime" { // these two depend on the host
		return nil, fmt.Errorf("unknown time zone %.80q: use an IANA name such as Europe/Berlin, on a host with a time zone database", t.TimeZone)
	}
	return Cron(t.Cron, location)
}

// nextTick returns the first tick after a time, or zero if there is none. Both are in Unix nanoseconds.
func nextTick(s Schedule, after int64) int64 {
	next := s.Next(time.Unix(0, after).UTC())
	if next.IsZero() || !time.Unix(0, next.UnixNano()).Equal(next) {
		return 0
	}
	return next.UnixNano()
}

// SetSchedule stores a schedule in the queue, or replaces the schedule with the same name. The queue's members enqueue a job
// from the template exactly once for each tick, so no other process has to keep running. The first tick is the one after this
// call. Repeating the call is harmless: a schedule stays paused if it is, and loses no tick unless its timing changes.
//
// The key of each job is the template's key, "@" and the tick in RFC 3339 format, such as "report@2026-01-31T03:00:00Z". An
// empty key stands for the schedule's name. A unique template keeps its key instead, so it skips the ticks at which the previous
// job is unfinished. Keys that are not strings need a unique template.
//
// A template has up to 256 KiB, and a queue stores up to 1,000 schedules with 4 MiB in total.
func (q *PriorityQueue[P, K, V]) SetSchedule(ctx context.Context, spec ScheduleSpec, template JobSpec[P, K, V]) error {
	return q.jobs.setSchedule(ctx, spec, jobRequests([]JobSpec[P, K, V]{template})[0])
}

// Schedules returns the stored schedules in the order of their names, from a linearizable read.
func (q *PriorityQueue[P, K, V]) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	return q.jobs.schedules(ctx)
}

// SetSchedulePaused pauses or resumes a stored schedule, and reports whether it exists. The ticks during a pause are skipped.
func (q *PriorityQueue[P, K, V]) SetSchedulePaused(ctx context.Context, name string, paused bool) (found bool, err error) {
	return q.jobs.changeSchedule(ctx, replica.PauseScheduleOp(name, paused))
}

// DeleteSchedule removes a stored schedule, and reports whether it existed. The jobs that it has enqueued stay in the queue.
func (q *PriorityQueue[P, K, V]) DeleteSchedule(ctx context.Context, name string) (found bool, err error) {
	return q.jobs.changeSchedule(ctx, replica.Op{Act: replica.DeleteSchedule, Key: replica.Text(name)})
}

// setSchedule implements jobCore.
func (w jobWriter) setSchedule(ctx context.Context, spec ScheduleSpec, template jobRequest) error {
	c := w.coll
	spec, err := spec.resolve()
	if err != nil {
		return c.reject(err)
	}
	if err := c.ensureDeclared(ctx); err != nil {
		return err
	}
	push, err := c.encodeRequest(&template.request)
	if err != nil {
		return err
	}
	if push.Size() > maxTemplateSize {
		return c.reject(fmt.Errorf("the template has %d bytes, and the limit is %d: %w", push.Size(), maxTemplateSize, groups.ErrTooLarge))
	}
	d := replica.ScheduleDefinition{
		Timing: spec.timing(), CatchUp: spec.CatchUp, Key: string(push.Key), Priority: string(push.To), Value: string(push.Value),
		Delay: time.Duration(push.TTL), Unique: template.unique, UniqueFor: template.uniqueFor,
	}
	switch {
	case c.types.hasStringKeys() && d.Key == encodedEmptyString:
		d.Key, err = appendToKey(c.types.current.Load().row.Key, d.Key, spec.Name)
	case !c.types.hasStringKeys() && !d.Unique:
		err = fmt.Errorf("%w: the queue's keys are not strings and cannot include the tick, so the template must be unique", codec.ErrValue)
	}
	if err != nil {
		return c.reject(err)
	}
	res, _, err := c.applyIdentified(ctx, c.command(replica.SetScheduleOp(spec.Name, d)))
	if err == nil && res.Problem == replica.QueueFull {
		return c.reject(fmt.Errorf("%w: a queue stores up to 1,000 schedules with 4 MiB in total", ErrQuotaExceeded))
	}
	return err
}

// changeSchedule implements jobCore.
func (w jobWriter) changeSchedule(ctx context.Context, op replica.Op) (found bool, err error) {
	op.Key = replica.Text(input.Text(string(op.Key)))
	res, _, err := w.coll.applyIdentified(ctx, replica.NewCommand(0, op))
	return res.OK, err
}

// schedules implements jobCore.
func (w jobWriter) schedules(ctx context.Context) ([]ScheduleInfo, error) {
	x := &schedulesExchange{stale: isStale(ctx)}
	if err := w.coll.backend.perform(ctx, x, modeOf(x.stale)); err != nil || len(x.schedules) == 0 {
		return nil, ignoreEarlierMember(err)
	}
	key, priority := keyAsJSON(x.schema.Key), keyAsJSON(x.schema.Priority)
	infos := make([]ScheduleInfo, len(x.schedules))
	for i, s := range x.schedules {
		infos[i] = ScheduleInfo{
			ScheduleSpec: ScheduleSpec{s.Name, s.Cron, s.TimeZone, s.Every, s.CatchUp},
			Job:          JobSpec[JSON, JSON, JSON]{priority(s.Priority), key(s.Key), valueAsJSON(x.schema.Type(s.Type), s.Value), s.Delay, s.Unique, s.UniqueFor},
			Paused:       s.Paused, Last: timeOrZero(s.Last), Next: timeOrZero(s.next), Error: s.problem,
		}
	}
	return infos, nil
}
