// Package link sends and receives frames over a stream. A [Writer] batches frames in a bounded buffer, a [Reader]
// enforces a maximum frame size, and a [Code] reports why a link was closed. Senders that share a link take turns
// through a [Lane] or a [Source].
//
// A frame consists of the length of its body, as four big-endian bytes, followed by the body.
package link
