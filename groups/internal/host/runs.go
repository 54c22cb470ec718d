package host

// joinRuns joins consecutive tasks, so that a state machine that flushes after each batch gets all waiting commands at once. The result
// reuses the memory of tasks, which must not be empty.
func joinRuns(tasks []applyTask) []applyTask {
	last, commands := 0, tasks[0].commands()
	for _, next := range tasks[1:] {
		// The limit keeps the progress visible, because the applier reports it only at the end of a task.
		if joined := &tasks[last]; commands+next.commands() <= MaxApplyBatch && joined.continuesWith(&next) {
			commands += next.commands()
			items := append(joined.run.Items, next.run.Items...)
			next.run.Release()
			next.run.Items = items
		} else {
			last, commands = last+1, next.commands()
		}
		tasks[last] = next
	}
	clear(tasks[last+1:])
	return tasks[:last+1]
}

// commands returns the number of commands in a task.
func (t *applyTask) commands() (n int) {
	for i := range t.run.Items {
		n += t.run.Items[i].Count
	}
	return n
}

// continuesWith reports whether the commands of next may be applied in one batch with the commands of t.
func (t *applyTask) continuesWith(next *applyTask) bool {
	needsStateInBetween := t.run.Marker != nil || t.run.Hash != nil
	sameContext := t.epoch == next.epoch && t.run.Term == next.run.Term && t.run.Ancestry == next.run.Ancestry
	return t.startsWithCommands() && next.startsWithCommands() && sameContext && !needsStateInBetween
}

// startsWithCommands reports whether the applier has nothing to do before the commands of a task.
func (t *applyTask) startsWithCommands() bool {
	return t.call == nil && !t.reset && t.run.Install == nil && !t.run.ReleaseState
}
