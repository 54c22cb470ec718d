package wire

import "go.etcd.io/raft/v3/raftpb"

// Urgent reports whether m may overtake the earlier messages of its group that are not urgent. Urgent messages are
// small, and a timer waits for them. To the receiver, the overtaken messages look lost and then repeated.
func Urgent(m Message) bool {
	switch m := m.(type) {
	case *Raft:
		t := m.Msg.GetType()
		return t != raftpb.MsgApp && t != raftpb.MsgSnap && t != raftpb.MsgTimeoutNow
	case *Hello:
		return !m.Leaving // the leader would remove the sender before its last calls arrive
	case *Founded, *Pulse, *Pulsed, *Read, *ReadIndex, *Lease, *Leased, *Fetching,
		*RecoveryRound, *LogReport, *RecoveryAbort, *Fork:
		return true
	default:
		return false
	}
}
