package platform

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestTouchedRecently(t *testing.T) {
	path := t.TempDir()
	if touchedRecently(filepath.Join(path, "missing")) {
		t.Error("a missing file confirms the clock")
	}
	for age, want := range map[time.Duration]bool{
		0: true, 50 * time.Minute: true, 61 * time.Minute: false, -59 * time.Second: true, -2 * time.Minute: false, -10 * time.Minute: false,
	} {
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
		if got := touchedRecently(path); got != want {
			t.Errorf("at the age %v: %t, want %t", age, got, want)
		}
	}
}
