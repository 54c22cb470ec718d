package pebble_test

import "testing"

// recoverAlone forks the history of the first map on a host that has lost its quorum.
func (s *mapService) recoverAlone(host int) {
	s.Helper()
	s.wantReport(host, "quorum")
	m := s.maps[host][0]
	plan, err := m.RecoveryPlan(s.Context())
	s.ok(plan, err)
	s.ok(nil, m.Recover(s.Context(), plan))
}

func TestRecoveredEmptyGroupDoesNotReplaceBackup(t *testing.T) {
	runMapService(t, 3, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.stop(0, 1, 2)
		s.start("", "", "")
		s.wantValue(0, 3, 4, 5)
		s.stop(4, 5)
		s.recoverAlone(3)
		s.start(dir)
		s.wantReport(6, "bootstrapped without the backup", "host3")
		s.stop(3)
		s.start("", "")
		s.wantValue(1, 6, 7, 8)
	})
}

func TestRestoredHostJoinsRecoveredOldHost(t *testing.T) {
	runMapService(t, 3, 1, func(s *mapService) {
		dir := s.backUp(1)
		s.put(2, 0)
		s.stop(1, 2)
		s.recoverAlone(0)
		s.start(dir)
		s.wantValue(2, 0, 3)
	})
}
