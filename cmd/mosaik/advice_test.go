package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
)

// An adviceScenario causes the state of a status code, follows its advice, and checks the result.
type adviceScenario struct {
	run        func(*site)
	diskOnly   bool // the state needs a store
	memoryOnly bool // the state does not arise with a store
	realTime   bool // the state needs sockets, and does not depend on a store
	// printed is the command to which the advice refers if it names none, without the arguments that only the node's status has.
	printed string
	// mentioned is the subcommand that the advice only mentions, because its arguments are the operator's.
	mentioned string
}

// advised returns the commands that the advice for a code names.
func (a adviceScenario) advised(code status.Code) []string {
	action := diagnose.For(code).Action
	if strings.Contains(action, `"mosaik `+a.mentioned+`"`) {
		return append(printedCommands(action), a.mentioned)
	}
	return printedCommands(action)
}

var adviceScenarios = map[status.Code]adviceScenario{
	status.CodeQuorumLost:         {run: followQuorumLost},
	status.CodeRecoveryBlocked:    {run: followRecoveryBlocked, memoryOnly: true},
	status.CodeBootstrapBlocked:   {run: followBootstrapBlocked},
	status.CodeMergeBlocked:       {run: followMergeBlocked},
	status.CodeHistoryUnreachable: {run: followHistoryUnreachable},
	status.CodeTimeBehind:         {run: followTimeBehind},
	status.CodeNotAllowed:         {run: followNotAllowed},
	status.CodeHistoryConflict:    {run: followHistoryConflict, printed: "merge --keep HISTORY --yes"},
	status.CodeLogConflict:        {run: followLogConflict, diskOnly: true, printed: "store delete --yes"},
	status.CodeDataDamaged:        {run: followDataDamaged, diskOnly: true, printed: "store delete --yes"},
	status.CodeUnjoinedGroups:     {run: followUnjoinedGroups, diskOnly: true, printed: "store list"},

	status.CodeRestoreUnused:      {run: followRestoreUnused, diskOnly: true},
	status.CodeDefinitionsUnknown: {run: followDefinitionsUnknown, mentioned: "node"},
	status.CodeNoProducer:         {run: followNoProducer},
	status.CodeDHTNotAnnounced:    {run: followDHTNotAnnounced, realTime: true},

	status.CodeQueueNotDraining:   {run: followQueueNotDraining},
	status.CodeDeadLetters:        {run: followDeadLetters},
	status.CodeDeadLettersDropped: {run: followDeadLettersDropped},
	status.CodeQueueBlocked:       {run: followQueueBlocked},
	status.CodeScheduleBlocked:    {run: followScheduleBlocked},
	status.CodeResultsDropped:     {run: followResultsDropped},
	status.CodeLogConsumerBehind:  {run: followLogConsumerBehind},
	status.CodeLogItemsLost:       {run: followLogItemsLost},
	status.CodeLogWorkersLimited:  {run: followLogWorkersLimited},
	status.CodeSourcesNearLimit:   {run: followSourcesNearLimit},
}

var listedCode = regexp.MustCompile("(?m)^\\| `([a-z-]+)` ")

// statusCodes returns all codes of package status.
func statusCodes(t *testing.T) (codes []status.Code) {
	page, err := os.ReadFile("../../docs/reference/status-codes.md") // generated from package status
	for _, row := range listedCode.FindAllStringSubmatch(string(page), -1) {
		codes = append(codes, status.Code(row[1]))
	}
	if len(codes) < len(adviceScenarios) {
		t.Fatalf("found %d codes: %v", len(codes), err)
	}
	return codes
}

// TestAdvice runs the scenario of each status code whose advice names a command, or refers to one in the status.
func TestAdvice(t *testing.T) {
	t.Parallel()
	for _, code := range statusCodes(t) {
		scenario, found := adviceScenarios[code]
		if named := scenario.advised(code) != nil; named != (found && scenario.printed == "") {
			t.Errorf("%s: the advice names a command: %v; the code has a scenario: %v, which expects the printed command %q",
				code, named, found, scenario.printed)
		}
		for mode, disk := range map[string]bool{"memory": false, "disk": true} {
			if !found || scenario.diskOnly && !disk || (scenario.realTime || scenario.memoryOnly) && disk {
				continue
			}
			t.Run(string(code)+"/"+mode, func(t *testing.T) {
				tier.Need(t, tier.CI, "the scenarios need about ten seconds of CPU time in total")
				t.Parallel()
				follow := func(t *testing.T) {
					s := newSite(t, disk)
					scenario.run(s)
					s.checkFollowed(code, scenario)
				}
				if scenario.realTime {
					follow(t)
				} else {
					synctest.Test(t, follow)
				}
			})
		}
	}
}

// checkFollowed checks that the scenario has seen the code, and has run each subcommand of its advice with the advised flags. A site
// in memory cannot run the commands for stores, so the advice must name another command.
func (s *site) checkFollowed(code status.Code, scenario adviceScenario) {
	if !slices.Contains(s.seen, code) {
		s.Error("the scenario has not waited for its code")
	}
	lines, followed := scenario.advised(code), false
	if scenario.printed != "" {
		lines = append(lines, scenario.printed)
		name, _, _ := strings.Cut(scenario.printed, " --")
		if !slices.ContainsFunc(s.printed, func(line string) bool { return strings.HasPrefix(line, name+" ") }) {
			s.Errorf("the status has not printed %q, only %q", name, s.printed)
		}
	}
	for _, line := range lines {
		advised, err := parseCommand(strings.Fields(strings.ReplaceAll(line, "KIND", "log")))
		s.check(nil, err)
		ran := slices.ContainsFunc(s.commands, func(args []string) bool {
			cmd, err := parseCommand(args)
			same := err == nil && cmd.CommandPath() == advised.CommandPath()
			advised.Flags().Visit(func(f *pflag.Flag) { same = same && (f.Name == "help" || cmd.Flags().Changed(f.Name)) })
			return same
		})
		followed = followed || ran
		if !ran && (s.disk || advised.Parent().Name() != "store") {
			s.Errorf("the scenario has not run %q", line)
		}
	}
	if !followed {
		s.Error("no command of the advice applies")
	}
}
