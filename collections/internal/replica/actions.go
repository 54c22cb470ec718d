package replica

// actionClass is a set of properties of an action. They decide what a merge drops and counts, and what a member checks before it
// proposes a command. They do not affect how a replica executes or encodes the action.
type actionClass uint16

const (
	// These classes decide what a [Screen] drops; it has separate rules for Declare, Configure and DeleteRange. It replays any other
	// action without these classes, which is safe only if the action adds items, or needs a token or an offset that is valid only
	// in its own history.

	changesRow      actionClass = 1 << iota // writes or deletes the row with its key
	editsByPosition                         // overwrites, moves or truncates the elements of a list by their indices
	takesItem                               // hands its caller an item that the state selects; see operation.takesItem
	sweeps                                  // can remove, skip or revive items that it does not name
	clearsRows                              // removes rows whose keys the command does not show, so the winner's use protects all rows
	changesSetting                          // changes a setting that no other action changes
	changesSchedule                         // changes the stored schedule that its key names
	changesCursor                           // changes the cursor that its key names
	changesWorkers                          // changes the worker group that its key names

	// These classes decide whether a command counts as a user's write that has succeeded; see [Command.Effect].

	prepares    // only accompanies the operations that follow it
	background  // manages a lease, runs a schedule, cleans up, or stores the options of a handle; see Op.isBackground
	needsTarget // does nothing, and leaves its result empty, if its row, index or claim is missing; see Op.needsTarget

	replacesValue // see Action.ReplacesValue
)

// actionInfo describes an action.
type actionInfo struct {
	spanName string
	classes  actionClass
}

// actionTable has a row for each action, and the zero value for all other numbers. Dashboards depend on the names, so they must
// not change. TestScreenMatchesBehavior and TestEffectMatchesBehavior compare the classes with what the actions do.
var actionTable = [256]actionInfo{
	// Any kind of collection.
	Declare:      {"declare", prepares},
	Clear:        {"clear", sweeps | clearsRows},
	SetQuota:     {"", changesSetting | background},
	Configure:    {"", background},
	SetCapacity:  {"", sweeps | changesSetting | background},
	DeleteSource: {"", sweeps},

	// Tables. Queues also have Delete and DeleteRange.
	Put:          {"put", changesRow | replacesValue},
	Edit:         {"put", changesRow | replacesValue},
	Add:          {"add", changesRow},
	CheckAdds:    {"", prepares},
	Delete:       {"delete", changesRow},
	DeleteRange:  {"delete range", clearsRows}, // only in a queue; in a table, the screen protects the range
	Grant:        {"lock", changesRow},
	PutEphemeral: {"put ephemeral", changesRow | replacesValue},
	UpdateEntry:  {"update ephemeral", changesRow | replacesValue},
	RenewEntries: {"update leases", background},
	ExtendEntry:  {"update lease", background},

	// Lists.
	Insert:   {"insert", 0},
	Replace:  {"replace", editsByPosition | needsTarget | replacesValue},
	Remove:   {"remove", takesItem | needsTarget},
	Swap:     {"swap", editsByPosition | needsTarget},
	Truncate: {"truncate", editsByPosition},
	Peek:     {"", prepares},

	// Queues.
	Push:        {"push", changesRow | replacesValue},
	Schedule:    {"schedule", changesRow | replacesValue},
	Enqueue:     {"enqueue", changesRow | replacesValue},
	PopMin:      {"pop min", takesItem | needsTarget},
	PopMax:      {"pop max", takesItem | needsTarget},
	SetPriority: {"rank", changesRow | needsTarget},
	SetValue:    {"revalue", changesRow | needsTarget | replacesValue},
	Activate:    {"activate", prepares},
	SetTrace:    {"", prepares},
	NumberJobs:  {"", prepares},

	// Jobs. The worker groups of logs share some of these actions.
	Claim:          {"take", takesItem | background},
	Complete:       {"finish", changesRow | needsTarget},
	Extend:         {"extend", background},
	Detach:         {"detach", background},
	Release:        {"return", needsTarget},
	Fail:           {"fail", needsTarget},
	Retry:          {"retry", changesRow | needsTarget},
	RetryJob:       {"retry", changesRow | needsTarget},
	RetryFailed:    {"retry failed", sweeps},
	RetryDelayed:   {"retry delayed", sweeps},
	PurgeFailed:    {"purge failed", sweeps},
	PurgeJobs:      {"purge", sweeps | clearsRows},
	PurgeCompleted: {"purge completed", sweeps},
	SetPolicy:      {"set policy", changesSetting},
	Pause:          {"pause", changesSetting},

	// Schedules.
	RegisterSchedule: {"register schedule", background},
	Tick:             {"tick", background},
	SetSchedule:      {"set schedule", changesSchedule},
	PauseSchedule:    {"pause schedule", changesSchedule},
	DeleteSchedule:   {"delete schedule", changesSchedule},
	TickSchedule:     {"", background},

	// Logs.
	Append:        {"append", 0},
	AppendIf:      {"append", 0},
	Trim:          {"trim", 0},
	RewritePart:   {"", background},
	SetRetention:  {"set retention", sweeps | changesSetting},
	SetKeepUnread: {"set retention", sweeps | changesSetting},

	// Cursors and worker groups.
	AcquireCursor: {"acquire cursor", changesCursor | background},
	CommitCursor:  {"commit cursor", changesCursor},
	ReleaseCursor: {"release cursor", background},
	SeekCursor:    {"seek cursor", sweeps | changesCursor},
	DeleteCursor:  {"delete cursor", changesCursor},
	PinBatch:      {"", prepares},
	OpenWorkers:   {"open workers", changesWorkers | background},
	ClaimItems:    {"take", takesItem | changesWorkers | background},
	SeekWorkers:   {"seek workers", sweeps | changesWorkers},
	DeleteWorkers: {"delete workers", changesWorkers},
}

// SpanName returns the name of the action in spans. It is empty for an unknown action, and for one that no span is named after.
func (a Action) SpanName() string { return actionTable[a].spanName }

// has reports whether the action has the class.
func (a Action) has(class actionClass) bool { return actionTable[a].classes&class != 0 }
