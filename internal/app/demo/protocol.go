package demo

// The demo and its workers use a line-based protocol. A request is a line on the worker's standard input, and a report
// is a JSON object on its standard output. A worker exits when its standard input is closed, so it cannot outlive the
// demo.

// Requests to a worker.
const (
	requestStart = "go"    // start sending commands
	requestPause = "pause" // stop sending, and wait for in-flight commands
	requestAudit = "audit" // read the tallies of the names that follow, with strong reads
)

// report is a message from a worker. Every report carries the full status, and Kind identifies what caused it.
type report struct {
	Kind string `json:"kind"` // "status", "paused" or "audit"

	Peer      string `json:"peer"`      // this worker's short id
	Peers     int    `json:"peers"`     // number of other nodes in the catalog
	Members   int    `json:"members"`   // number of group members
	Voters    int    `json:"voters"`    // number of voters
	Leader    string `json:"leader"`    // the leader's short id; empty if unknown
	Leading   bool   `json:"leading"`   // whether this worker is the leader
	Online    bool   `json:"online"`    // whether the group is online
	Why       string `json:"why"`       // why the group is offline
	Committed uint64 `json:"committed"` // number of commands applied locally
	Total     int64  `json:"total"`     // sum in the local replica

	Acked   int64 `json:"acked"`   // sum of the acknowledged amounts
	Unknown int64 `json:"unknown"` // sum of the amounts with an unknown outcome
	Calls   int64 `json:"calls"`   // number of acknowledged commands
	P50     int64 `json:"p50"`     // latency of acknowledged commands in microseconds
	P99     int64 `json:"p99"`
	Gap     int64 `json:"gap"` // longest time between acknowledgments in milliseconds

	Tallies map[string]int64 `json:"tallies,omitempty"` // result of an audit, by process name
	Error   string           `json:"error,omitempty"`
}
