package trivetpb

// arena allocates zero values in batches, and reclaims them all at once.
type arena[T any] struct {
	of   []T
	used int
}

// arenaKept limits the values that an arena retains. It equals the maximum number of commands in an entry.
const arenaKept = 1024

func (a *arena[T]) next() *T {
	if a.used == len(a.of) {
		// Values already handed out keep the old array alive.
		a.of, a.used = make([]T, min(max(8, 2*len(a.of)), arenaKept)), 0
	}
	a.used++
	return &a.of[a.used-1]
}

func (a *arena[T]) reset() {
	clear(a.of[:a.used])
	a.used = 0
}

// lists carves empty slices with a given capacity out of an arena.
type lists[T any] struct{ arena[T] }

func (l *lists[T]) next(n int) []T {
	if n == 0 {
		return nil
	}
	if l.used+n > len(l.of) {
		if n > arenaKept {
			return make([]T, 0, n)
		}
		l.of, l.used = make([]T, max(n, min(max(8, 2*len(l.of)), arenaKept))), 0
	}
	l.used += n
	return l.of[l.used-n : l.used-n : l.used]
}
