package replica

// A new log without a size limit rejects appends at DefaultMaxBytes. As with a quota, members enforce that before they propose an
// append. Apply would remove items at DefaultKeepBytes instead, so members store unsetKeepBytes before the log's first item.

const (
	// DefaultMaxBytes is the size at which a log without a size limit is full.
	DefaultMaxBytes = 1 << 30

	// unsetKeepBytes is a size limit that no log reaches and no user chooses. It is stored in logs and must not change.
	unsetKeepBytes = 1<<52 + 1<<30
)

// UnsetKeepBytesOp returns an operation that gives a log the limit DefaultMaxBytes, unless its size limit was set before.
func UnsetKeepBytesOp() Op { return SetRetentionOp(unsetKeepBytes, -1, false) }

// IsNew reports whether the log has had neither an item nor a size limit. It needs an UnsetKeepBytesOp before its first append.
func (l *Log) IsNew() bool { return !l.bytesSet && l.Next() == 1 }

// MaxBytes returns the size beyond which members reject appends, or zero if KeepBytes applies instead.
func (l *Log) MaxBytes() int64 {
	if l.KeepBytes == unsetKeepBytes || l.IsNew() {
		return DefaultMaxBytes
	}
	return 0
}

// AppendedBytes returns the size of the items that the command appends to a log.
func (c *Command) AppendedBytes() (n int64) {
	for i := range c.Do {
		if op := &c.Do[i]; op.Act == Append || op.Act == AppendIf {
			n += int64(len(op.Value))
		}
	}
	return n
}
