// Package sizelimit defines the size limit that stream items, group commands, collection elements and function messages share.
package sizelimit

// Max is the limit in bytes.
const Max = 4 << 20

// Previous is the limit of v0.14 for items, commands and elements, in bytes.
const Previous = 1 << 20

// versionMax is the first protocol version whose limit is Max.
const versionMax = 19

// IsPrevious reports whether a peer has the limit Previous, given its latest protocol version.
func IsPrevious(version uint8) bool { return version < versionMax }
