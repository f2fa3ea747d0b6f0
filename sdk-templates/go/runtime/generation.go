// The compile-time version check between generated code and this package.

package qwerq

// GeneratedMin and GeneratedMax are the oldest and newest versions of generated code that this
// package supports.
const (
	GeneratedMin = 2
	GeneratedMax = 3
)

// Generated is used by generated code for a compile-time version check. An unsupported version
// yields a negative constant, which cannot be converted to this type.
type Generated uint
