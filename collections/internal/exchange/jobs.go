package exchange

import (
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// AwaitJobs waits until jobs are ready.
type AwaitJobs struct {
	Want int
	// Deadline limits the wait. Zero means no limit. It is sent as a duration.
	Deadline time.Time
	// Identity identifies the claim that will follow. It may be nil.
	Identity *replica.Identity
	// Claim is that claim if a push may propose it together with its job, and nil otherwise. It is not sent to other nodes.
	Claim *replica.Command

	// Ready is the number of claims to send. It is zero only if a linearizable read has found no job after the deadline.
	Ready int
	// Proposed is set once a push has included claim. Claimed then has its result, or is nil if that is unknown.
	Proposed bool
	Claimed  *Write
	// ProposedAt precedes the proposal of that push.
	ProposedAt time.Time
}

func (*AwaitJobs) method() method { return methodAwaitJobs }

func (x *AwaitJobs) request(c *wirefmt.Coder) {
	wirefmt.Int(c, &x.Want, claiming.MaxBatch)
	limited, wait := !x.Deadline.IsZero(), max(time.Until(x.Deadline), 0)
	c.Bool(&limited)
	wirefmt.Int(c, &wait, math.MaxInt64)
	if limited && !c.Writes() {
		x.Deadline = time.Now().Add(wait)
	}
	if optionalField(c, &x.Identity) {
		x.Identity.Fields(c)
	}
}

func (x *AwaitJobs) response(c *wirefmt.Coder) { wirefmt.Int(c, &x.Ready, claiming.MaxBatch) }

// AwaitPush is the request of a member at which a client waits for a job. It asks another member for a push, which the sender
// then proposes.
type AwaitPush struct {
	// Push is nil if no client has pushed a job for a while.
	Push *replica.Command
}

func (*AwaitPush) method() method         { return methodAwaitPush }
func (*AwaitPush) request(*wirefmt.Coder) {}

func (x *AwaitPush) response(c *wirefmt.Coder) {
	if optionalField(c, &x.Push) {
		commandField(c, x.Push)
	}
}

// ReadClaim reads the state of a claim.
type ReadClaim struct {
	Claim replica.JobRef
	// Stale allows a read that is not linearizable. Await waits until the claim is no longer held.
	Stale, Await bool

	State replica.ClaimState
	Proof string
}

func (*ReadClaim) method() method { return methodClaim }

func (x *ReadClaim) request(c *wirefmt.Coder) {
	c.Text(&x.Claim.Key, maxWireText)
	wirefmt.Uint(c, &x.Claim.Token)
	c.Bool(&x.Stale)
	c.Bool(&x.Await)
}

func (x *ReadClaim) response(c *wirefmt.Coder) {
	wirefmt.Byte(c, &x.State)
	c.Text(&x.Proof, replica.ProofSize)
}

// JobStatus is a JobStatus with an encoded key. The embedded fields also describe jobs that are not completed.
type JobStatus struct {
	replica.CompletedJob
	State replica.JobState
	Until int64
}

func (s *JobStatus) fields(c *wirefmt.Coder) {
	for _, text := range []*string{&s.Key, &s.Result, &s.LastError} {
		c.Text(text, maxWireText)
	}
	wirefmt.Byte(c, &s.State)
	wirefmt.Uint(c, &s.Attempts)
	TimeField(c, &s.At)
	TimeField(c, &s.Until)
}

// ReadJobStatus reads the status of a job. With wait, it waits until the job is completed, has failed or is unknown.
type ReadJobStatus struct {
	Key  string
	Wait bool

	Status JobStatus
}

func (*ReadJobStatus) method() method { return methodJobStatus }

func (x *ReadJobStatus) request(c *wirefmt.Coder) {
	c.Text(&x.Key, maxWireText)
	c.Bool(&x.Wait)
}

func (x *ReadJobStatus) response(c *wirefmt.Coder) { x.Status.fields(c) }

// ReadCompleted reads a page of completed jobs.
type ReadCompleted struct {
	Cursor string
	Limit  int
	Stale  bool

	KeyType string
	Jobs    []JobStatus
	More    bool
	Next    string // cursor of the following page
	Version groups.Index
}

func (*ReadCompleted) method() method { return methodCompletedJobs }

func (x *ReadCompleted) request(c *wirefmt.Coder) {
	c.Text(&x.Cursor, maxWireText)
	wirefmt.Int(c, &x.Limit, MaxPageLimit)
	c.Bool(&x.Stale)
}

func (x *ReadCompleted) response(c *wirefmt.Coder) {
	c.Text(&x.KeyType, maxWireText)
	wirefmt.List(c, &x.Jobs, MaxPageLimit, 1, (*JobStatus).fields)
	c.Bool(&x.More)
	c.Text(&x.Next, maxWireText)
	wirefmt.Uint(c, &x.Version)
}

// ReadPolicy reads the whole policy. A Describe omits the policy for results.
type ReadPolicy struct {
	Stale  bool
	Policy replica.Policy
}

func (*ReadPolicy) method() method             { return methodPolicy }
func (x *ReadPolicy) request(c *wirefmt.Coder) { c.Bool(&x.Stale) }

func (x *ReadPolicy) response(c *wirefmt.Coder) {
	x.Policy.Fields(c)
	x.Policy.Results.Fields(c)
}

// ReadSchedules reads the stored schedules.
type ReadSchedules struct {
	Stale bool

	Schema    replica.Schema
	Schedules []ListedSchedule
}

// ListedSchedule is a stored schedule with what the member has computed for it.
type ListedSchedule struct {
	replica.StoredSchedule
	// Next is the first tick that is not enqueued, or zero. Problem is why the member cannot compute it.
	Next    int64
	Problem string
	// LastJob is as in replica.TickOutcome. SkipReason is why the latest tick has created no job, or empty.
	LastJob    int64
	SkipReason string
}

func (*ReadSchedules) method() method { return methodSchedules }

func (x *ReadSchedules) request(c *wirefmt.Coder) { c.Bool(&x.Stale) }

func (x *ReadSchedules) response(c *wirefmt.Coder) {
	x.Schema.Fields(c)
	wirefmt.List(c, &x.Schedules, replica.MaxStoredSchedules, 1, func(s *ListedSchedule, c *wirefmt.Coder) {
		s.StoredSchedule.Fields(c)
		TimeField(c, &s.Next)
		c.Text(&s.Problem, maxWireText)
		TimeField(c, &s.LastJob)
		c.Text(&s.SkipReason, maxWireText)
	})
}

// The states that only an JobStatus has. The numbers are part of the protocol.
const (
	JobCompleted = replica.JobFailed + 1 + iota
	JobUnknown
)

// JobStateName returns a state in lower case.
func JobStateName(s replica.JobState) string {
	if names := [...]string{"ready", "delayed", "taken", "failed", "completed"}; int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// FindClaim looks up the job that a deduplicated command has claimed, without its value. It reads the member's replica.
type FindClaim struct {
	Identity replica.Identity

	// Claim is zero unless the member has applied the command and it has claimed a job.
	Claim replica.JobRef
}

func (*FindClaim) method() method             { return methodFindClaim }
func (x *FindClaim) request(c *wirefmt.Coder) { x.Identity.Fields(c) }

func (x *FindClaim) response(c *wirefmt.Coder) {
	c.Text(&x.Claim.Key, maxWireText)
	wirefmt.Uint(c, &x.Claim.Token)
}
