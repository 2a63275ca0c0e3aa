package keyindex

// Ref is a chain and a number up to MaxRefNumber in one word. As in the Table, the garbage collector
// does not follow it, so a Tree must keep the chain alive.
type Ref struct{ slot tableSlot }

// MaxRefNumber is the largest number in a Ref.
const MaxRefNumber = keptHash >> refShift

const refShift = 12

// NewRef returns a Ref that holds c and n, which must be from 0 to MaxRefNumber.
func NewRef(c *Chain, n int) Ref { return Ref{newSlot(uint32(n)<<refShift, c)} }

// Chain returns the chain.
func (r Ref) Chain() *Chain { return r.slot.chain() }

// Number returns the number.
func (r Ref) Number() int { return int(r.slot.hash() >> refShift) }

// Add returns a Ref whose number is larger by n. The sum must be from 0 to MaxRefNumber.
func (r Ref) Add(n int) Ref { return Ref{r.slot.addToHash(uint32(n) << refShift)} }
