package replica

import "time"

// Setting identifies a stored setting that an option of a handle can change.
//
// An option must not undo a change that was made at run time. Each setting therefore has a source, whose record holds in its digest
// the value that an option has stored last. A setting that has another value was changed at run time, by a program of any release.
type Setting uint8

// The settings. The numbers are part of the ids of the sources, and must not change.
const (
	SettingKeepBytes Setting = iota
	SettingKeepFor
	SettingKeepUnread // 1 or 0
	SettingQuota

	numSettings
)

// String returns the name of the setting's option.
func (s Setting) String() string {
	return [...]string{"KeepBytes", "KeepFor", "KeepUnread", "Quota"}[s]
}

// Display returns a value of the setting with the type of its option, for logs.
func (s Setting) Display(value int64) any {
	switch s {
	case SettingKeepFor:
		return time.Duration(value)
	case SettingKeepUnread:
		return value != 0
	default:
		return value
	}
}

var optionSources = func() (ids [numSettings]RecordID) {
	for s := range ids {
		ids[s] = NewRecordID(BySource, "\x00option", uint64(s))
	}
	return ids
}()

// Option is a value for a setting.
type Option struct {
	Setting Setting
	Value   int64
}

// Op returns the operation that stores the value. Unless override is set, it leaves a setting of a log that was set before.
func (o Option) Op(override bool) Op {
	switch o.Setting {
	case SettingKeepBytes:
		return SetRetentionOp(o.Value, -1, override)
	case SettingKeepFor:
		return SetRetentionOp(-1, time.Duration(o.Value), override)
	case SettingKeepUnread:
		return SetKeepUnreadOp(o.Value != 0, override)
	default:
		return SetQuotaOp(o.Value)
	}
}

// InitialCommand returns the command that stores the value if the log has never had the setting.
func (o Option) InitialCommand() Command { return o.command(1, false) }

func (o Option) command(sequence uint64, override bool) Command {
	cmd := NewCommand(0, o.Op(override))
	cmd.Identity = &Identity{Mode: BySource, ID: optionSources[o.Setting], Sequence: sequence, Digest: uint64(o.Value)}
	return cmd
}

// OptionCommand returns the command that applies an option. It returns false if the option is in effect, or if its setting was
// changed at run time.
func (r *Replica) OptionCommand(o Option) (Command, bool) {
	var last record
	var recorded, configured bool
	if r.dedup != nil {
		last, recorded = r.dedup.get(optionSources[o.Setting])
		_, configured = r.dedup.get(ConfigurationSource)
	}
	stored := r.Setting(o.Setting)
	unchanged := stored == o.Value
	if recorded {
		unchanged = stored == int64(last.digest)
	}
	if o.Setting == SettingQuota { // it has no InitialCommand, and only a Configure changes it at run time
		neverSet := !recorded && stored == 0
		unchanged = unchanged || neverSet || !configured
	}
	inEffect := stored == o.Value && int64(last.digest) == o.Value
	return o.command(last.sequence+1, true), unchanged && !inEffect
}

// Setting returns the stored value of a setting.
func (r *Replica) Setting(s Setting) int64 {
	switch {
	case s == SettingQuota:
		return r.quota
	case s == SettingKeepBytes:
		return r.Log().KeepBytes
	case s == SettingKeepFor:
		return int64(r.Log().KeepFor)
	case r.Log().KeepUnread:
		return 1
	default:
		return 0
	}
}
