package replica

import "time"

// The result of a command describes only its last operation. To renew many leases with one command, each CommitCursor therefore
// adds its own outcome to the result. No record of the result is kept, so it does not affect the state.

// The outcomes of a renewal.
const (
	renewalFailed    = '-'
	renewalSucceeded = '+'
)

// reportMark is the Op.To of a CommitCursor that reports its outcome.
const reportMark = "report"

// Renewal renews the lease of a reader. A Lease of zero keeps the previous duration.
type Renewal struct {
	Reader CursorRef
	Lease  time.Duration
}

// RenewCursorsCommand returns a command that renews the leases of readers. It is safe to repeat.
func RenewCursorsCommand(renewals []Renewal) Command {
	ops := make([]Op, len(renewals))
	for i, r := range renewals {
		ops[i] = CommitCursorOp(r.Reader, 0, r.Lease)
		ops[i].To = reportMark
	}
	cmd := NewCommand(0, ops...)
	cmd.Identity = &Identity{Mode: ActivateOnly} // keeps a client from using a slot, which would record the result
	return cmd
}

// Renewed reports whether the result of a [RenewCursorsCommand] or a [RenewEntriesCommand] confirms the renewal with an index.
func (r *Result) Renewed(i int) bool { return i < len(r.Key) && r.Key[i] == renewalSucceeded }

// reportRenewal adds the outcome of a CommitCursor to the result, if the operation asks for that.
func reportRenewal(op *operation, res *Result) {
	switch {
	case op.to != reportMark:
	case res.Problem == None:
		res.Key += string(renewalSucceeded)
	default:
		res.Key += string(renewalFailed)
	}
}
