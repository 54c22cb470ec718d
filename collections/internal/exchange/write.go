package exchange

import (
	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Write executes commands. Claims, commands without operations and batches of commands are executed as one call
// of the group, without the checks and conversions that a member applies to a single command.
type Write struct {
	Commands []replica.Command

	Results []WriteResult
	// ReadyJobs is the number of jobs that can be claimed after commands that claim jobs, up to claiming.MaxBatch.
	ReadyJobs int

	// The following fields save allocations for a single command.
	OneCommand [1]replica.Command
	OneResult  [1]WriteResult
}

// WriteResult is the result of a client's command.
type WriteResult struct {
	Reply
	Version groups.Index
	// Origin and LastError describe a claimed job; see job.
	Origin    replica.Origin
	LastError string
	// Omitted reports that the response had no room for the result. The client repeats the command to get it.
	Omitted bool
}

func (r *WriteResult) size() int {
	return len(r.Key) + len(r.Priority) + len(r.Value.Data) + len(r.Type)
}

// maxWriteBatch limits the commands of a Write.
const maxWriteBatch = 1024

func (*Write) method() method { return methodWrite }

func (x *Write) request(c *wirefmt.Coder) {
	if !c.Writes() {
		x.Commands = x.OneCommand[:0]
	}
	for i := range c.Length(len(x.Commands), maxWriteBatch, 1) {
		if !c.Writes() {
			x.Commands = append(x.Commands, replica.Command{})
		}
		commandField(c, &x.Commands[i])
	}
	if len(x.Commands) == 0 {
		c.Fail("a write has no commands")
	}
}

func (x *Write) response(c *wirefmt.Coder) {
	if !c.Writes() {
		x.ResetResults()
	}
	size := 0
	for i := range x.Results {
		r := &x.Results[i]
		r.Omitted = size > MaxPageBytes && x.Commands[i].Identity != nil
		c.Bool(&r.Omitted)
		if r.Omitted {
			continue
		}
		resultFields(c, &r.Reply)
		size += r.size()
		wirefmt.Uint(c, &r.Version)
		if r.Token != 0 {
			TimeField(c, &r.Origin.EnqueuedAt)
			c.Text(&r.Origin.Trace, maxWireText)
			c.Text(&r.LastError, maxWireText)
		}
	}
	c.Array(make([]byte, 2)) // unused, but v0.15 expects two flags here
	wirefmt.Int(c, &x.ReadyJobs, claiming.MaxBatch)
}

// ResetResults makes room for one empty result per command.
func (x *Write) ResetResults() {
	x.OneResult[0], x.Results = (WriteResult{}), x.OneResult[:]
	if len(x.Commands) > 1 {
		x.Results = make([]WriteResult, len(x.Commands))
	}
}

// commandField encodes or decodes a command in the format of the log.
func commandField(c *wirefmt.Coder, cmd *replica.Command) {
	if !c.Writes() {
		var encoded []byte
		c.Part(&encoded)
		if c.Err() == nil {
			if err := replica.Codec().Decode(encoded, cmd); err != nil {
				c.Fail("%v", err)
			}
		}
		return
	}
	buf := coding.Buffers.Get().(*[]byte)
	defer coding.Buffers.Put(buf)
	*buf, _ = replica.Codec().Append((*buf)[:0], cmd) // the member rejects what cannot be encoded
	c.Part(buf)
}

func resultFields(c *wirefmt.Coder, r *Reply) {
	r.Result.Fields(c)
	replayedField(c, &r.Result)
	wirefmt.Uint(c, &r.FirstVersion)
	c.Text(&r.Type, maxWireText)
}

// replayedField encodes Replayed as a Boolean, to which it adds the StepChange.
func replayedField(c *wirefmt.Coder, r *replica.Result) {
	var n replica.StepChange
	if r.Replayed {
		n = 1 + r.StepChange
	}
	wirefmt.Byte(c, &n)
	switch {
	case n > 1+replica.OtherMethod:
		c.Fail("invalid kind of repetition %d", n)
	case !c.Writes():
		r.Replayed, r.StepChange = n > 0, max(n, 1)-1
	}
}

// IsClaim reports whether a command only claims a job.
func IsClaim(cmd *replica.Command) bool { return len(cmd.Do) == 1 && cmd.Do[0].Act == replica.Claim }

// ReadRecorded looks up the result of a deduplicated command; see engine.Collection.Recorded.
type ReadRecorded struct {
	Identity replica.Identity
	Stale    bool

	Result *Reply
}

func (*ReadRecorded) method() method { return methodRecorded }

func (x *ReadRecorded) request(c *wirefmt.Coder) {
	x.Identity.Fields(c)
	c.Bool(&x.Stale)
}

func (x *ReadRecorded) response(c *wirefmt.Coder) {
	if optionalField(c, &x.Result) {
		resultFields(c, x.Result)
	}
}

// AwaitTurn waits until a command should be sent again; see the method of engine.Backend.
type AwaitTurn struct{ Command replica.Command }

func (*AwaitTurn) method() method             { return methodAwaitTurn }
func (x *AwaitTurn) request(c *wirefmt.Coder) { commandField(c, &x.Command) }
func (*AwaitTurn) response(*wirefmt.Coder)    {}

// Reply is the result of a command, with the type that is needed to decode its value.
type Reply struct {
	replica.Result
	// Type is the type string of Result.Value. It is empty if there is no value.
	Type string
}
