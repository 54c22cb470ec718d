package exchange

import (
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// CursorWait waits for up to LogPollTimeout until a cursor has no active reader.
type CursorWait struct {
	Name string
	Free bool
}

func (*CursorWait) method() method              { return methodCursorWait }
func (x *CursorWait) request(c *wirefmt.Coder)  { c.Text(&x.Name, replica.MaxNameSize) }
func (x *CursorWait) response(c *wirefmt.Coder) { c.Bool(&x.Free) }

// LogLocate serves a logread.Locate.
type LogLocate struct{ logread.Locate }

func (*LogLocate) method() method              { return MethodLogLocate }
func (x *LogLocate) request(c *wirefmt.Coder)  { x.RequestFields(c) }
func (x *LogLocate) response(c *wirefmt.Coder) { x.ResponseFields(c) }

// LogRead serves a logread.Batch. If the member has no items yet, it waits for up to LogPollTimeout.
type LogRead struct{ *logread.Batch }

func (*LogRead) method() method              { return methodLogRead }
func (x *LogRead) request(c *wirefmt.Coder)  { x.RequestFields(c) }
func (x *LogRead) response(c *wirefmt.Coder) { x.ResponseFields(c) }

// LogReads reads a batch and the following batches, each as a chunk. The response has no items.
type LogReads struct{ LogRead }

func (*LogReads) method() method { return methodLogReads }

// LogInspect reads a LogInfo.
type LogInspect struct {
	Stale bool
	Info  LogInfo
}

func (*LogInspect) method() method             { return methodLogInspect }
func (x *LogInspect) request(c *wirefmt.Coder) { c.Bool(&x.Stale) }

func (x *LogInspect) response(c *wirefmt.Coder) { jsonField(c, &x.Info, "description of a log") }

// LogAwaitJobs waits until a claim would make progress, and prepares that claim.
type LogAwaitJobs struct {
	Name string
	// OrderBy is the field by which the group must be ordered, or empty if any group will do.
	OrderBy string
	// Demand is the number of jobs that the caller wants.
	Demand int
	Wait   time.Duration
	// Strong makes the first check linearizable.
	Strong bool
	// Identity identifies the caller's claim, or is nil. A claim that is a repetition is always ready.
	Identity *replica.Identity

	Ready bool
	// Missing reports that there is no such group.
	Missing bool
	Ahead   replica.Lookahead
}

func (*LogAwaitJobs) method() method { return methodLogAwaitJobs }

func (x *LogAwaitJobs) request(c *wirefmt.Coder) {
	c.Text(&x.Name, replica.MaxNameSize)
	c.Text(&x.OrderBy, replica.MaxNameSize)
	wirefmt.Int(c, &x.Demand, replica.MaxClaims)
	wirefmt.Int(c, &x.Wait, LogPollTimeout)
	c.Bool(&x.Strong)
	if optionalField(c, &x.Identity) {
		x.Identity.Fields(c)
	}
}

func (x *LogAwaitJobs) response(c *wirefmt.Coder) {
	c.Bool(&x.Ready)
	c.Bool(&x.Missing)
	if !c.Writes() {
		x.Ahead = replica.Lookahead{}
	}
	x.Ahead.Fields(c)
}

// LogFetch reads the items of jobs. The response has the first of them, up to about logread.MaxBatch bytes.
type LogFetch struct {
	Name string
	// Offsets selects the jobs of a claim that has a version. If it is empty, the dead letters after the offset after are selected.
	Offsets []uint64
	Version groups.Index
	After   uint64
	Stale   bool

	Items []FetchedJob
	Types []string
}

func (*LogFetch) method() method { return methodLogFetch }

func (x *LogFetch) request(c *wirefmt.Coder) {
	c.Text(&x.Name, replica.MaxNameSize)
	wirefmt.List(c, &x.Offsets, replica.MaxClaims, 1, func(offset *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, offset) })
	wirefmt.Uint(c, &x.Version)
	wirefmt.Uint(c, &x.After)
	c.Bool(&x.Stale)
}

func (x *LogFetch) response(c *wirefmt.Coder) {
	wirefmt.List(c, &x.Items, replica.MaxClaims, 1, func(j *FetchedJob, c *wirefmt.Coder) {
		wirefmt.Uint(c, &j.Offset)
		wirefmt.Uint(c, &j.Job.Attempts)
		c.Text(&j.Job.Worker, groups.MaxCallBytes)
		c.Text(&j.Job.LastError, replica.MaxErrorSize)
		TimeField(c, &j.Job.Since)
		c.Bytes((*[]byte)(&j.Record), logread.MaxResponse)
	})
	logread.TypeListFields(c, &x.Types)
}

// LogFetchByClaim is a LogFetch that a client sends together with its claim, before it knows the offsets. The member waits for up to
// LogPollTimeout until it has applied the claim in a slot. The response has no items if the member has no result for that claim.
type LogFetchByClaim struct {
	LogFetch
	Slot replica.Identity
}

func (*LogFetchByClaim) method() method { return methodLogFetchByClaim }

func (x *LogFetchByClaim) request(c *wirefmt.Coder) {
	c.Text(&x.Name, replica.MaxNameSize)
	x.Slot.Fields(c)
}

// LogPollTimeout is how long a member holds a request for which it has nothing yet.
const LogPollTimeout = 5 * time.Second

// LogItemMark reads the fields of a replica.ItemMark that do not depend on the item. A member that is behind only knows of fewer
// finished items.
type LogItemMark struct {
	Group  string
	Choice uint64 // see replica.Workers.Finished

	History uint64 // see replica.History.Number
	Mark    replica.ItemMark
}

func (*LogItemMark) method() method { return methodLogItemMark }

func (x *LogItemMark) request(c *wirefmt.Coder) {
	c.Text(&x.Group, replica.MaxNameSize)
	c.Fixed64(&x.Choice)
}

func (x *LogItemMark) response(c *wirefmt.Coder) {
	c.Fixed64(&x.History)
	x.Mark.Fields(c)
}

// LogTrimPoint resolves the position of a trim, linearizably. It also returns the history in which the offset is valid.
type LogTrimPoint struct {
	logread.Locate
	History uint64
}

func (*LogTrimPoint) method() method             { return methodLogTrimPoint }
func (x *LogTrimPoint) request(c *wirefmt.Coder) { x.Position.Fields(c) }

func (x *LogTrimPoint) response(c *wirefmt.Coder) {
	x.ResponseFields(c)
	c.Fixed64(&x.History)
}

// LogPlanMove serves replica.Workers.PlanMove, linearizably. A member of v0.15 lacks it; see [IsUnsupported].
type LogPlanMove struct {
	Name string
	To   uint64

	Move replica.Move
	Jobs []replica.SkippedJob
}

func (*LogPlanMove) method() method { return methodLogPlanMove }

func (x *LogPlanMove) request(c *wirefmt.Coder) {
	c.Text(&x.Name, replica.MaxNameSize)
	wirefmt.Uint(c, &x.To)
}

func (x *LogPlanMove) response(c *wirefmt.Coder) {
	jsonField(c, &x.Move, "effect of a move")
	wirefmt.List(c, &x.Jobs, replica.MaxClaims, 3, func(j *replica.SkippedJob, c *wirefmt.Coder) {
		wirefmt.Uint(c, &j.Offset)
		wirefmt.Uint(c, &j.Token)
		wirefmt.Byte(c, &j.State)
	})
}

// FetchedJob is an element of the response to a LogFetch.
type FetchedJob struct {
	Offset uint64
	// Job has only the fields Attempts, Worker, LastError and Since.
	Job replica.Job
	// Record holds only the item. It is empty if the item is trimmed.
	Record replica.Records
}
