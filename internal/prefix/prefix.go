// Package prefix defines the key range of a prefix. Clients, the store and permissions must agree on it.
package prefix

import (
	"slices"
	"strings"
)

// End returns the first key after all keys that start with p. It returns nil if there is none, because p is
// empty or consists only of 0xff bytes.
func End(p string) []byte {
	for n := len(p); n > 0; n-- {
		if p[n-1] != 0xff {
			end := []byte(p[:n])
			end[n-1]++
			return end
		}
	}
	return nil
}

// Disjoint returns the prefixes in order, without those that another one covers.
func Disjoint(prefixes []string) (outer []string) {
	for _, p := range slices.Sorted(slices.Values(prefixes)) {
		if len(outer) == 0 || !strings.HasPrefix(p, outer[len(outer)-1]) {
			outer = append(outer, p)
		}
	}
	return outer
}
