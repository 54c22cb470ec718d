package host

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// Recover implements node.Recoverer.
func (s *Service) Recover(ctx context.Context, group id.ID, apply bool) (string, error) {
	g, err := s.groupByID(group)
	if err != nil {
		return "", err
	}
	before := g.State()
	plan, request, err := g.planRecovery(ctx, before)
	if err != nil {
		return "", fmt.Errorf("nothing was changed: %w", err)
	}
	if !apply || request == nil {
		return plan, nil
	}
	_, err = g.Request(ctx, g.done, request)
	if _, inFlight := errors.AsType[*NoResponseError](err); inFlight {
		return "", fmt.Errorf("the recovery may have started: %w", err)
	}
	if err != nil {
		return "", fmt.Errorf("nothing was changed: %w", err)
	}
	g.log.Warn("an operator has started a recovery", "plan", plan)
	for state := g.State(); !state.Online || state.HistoryID == before.HistoryID; state = g.State() {
		select {
		case <-state.next:
			continue
		case <-g.done:
		case <-ctx.Done():
		}
		return "", errors.New("the recovery has started, but has not finished: " + g.OfflineReason(g.State()))
	}
	return plan, nil
}

// planRecovery describes how this member would continue without the lost members, and returns the request that does so.
// Both results are zero if the group has a quorum.
func (g *Group) planRecovery(ctx context.Context, s *State) (string, *core.Request, error) {
	if s.Role == core.RoleUnjoined && (s.Code == status.CodeQuorumLost || s.Code == status.CodeRecoveryBlocked) {
		var peers []string
		for _, b := range s.Bonds[:min(len(s.Bonds), maxListed)] {
			peers = append(peers, g.Names().Describe(b.Peer))
		}
		return "", nil, errors.New("this member is new; run the command on the host of a member that has the group's data; " +
			"the connected members, some of which may also be new, include " + strings.Join(peers, ", "))
	}
	if s.Role == core.RoleUnjoined {
		query := &core.Request{Kind: core.RequestSilent}
		if _, err := g.Request(ctx, g.done, query); err != nil {
			return "", nil, err
		}
		var plan strings.Builder
		plan.WriteString("no reachable member has the group's data: " + g.Names().Describe(g.svc.node.ID()) + " bootstraps the group again" +
			"\n  all commands are lost, unless the missing members return")
		for _, o := range query.Silent {
			plan.WriteString("\n  " + o.Text)
		}
		return plan.String(), &core.Request{Kind: core.RequestBootstrap}, nil
	}
	p, err := g.Request(ctx, g.done, &core.Request{Kind: core.RequestPlan})
	if err != nil || !p.Needed {
		return "", nil, err
	}
	return g.cfg.DescribePlan(g, p), &core.Request{Kind: core.RequestRecover, Plan: p}, nil
}
