// Package groups replicates a state machine across nodes with the Raft consensus algorithm (Ongaro and Ousterhout,
// 2014). Nodes that join with the same key form a group. Its members discover each other, elect a leader and apply the
// same commands in the same order. A group can also be used for leader election alone; see [JoinElection].
//
//	group, err := groups.Join(net, groups.KeyFrom("a long secret"), newCounter)
//	...
//	defer group.Close()
//	res, err := group.Execute(ctx, 3)                       // committed by a quorum and applied locally
//	sum, err := group.Query(ctx, struct{}{}, groups.Strong) // linearizable
//
// Implement [Machine] to define the state, and use [SnapshotsOf] to enable log compaction and backups. A state machine that
// keeps its state in a database implements [Snapshotter] itself, and also [StateFlusher] and [StateCloser]. Test the implementation with
// [github.com/mosaik-go/mosaik/groups/machinetest.Check].
//
// # Guarantees
//
// As long as fewer than half of the voters fail at the same time:
//
//   - An acknowledged command is never lost and never applied twice.
//   - [Strong] queries are linearizable.
//   - A minority that is partitioned from the other voters acknowledges no commands.
//
// The error of a failed call wraps [ErrNotApplied] if the call had no effect, and [ErrOutcomeUnknown] if it may have
// taken effect.
//
// Members trust each other. The [Key] keeps other nodes out.
//
// # Split brain
//
// The guarantees hold within one history, which is one Raft log from its bootstrap on. To prevent a second history, a member
// bootstraps a group only if it knows whom to ask; see [ExpectMembers]. A group can still have two histories, for example after
// [BootstrapAlone] or a recovery from quorum loss. If both have writes, they are in conflict until [Group.Merge] chooses one.
// [AvailabilityFirst], [MergeRepropose], [MergeSurface] and [MergeFunc] let them merge by themselves instead.
// docs/operate/split-brain.md has the rules.
//
// # Stores and backups
//
// A member keeps its log in memory, unless [mosaik.WithStorage] or [WithStorage] gives it a durable store.
// [Group.Backup] writes a backup of a running group, [CheckBackup] verifies one, and [StartFrom] bootstraps a group from
// one. These functions work on the store of a stopped node:
//
//   - [InspectStore] describes the stored groups.
//   - [BackupStore] writes a backup of one group, and [SalvageStore] does so even if some [Parts] are damaged.
//   - [RestoreAll] writes the groups of a backup into the store.
//   - [RecoverStore] makes the node the only voter of a group whose other voters are permanently lost.
//   - [DeleteStored] deletes a group.
//
// # Manual
//
// The manual is in docs/guide/groups.md, and the pages for operators are in docs/operate.
package groups
