package core

import "slices"

// A log must not be compacted behind a snapshot that the state machine cannot restore. With Config.TrialRestore, the driver
// therefore restores a snapshot whose Marker has Trial set, and reports an error as a failed write.
//
// A persistent log is compacted only up to a written snapshot, so it needs nothing else. A log in memory is compacted without a
// snapshot, so its first compaction waits until the member has written one for the trial.

// needTrials reports whether all snapshots have Marker.Trial set, because each of them may replace the log.
func (s *snapshots) needTrials() bool { return s.cfg.TrialRestore && s.persistent }

// awaitsTrial reports whether a log in memory must stay complete until a trial has succeeded. An incomplete log is not worth
// keeping, because a new member needs a snapshot anyway.
func (ms *markers) awaitsTrial() bool {
	s := &ms.r.snapshots
	return ms.cfg.TrialRestore && !s.persistent && !s.passedTrial && ms.compactedIndex() <= firstIndex
}

// retriesTrial reports whether the trial for a log in memory has failed, and must be repeated.
func (ms *markers) retriesTrial() bool { return ms.r.snapshots.failures > 0 && ms.awaitsTrial() }

// startTrial takes a snapshot only for the trial, unless it has to wait for another snapshot, the backoff or a released state.
func (ms *markers) startTrial() {
	s := &ms.r.snapshots
	writing := slices.ContainsFunc(s.all, func(sn *snapshot) bool { return !sn.written })
	if writing || s.backingOff() || ms.r.fetcher.released {
		return
	}
	if m := ms.takeForced(); m != nil {
		m.Trial, s.find(m.ID).trialOnly = true, true
	}
}
