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
}

var adviceScenarios = map[status.Code]adviceScenario{
	status.CodeQuorumLost:         {run: followQuorumLost},
	status.CodeRecoveryBlocked:    {run: followRecoveryBlocked, memoryOnly: true},
	status.CodeBootstrapBlocked:   {run: followBootstrapBlocked},
	status.CodeMergeBlocked:       {run: followMergeBlocked},
	status.CodeHistoryUnreachable: {run: followHistoryUnreachable},
	status.CodeTimeBehind:         {run: followTimeBehind},
	status.CodeNotAllowed:         {run: followNotAllowed},
	status.CodeHistoryConflict:    {run: followHistoryConflict},
	status.CodeLogConflict:        {run: followLogConflict, diskOnly: true},
	status.CodeDataDamaged:        {run: followDataDamaged, diskOnly: true},
	status.CodeUnjoinedGroups:     {run: followUnjoinedGroups, diskOnly: true},

	status.CodeRestoreUnused:      {run: followRestoreUnused, diskOnly: true},
	status.CodeDefinitionsUnknown: {run: followDefinitionsUnknown},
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

// TestAdvice runs the scenarios. Each status code whose advice names a command needs one.
func TestAdvice(t *testing.T) {
	t.Parallel()
	for _, code := range statusCodes(t) {
		scenario, found := adviceScenarios[code]
		if !found && printedCommands(diagnose.For(code).Action) != nil {
			t.Errorf("%s: the advice names a command, but the code has no scenario", code)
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
					s.checkFollowed(code)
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
// in memory cannot run the commands for stores.
func (s *site) checkFollowed(code status.Code) {
	if !slices.Contains(s.seen, code) {
		s.Error("the scenario has not waited for its code")
	}
	for _, line := range printedCommands(diagnose.For(code).Action) {
		advised, err := parseCommand(strings.Fields(strings.ReplaceAll(line, "KIND", "log")))
		s.check(nil, err)
		ran := slices.ContainsFunc(s.commands, func(args []string) bool {
			cmd, err := parseCommand(args)
			same := err == nil && cmd.CommandPath() == advised.CommandPath()
			advised.Flags().Visit(func(f *pflag.Flag) { same = same && (f.Name == "help" || cmd.Flags().Changed(f.Name)) })
			return same
		})
		if !ran && (s.disk || advised.Parent().Name() != "store") {
			s.Errorf("the scenario has not run %q", line)
		}
	}
}
