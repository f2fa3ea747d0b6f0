// Which generated code this package works with. Generated code compares when it compiles.

package qwerq

// Generated code has a generation. This package works with those from GeneratedMin to GeneratedMax.
const (
	GeneratedMin = 1
	GeneratedMax = 2
)

// Generated is for generated code: a difference that is negative is no Generated, so the code does not compile.
type Generated uint
