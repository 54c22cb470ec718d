// Package diagnose maps the codes of package status to advice for operators. The web page, "mosaik status" and
// "mosaik doctor" all take their advice from here.
//
// advice.go holds the table. lag.go combines the notes of lagging members, and cause.go the reports of groups that have
// a common cause. gone.go finds the members that have left the network. recover.go builds the commands that
// recover or restore groups, and command.go formats all other commands.
package diagnose

import (
	"regexp"
	"strconv"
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
	// Action is what an operator should do, in complete sentences. Its commands have placeholders, which [Advice.Text] replaces.
	Action string
	// Transient is true if the condition normally clears without an operator.
	Transient bool
	// Connectivity is true if the network between the nodes may be the cause, so that "mosaik doctor" can find out more.
	Connectivity bool

	code    status.Code // set by For
	subject subject     // set by About
}

// subject holds the arguments of the commands for a collection.
type subject struct {
	kind, name             string
	consumer, consumerKind string // of a log
	position               string // the consumer's first item that the log still has
}

// For returns the advice for a code. It returns general advice for an empty or unknown code.
func For(code status.Code) Advice {
	if a, ok := advice[code]; ok {
		a.code = code
		return a
	}
	return advice[status.CodeUnknown]
}

// About returns the advice for a problem of a collection. consumer is the affected consumer of a log, or nil. Advice whose commands
// name no collection is returned unchanged, so it is equal for all collections.
func (a Advice) About(c status.Collection, consumer *status.LogConsumer) Advice {
	if !strings.Contains(a.Action, " NETWORK NAME") {
		return a
	}
	a.subject = subject{kind: c.Kind, name: c.Name}
	if consumer != nil {
		a.subject.consumer, a.subject.consumerKind, a.subject.position = consumer.Name, consumer.Kind, "oldest"
		if consumer.Offset > c.Log.Oldest { // The consumer must not repeat the items before its offset.
			a.subject.position = strconv.FormatUint(consumer.Offset, 10)
		}
	}
	if a.code == status.CodeDeadLetters {
		command := queueDeadLetters
		if consumer != nil {
			command = logDeadLetters
		}
		a.Action = "Read their errors with " + command + ". " + resolveDeadLetters
	}
	return a
}

var commandTemplate = regexp.MustCompile(`"mosaik [^"]+"`)

// Text returns the action with the commands for the named network, followed by the "mosaik doctor" command if that can help.
//
// groups are all groups that [status.Merge] has returned. If the action recommends a recovery for some of them, further lines
// have the commands for it. Callers must not wrap or indent those lines, because that could change a quoted name.
func (a Advice) Text(network string, groups ...status.Group) string {
	text, commands := a.Action, ""
	if strings.Contains(text, recoverTemplate) && len(groups) > 0 {
		command := "the command below"
		commands = recoverCommands(a.code, network, groups)
		if commands == "" { // Only single members report the code.
			command = recoverAllTemplate
		}
		text = strings.Replace(text, recoverTemplate, command, 1)
	}
	if a.Connectivity {
		text += " " + runDoctor
	}
	s := a.subject
	if s.consumerKind == "workers" {
		text = strings.ReplaceAll(text, "--cursor CONSUMER", "--workers CONSUMER")
	}
	text = commandTemplate.ReplaceAllStringFunc(text, func(template string) string {
		return namedCommand(strings.TrimPrefix(strings.Trim(template, `"`), "mosaik "),
			map[string]string{"NETWORK": network, "KIND": s.kind, "NAME": s.name, "CONSUMER": s.consumer, "POSITION": s.position})
	})
	if commands != "" {
		text += " Without --yes, the following command only prints its plan."
	}
	return text + commands
}

// Note describes how a note is presented as a problem.
type Note struct {
	// Kind is the kind of the problem in the JSON of the web API. Several codes can share a kind.
	Kind  string
	Level Level
	// Title is a headline in which {who} stands for the reporting nodes and {group} for the group.
	Title string
}

// pluralVerbs has the verbs of the titles whose subject is {who}.
var pluralVerbs = map[string]string{"is": "are", "has": "have", "finds": "find", "gets": "get", "knows": "know", "rejects": "reject"}

// PluralTitle returns the Title for several nodes.
func (n Note) PluralTitle() string {
	predicate, isSubject := strings.CutPrefix(n.Title, "{who} ")
	verb, rest, _ := strings.Cut(predicate, " ")
	if plural, ok := pluralVerbs[verb]; ok && isSubject {
		return "{who} " + plural + " " + rest
	}
	return n.Title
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
