package health

// IsFault reports whether a gRPC error code points to the handler rather than to the request. See [Compare] for the other codes.
func IsFault(code uint64) bool {
	const unknown, deadlineExceeded, resourceExhausted, unimplemented, internal, unavailable, dataLoss = 2, 4, 8, 12, 13, 14, 15
	switch code {
	case unknown, deadlineExceeded, resourceExhausted, unimplemented, internal, unavailable, dataLoss:
		return true
	}
	return false
}

// Judge marks the handlers that fail much more often than their working peers, and clears the mark if the peers fail too.
// inspect returns the record of a handler and whether it accepts calls. Judge returns the number of new marks.
func Judge[T any](handlers []T, inspect func(T) (h *Record, available bool)) (marked int) {
	var working, faults, outcomes int
	for _, handler := range handlers {
		if h, available := inspect(handler); available && h.streak() < minStreak {
			working++
			faults += h.faultCount()
			outcomes += h.outcomes
		}
	}
	for _, handler := range handlers {
		h, available := inspect(handler)
		if h.faults == 0 && h.state() == healthy {
			continue
		}
		peers, f, n := working, faults, outcomes
		if available && h.streak() < minStreak {
			peers, f, n = peers-1, f-h.faultCount(), n-h.outcomes
		}
		verdict := healthy
		switch {
		case peers == 0: // There is no alternative to the handler.
		case h.failsMoreThan(float64(f) / float64(max(n, 1))):
			verdict = faulty
		case h.compared.excludes():
			verdict = avoided
		}
		previous := h.verdict.Swap(verdict)
		if previous == healthy && verdict != healthy {
			marked++
		}
	}
	return marked
}
