//go:build race || plainpointers

package keyindex

// tableSlot holds an ordinary pointer, which the garbage collector and the pointer checks of race
// builds can follow. It is twice as large as the packed slot in slot.go.
type tableSlot struct {
	kept uint32
	to   *Chain
}

func newSlot(hash uint32, c *Chain) tableSlot { return tableSlot{hash & keptHash, c} }

func (s tableSlot) hash() uint32  { return s.kept }
func (s tableSlot) chain() *Chain { return s.to }
func (s tableSlot) empty() bool   { return s.to == nil }

func (s tableSlot) addToHash(n uint32) tableSlot { return tableSlot{s.kept + n, s.to} }
