package alerts

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
)

// Goroutines that are left behind are not looked for: those of a store whose disk has failed stay.
func TestMain(m *testing.M) { os.Exit(isolate.Run(m)) }
