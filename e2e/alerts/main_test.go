package alerts

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
)

// TestMain does not check for leaked goroutines, because a store whose disk has failed leaks some.
func TestMain(m *testing.M) { os.Exit(isolate.Run(m)) }
