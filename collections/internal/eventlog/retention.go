package eventlog

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// storeRetention applies the handle's options, unless it has done so.
func (l *Log) storeRetention(ctx context.Context) error {
	if l.retentionStored.Load() {
		return nil
	}
	if err := engine.Acquire(ctx, l.retentionSem); err != nil {
		return err
	}
	defer func() { <-l.retentionSem }()
	if l.retentionStored.Load() {
		return nil
	}
	for _, o := range l.retention.Options() {
		err := l.storeInitial(ctx, o)
		if err == nil {
			err = l.replaceMaxBytes(ctx, o)
		}
		if err == nil {
			err = l.role.ApplyOption(ctx, o)
		}
		if err != nil {
			return fault.AsNotApplied(err)
		}
	}
	l.retentionStored.Store(true)
	return nil
}

// storeInitial stores an option if the log has never had its setting. It sends no command if the log evidently has another value,
// because the command would record this option as the one that has stored that value; see replica.Setting.
func (l *Log) storeInitial(ctx context.Context, o replica.Option) error {
	x := new(exchange.LogInspect)
	if err := l.call(ctx, x, exchange.ModeOf(false)); err != nil {
		return err
	}
	var hasOther bool
	switch info := &x.Info; o.Setting {
	case replica.SettingKeepBytes:
		hasOther = info.MaxBytes == 0 && info.KeepBytes != replica.DefaultKeepBytes && info.KeepBytes != o.Value
	case replica.SettingKeepFor:
		hasOther = info.KeepFor != 0 && int64(info.KeepFor) != o.Value
	case replica.SettingKeepUnread:
		hasOther = info.KeepUnread && o.Value == 0
	}
	if hasOther {
		return nil
	}
	return l.coll.StoreOption(ctx, o.InitialCommand())
}

// replaceMaxBytes stores an initial size limit in a log that still has replica.DefaultMaxBytes. The operation for initial settings
// leaves such a log unchanged, because the log has stored that default like a limit.
func (l *Log) replaceMaxBytes(ctx context.Context, o replica.Option) error {
	if o.Setting != replica.SettingKeepBytes {
		return nil
	}
	x := new(exchange.LogInspect)
	if err := l.call(ctx, x, exchange.ModeOf(false)); err != nil || x.Info.MaxBytes == 0 {
		return err
	}
	_, err := l.execute(ctx, o.Op(true))
	return err
}

// SetRetention implements Handle.
func (l *Log) SetRetention(ctx context.Context, r engine.RetentionOptions) error {
	if err := l.storeRetention(ctx); err != nil { // the handle's options must not take effect later
		return err
	}
	if _, _, err := l.coll.ApplyIdentified(ctx, r.Command()); err != nil {
		return err
	}
	if !r.OnlyUnset || !r.HasBytes {
		return nil
	}
	if err := l.replaceMaxBytes(ctx, replica.Option{Setting: replica.SettingKeepBytes, Value: r.Bytes}); err != nil {
		return fmt.Errorf("collections: %w: after storing the other settings: %s", groups.ErrOutcomeUnknown, err)
	}
	return nil
}
