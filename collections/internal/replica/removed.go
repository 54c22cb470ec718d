package replica

import (
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/codec"
)

// A type has removed the fields that it lacks and an earlier type has. Replicas preserve them and reads show them, because an earlier
// program may still run, or run again after a rollback. However, they cause no rejection of that type's writes.
//
// For example, if {Name, Fax} was declared before {Name}, the second type has removed Fax. Its writes keep the stored Fax where they
// can, and succeed where they cannot. If {Name} was declared first, Fax is an added field, and a write that would lose it is rejected.

// WithoutRemoved returns a stored value without the fields that the type own has removed.
func (v *Versions) WithoutRemoved(own, typ, data string) (_, _ string) {
	if live := v.LiveType(own); live != "" && len(conversionOf(typ, live).unread()) > 0 {
		if converted, ok := convertExactly(typ, data, live); ok {
			return live, converted
		}
	}
	return typ, data
}

// LiveType returns a type with the fields of own and the fields that later programs have added. It returns an empty string if own is
// not declared.
func (v *Versions) LiveType(own string) string {
	return cached(&v.liveTypes, own, func() string {
		at := slices.Index(v.schema.Types, own)
		if at < 0 {
			return ""
		}
		format, all := descriptionsOf(v.schema.Types)
		live := all[at]
		known, _ := codec.Superset(all[:at+1]...)
		for i := at + 1; i < len(all); i++ {
			// A combined type precedes the program that adds a field, and has the removed fields too.
			if len(unreadFields(all[i], known)) > 0 && !v.isCombined(v.schema.Types[i]) {
				known, _ = codec.Superset(known, all[i])
				live, _ = codec.Superset(live, all[i])
			}
		}
		return TypeString(format, codec.Optional(live, all...))
	})
}

// isCombined reports whether a type was declared as a superset, either with the type that follows it or later; see companions.
func (v *Versions) isCombined(typ string) bool {
	return cached(&v.combinedTypes, typ, func() bool {
		types := v.schema.Types
		at := slices.Index(types, typ)
		if at < 1 {
			return false
		}
		superset, _ := companions(types[:at])
		if superset != typ && at+1 < len(types) {
			superset, _ = companions(append(slices.Clip(types[:at]), types[at+1]))
		}
		return superset == typ
	})
}

func cached[T any](cache *sync.Map, key string, compute func() T) T {
	value, ok := cache.Load(key)
	if !ok {
		value, _ = cache.LoadOrStore(key, compute())
	}
	return value.(T)
}

// convertExactly converts a value to another type, and drops the fields that the type lacks. It returns false if a remaining field has no
// form in that type.
func convertExactly(typ, data, to string) (_ string, ok bool) {
	c := conversionOf(typ, to)
	if c.err != nil {
		return "", false
	}
	converted, err := c.convert.Append(nil, []byte(data))
	return string(converted), err == nil
}

// unread returns the fields that the conversion drops.
func (c *conversion) unread() []string {
	if c.err != nil {
		return nil
	}
	return c.compare.Unread()
}
