package replica

import "strings"

// heads speeds up the search in the sorted keys of a tree node. It holds four bytes of each key, which follow the prefix that
// all keys share. A search compares these integers, and reads only the keys that have the same head as the wanted key.
// Reading a key is usually a cache miss.
//
// The methods receive the keys as a function that returns the key at an index.
type heads struct {
	len       int32
	prefixLen int32
	prefix    [maxPrefixLen]byte
	list      [maxLeafSize]uint32
}

// maxPrefixLen limits the stored prefix, in bytes. It fills the size class of a node. If the keys share a much longer prefix,
// their heads are equal, and the search reads keys as a plain binary search does.
const maxPrefixLen = 40

// of returns the head of a key. Short keys are padded with zeros, so the order of heads never contradicts the order of keys.
func (h *heads) of(key string) (head uint32) {
	for i := int(h.prefixLen); i < int(h.prefixLen)+4; i++ {
		head <<= 8
		if i < len(key) {
			head |= uint32(key[i])
		}
	}
	return head
}

// reset computes the heads of n keys.
func (h *heads) reset(n int, keyAt func(int) string) {
	h.len, h.prefixLen = int32(n), 0
	if n > 0 {
		h.prefixLen = int32(copy(h.prefix[:], commonPrefix(keyAt(0), keyAt(n-1))))
	}
	for i := range n {
		h.list[i] = h.of(keyAt(i))
	}
}

// commonPrefix returns the common prefix of two keys, up to maxPrefixLen bytes.
func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b), maxPrefixLen) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// insert adds the head of the key that has been inserted at index i.
func (h *heads) insert(i int, keyAt func(int) string) {
	n := int(h.len)
	if (i == 0 || i == n) && commonPrefix(keyAt(0), keyAt(n)) != string(h.prefix[:h.prefixLen]) {
		h.reset(n+1, keyAt)
		return
	}
	copy(h.list[i+1:], h.list[i:n])
	h.list[i] = h.of(keyAt(i))
	h.len++
}

// delete removes the head at index i.
func (h *heads) delete(i int) {
	copy(h.list[i:], h.list[i+1:h.len])
	h.len--
}

// search returns the index of the first key that is at least key, and whether the keys are equal.
func (h *heads) search(key string, keyAt func(int) string) (int, bool) {
	for i, b := range h.prefix[:h.prefixLen] {
		if i == len(key) || key[i] < b {
			return 0, false
		}
		if key[i] > b {
			return int(h.len), false
		}
	}
	head := h.of(key)
	low := h.countBelow(head)
	high := low
	for high < int(h.len) && h.list[high] == head {
		high++
	}
	for low < high {
		middle := (low + high) / 2
		switch order := strings.Compare(keyAt(middle), key); {
		case order == 0:
			return middle, true
		case order < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, false
}

// countBelow returns the number of heads that are less than head. Unlike a binary search, it does not branch on the heads, so
// the processor loads their cache lines in parallel.
func (h *heads) countBelow(head uint32) (n int) {
	const stride = 8
	below := func(x uint32) int { return int((uint64(x) - uint64(head)) >> 63) }
	list := h.list[:h.len]
	for i := stride - 1; i < len(list); i += stride {
		n += stride * below(list[i])
	}
	for _, x := range list[n:min(n+stride, len(list))] {
		n += below(x)
	}
	return n
}
