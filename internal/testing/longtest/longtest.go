// Package longtest keeps `make test`, which is `go test -short`, quick. A test that takes more than
// about a second shrinks or skips itself there. CI runs all tests at full size.
package longtest

import "testing"

// Skip skips the test under -short.
func Skip(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("long; make test-long runs it")
	}
}

// Size returns short under -short, and otherwise full.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}
