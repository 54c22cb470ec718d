package wire

import (
	"bytes"
	"testing"
)

func TestEarlierLevelsReceiveNoBackup(t *testing.T) {
	t.Parallel()
	plain := &Hello{Condition: ConditionPresent}
	restored := &Hello{Condition: plain.Condition | HasBackup, Backup: &Backup{ID: HistoryID{1}, Taken: 2}}
	for level := range Level + 1 {
		if same := bytes.Equal(Append(nil, ForLevel(level, restored)), Append(nil, ForLevel(level, plain))); same != (level < 4) {
			t.Errorf("level %d: the backup is omitted: %v", level, same)
		}
	}
}
