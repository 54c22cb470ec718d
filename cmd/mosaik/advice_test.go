package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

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
	status.CodeHistoryConflict:    {run: followHistoryConflict, diskOnly: true},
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

var (
	listedCode     = regexp.MustCompile("(?m)^\\| `([a-z-]+)` ")
	advisedCommand = regexp.MustCompile(`"mosaik ([^"]+)"`)
)

// TestAdvice runs the scenario of each status code whose advice names a command.
func TestAdvice(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/status-codes.md") // generated from package status
	rows := listedCode.FindAllStringSubmatch(string(page), -1)
	if len(rows) < len(adviceScenarios) {
		t.Fatalf("found %d codes: %v", len(rows), err)
	}
	for _, row := range rows {
		code := status.Code(row[1])
		scenario, found := adviceScenarios[code]
		if named := advisedCommand.MatchString(diagnose.For(code).Action); named != found {
			t.Errorf("%s: the advice names a command: %v; the code has a scenario: %v", code, named, found)
		}
		for mode, disk := range map[string]bool{"memory": false, "disk": true} {
			if !found || scenario.diskOnly && !disk || (scenario.realTime || scenario.memoryOnly) && disk {
				continue
			}
			t.Run(row[1]+"/"+mode, func(t *testing.T) {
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

// checkFollowed checks that the scenario has seen the code, and has run each command of its advice. A site in memory cannot
// run the commands for stores, so the advice must name another command.
func (s *site) checkFollowed(code status.Code) {
	if !slices.Contains(s.seen, code) {
		s.Error("the scenario has not waited for its code")
	}
	followed := false
	for _, match := range advisedCommand.FindAllStringSubmatch(diagnose.For(code).Action, -1) {
		words := slices.DeleteFunc(strings.Fields(match[1]), func(w string) bool { return w == strings.ToUpper(w) })
		ran := slices.ContainsFunc(s.commands, func(args []string) bool {
			return !slices.ContainsFunc(words, func(w string) bool { return !slices.Contains(args, w) })
		})
		followed = followed || ran
		if !ran && (s.disk || words[0] != "store") {
			s.Errorf("the scenario has not run %s", match[0])
		}
	}
	if !followed {
		s.Error("no command of the advice applies")
	}
}
