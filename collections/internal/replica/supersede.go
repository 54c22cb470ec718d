package replica

// supersededClaim is the claim of a job that was replaced or removed while a worker held it. A managed queue keeps the
// claim until the worker settles it or its lease expires. A row with the same key stays delayed for that long, so two
// jobs with one key never run at the same time.
type supersededClaim struct {
	token uint64 // see Job.Token
	proof string // see Job.Proof
	// replacementDue is when the current row with the key would be ready without this claim, in Unix nanoseconds. Zero
	// means immediately.
	replacementDue int64
}

// ClaimState is the state of a worker's claim.
type ClaimState uint8

// The claim states.
const (
	ClaimGone       ClaimState = iota // the job was settled, claimed again, or lost without a superseded claim
	ClaimHeld                         // the job is unchanged; its lease may have expired
	ClaimSuperseded                   // the job was replaced or removed, and the queue waits for the worker to stop
)

// ClaimState returns the state of a claim.
func (q *Queue) ClaimState(claim JobRef) ClaimState {
	state, _ := q.ClaimProof(claim)
	return state
}

// ClaimProof returns the state of a claim and its [Job.Proof].
func (q *Queue) ClaimProof(claim JobRef) (ClaimState, string) {
	if j, ok := q.jobs.Get(claim.Key); ok && claim.Token != 0 && j.Token == claim.Token {
		return ClaimHeld, j.Proof
	}
	if q.managed != nil {
		if e, ok := q.managed.superseded.get(claim.Key); ok && e.value.token == claim.Token {
			return ClaimSuperseded, e.value.proof
		}
	}
	return ClaimGone, ""
}

// supersede must be called before a row is replaced or removed by a caller that is not its worker.
func (q *Queue) supersede(r *Replica, p *queueItem) {
	if p.state() != JobTaken {
		return
	}
	if q.managed != nil {
		q.managed.superseded.set(p.key, supersededClaim{token: p.job.Token, proof: p.job.Proof}, p.job.Until)
	}
	r.notify(p.key)
}

// freshJob returns the state of a job without attempts that is due at the given time, or immediately if due is zero. If
// the key has a superseded claim, freshJob records due in that claim and delays the job until the claim expires.
func (q *Queue) freshJob(r *Replica, key string, due int64) Job {
	if q.managed != nil {
		if e, ok := q.managed.superseded.get(key); ok {
			e.value.replacementDue = due
			q.managed.superseded.set(key, e.value, e.expires)
			due = max(due, e.expires)
		}
	}
	if due > max(r.applied.Time, 0) {
		return Job{State: JobDelayed, Until: due}
	}
	return Job{Since: max(r.applied.Time, 0)}
}

// applySupersededOp executes a worker's operation if its claim is superseded. An Extend keeps the claim, and settling
// the job ends it. The result's OK stays false, because the worker has lost the job.
func (q *Queue) applySupersededOp(r *Replica, op *operation, res *Result) {
	if q.ClaimState(op.claim()) != ClaimSuperseded {
		return
	}
	claims := &q.managed.superseded
	e, _ := claims.get(op.key)
	switch op.act {
	case Extend:
		res.Problem = Superseded
		claims.set(op.key, e.value, r.deadline(op.ttl))
	default:
		claims.remove(op.key)
	}
	r.changed = r.applied.Version
	if p, ok := q.item(op.key); ok && p.state() == JobDelayed {
		q.setJob(r, &p, q.freshJob(r, op.key, e.value.replacementDue))
	}
}
