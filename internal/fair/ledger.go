package fair

import (
	"cmp"
	"slices"
)

// Ceiling returns the limit plus its reserve: the most that all names can hold together.
func Ceiling(limit int64) int64 { return limit + limit/4 }

// Ledger records how much of one resource each name holds. The zero value is empty. It is not safe
// for concurrent use.
type Ledger struct {
	total int64
	// unnamed is what the empty name holds. It is a separate field so that an unsecured cluster needs no map.
	unnamed int64
	// named is what each other name holds. It has no zero values.
	named map[string]int64
}

// Total returns what all names hold together.
func (l *Ledger) Total() int64 { return l.total }

// Held returns what the name holds.
func (l *Ledger) Held(name string) int64 {
	if name == "" {
		return l.unnamed
	}
	return l.named[name]
}

// Allows reports whether the name may take n more units.
func (l *Ledger) Allows(name string, n, limit int64) bool {
	total := l.total + n
	return total <= limit || l.Held(name)+n <= Ceiling(limit)-total
}

// Add records that the name took n units, or released them if n is negative.
func (l *Ledger) Add(name string, n int64) {
	l.total += n
	switch held := l.Held(name) + n; {
	case name == "":
		l.unnamed = held
	case held == 0:
		delete(l.named, name)
	case l.named == nil:
		l.named = map[string]int64{name: held}
	default:
		l.named[name] = held
	}
}

// Usage is how much of a resource one name holds.
type Usage struct {
	Resource, Name string
	Held, Limit    int64
}

// HeavyUsers returns the names that hold at least an eighth of the limit, largest first, once three
// quarters of the limit are in use. There are at most ten, so they can be metric labels.
func (l *Ledger) HeavyUsers(resource string, limit int64) []Usage {
	if l.total < limit-limit/4 {
		return nil
	}
	var heavy []Usage
	consider := func(name string, held int64) {
		if held*8 >= limit {
			heavy = append(heavy, Usage{resource, name, held, limit})
		}
	}
	consider("", l.unnamed)
	for name, held := range l.named {
		consider(name, held)
	}
	slices.SortFunc(heavy, func(a, b Usage) int { return cmp.Or(cmp.Compare(b.Held, a.Held), cmp.Compare(a.Name, b.Name)) })
	return heavy
}
