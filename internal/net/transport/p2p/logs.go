package p2p

import (
	"log/slog"

	"github.com/libp2p/go-libp2p/gologshim"
)

// DiscardLibraryLogs silences libp2p in the whole process, so only a main package may call it. The errors that matter to
// an operator also reach the node's own log.
func DiscardLibraryLogs() { gologshim.SetDefaultHandler(slog.DiscardHandler) }
