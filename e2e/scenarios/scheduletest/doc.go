// Package scheduletest has no code. Its tests run stored schedules and periodic jobs with stuck jobs, slow links and missing time
// zones, in virtual time.
package scheduletest
