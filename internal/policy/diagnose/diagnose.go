// Package diagnose maps the codes of package status to advice for operators. The web page, "mosaik status" and
// "mosaik doctor" all take their advice from here.
//
// advice.go holds the table. lag.go combines the notes of lagging members, and cause.go the reports of groups that have
// a common cause. gone.go finds the members that have left the network. recover.go builds the commands that
// recover or restore groups.
package diagnose

import (
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/status"
)

// Level is the severity of a problem.
type Level string

const (
	// Info means that no action is needed.
	Info Level = "info"
	// Warn means that something works, but is degraded or at risk.
	Warn Level = "warn"
	// Error means that something does not work.
	Error Level = "error"
)

// Advice is the remedy for a code.
type Advice struct {
	// Action is what an operator should do, in complete sentences.
	Action string
	// Transient is true if the condition normally clears without an operator.
	Transient bool
	// Connectivity is true if the network between the nodes may be the cause, so that "mosaik doctor" can find out more.
	Connectivity bool

	code status.Code // set by For
}

// For returns the advice for a code. It returns general advice for an empty or unknown code.
func For(code status.Code) Advice {
	if a, ok := advice[code]; ok {
		a.code = code
		return a
	}
	return advice[status.CodeUnknown]
}

// Text returns the action, followed by the "mosaik doctor" command for the named network if that command can help.
//
// groups are all groups that [status.Merge] has returned. If the action recommends a recovery for some of them, further lines
// have the commands for it. Callers must not wrap or indent those lines, because that could change a quoted name.
func (a Advice) Text(network string, groups ...status.Group) string {
	text, commands := a.Action, ""
	if strings.Contains(text, recoverTemplate) {
		commands = recoverCommands(a.code, network, groups)
	}
	if commands != "" {
		text = strings.Replace(text, recoverTemplate, `"mosaik recover"`, 1)
	}
	if a.Connectivity {
		text += ` Run "mosaik doctor ` + ShellQuote(network) + `" on the affected hosts to check the connection.`
	}
	if commands != "" {
		text += " Without --yes, the following command only prints its plan."
	}
	return text + commands
}

// DeadLetters returns the advice for [status.CodeDeadLetters], with the command for one queue or log of the named network.
func DeadLetters(network string, c status.Collection) string {
	command := "queue jobs " + ShellQuote(network) + " " + ShellQuote(c.Name) + " --state failed"
	if c.Log != nil {
		if i := slices.IndexFunc(c.Log.Consumers, func(x status.LogConsumer) bool { return x.Failed > 0 }); i >= 0 {
			command = "log failed " + ShellQuote(network) + " " + ShellQuote(c.Name) + " " + ShellQuote(c.Log.Consumers[i].Name)
		}
	}
	return `Read their errors with "mosaik ` + command + ` --json". ` + resolveDeadLetters
}

// Note describes how a note is presented as a problem.
type Note struct {
	// Kind is the kind of the problem in the JSON of the web API. Several codes can share a kind.
	Kind  string
	Level Level
	// Title is a headline in which {who} stands for the reporting nodes and {group} for the group.
	Title string
}

// OtherKind is the kind of notes that have no specific kind.
const OtherKind = "note"

// ForNote returns the presentation of a note with the given code.
func ForNote(code status.Code) Note {
	if n, ok := notes[code]; ok {
		return n
	}
	return Note{OtherKind, Info, "{who} has a note"}
}

// CodeAt returns the code of the i-th message of a list, or [status.CodeUnknown] if the list of codes is too short. A
// peer controls the lengths of both lists.
func CodeAt(codes []status.Code, i int) status.Code {
	if i < len(codes) && codes[i] != "" {
		return codes[i]
	}
	return status.CodeUnknown
}

// RefusalCodes returns the codes of the lines of f.Refusals.
func RefusalCodes(f *status.Function) (codes []status.Code) {
	for code := range strings.FieldsSeq(f.RefusalCodes) {
		codes = append(codes, status.Code(code))
	}
	return codes
}

// ShellQuote returns s as a single argument for a POSIX shell.
func ShellQuote(s string) string {
	special := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:@", r))
	}
	if s != "" && !strings.ContainsFunc(s, special) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
