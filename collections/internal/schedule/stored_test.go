package schedule

import (
	"testing"
	"time"
)

// Schedules are stored as text, so an upgrade of the cron library must not reject expressions that a release has accepted.
func TestStoredExpressionsParse(t *testing.T) {
	for _, expression := range []string{"0 24-6 * * *", "0 0 5-0 * *"} {
		_, err := ParseCron(expression, time.UTC)
		if err != nil {
			t.Error(err)
		}
	}
}
