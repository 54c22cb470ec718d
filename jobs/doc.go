// Package jobs is a replicated job queue with retries, dead letters, results and schedules.
//
//	invoices, err := jobs.Open[Invoice](net, "invoices") // or Connect, without a replica
//	key, err := invoices.Enqueue(ctx, invoice)
//	err = invoices.Run(ctx, jobs.Pool{Workers: 16}, func(ctx context.Context, job *jobs.Job[Invoice]) error {
//		return charge(ctx, job.Value())
//	})
//
// Each job runs at least once. Use [collections.Step] to make a write to a collection happen once, and [Job.ID] as the
// idempotency key for an external API.
//
// A [Queue] is a [collections.PriorityQueue] with integer priorities and string keys, and returns the errors of package
// collections. The HTTP API, its Python and JavaScript clients, the mosaik command and the dashboard use the same queue
// under its name. See docs/guide/jobs.md.
//
// [Queue.Client] has the less common operations. Open a PriorityQueue directly for other types of keys or priorities, for
// local reads, or for transactions. Its Enqueue takes [collections.JobSpec] values, and its RunPool is [Queue.Run]. A job's
// Done also works inside its Tx, but any concurrent write to the queue restarts the transaction.
package jobs
