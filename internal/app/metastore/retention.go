package metastore

import (
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// withCurrentRetention adds to a change the current value of each other limit that the definition of a log has. The nodes apply
// all settings of a definition, which would otherwise undo a SetRetention.
func (s *Store) withCurrentRetention(ctx context.Context, key Key, r *record, change Config) (Config, error) {
	needsBytes, needsAge := r.Config.KeepBytes != nil && change.KeepBytes == nil, r.Config.KeepFor != nil && change.KeepFor == nil
	if !needsBytes && !needsAge || r.State != stateActive || r.Applied < r.Revision { // a pending change is later than the log's values
		return change, nil
	}
	client, err := jsoncollection.Logs.Client(s.net, key.Name, s.opts.Access...)
	if err != nil {
		return change, err
	}
	defer client.Close()
	info, err := client.(*jsoncollection.LogClient).Info(ctx)
	if err != nil {
		return change, fmt.Errorf("%w: cannot read the retention of the %v: %w", groups.ErrNotApplied, key, err)
	}
	if needsBytes {
		change.KeepBytes = &info.KeepBytes
	}
	if needsAge {
		change.KeepFor = new(float64(info.KeepFor) / float64(time.Millisecond))
	}
	return change, nil
}
